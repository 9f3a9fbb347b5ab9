package replication

import (
	"cmp"
	"crypto/ed25519"
	"slices"
	"time"
)

const (
	// signerFor is how long a node's datagrams are accepted after its last message in a session. Only a session shows
	// that its certificate is still valid.
	signerFor  = 30 * time.Second
	maxWaiting = 2 * maxRound // datagrams of one node that wait for others
)

type (
	// Gossiped is the event that a datagram has arrived and passed [Datagram.Verify].
	Gossiped struct{ Datagram *Datagram }
	// ForgetSigners is the event that a node may have been locked out. Its session may still be ending, so for the next
	// signerFor no node's key outlives its session.
	ForgetSigners struct{}
)

func (Gossiped) event()      {}
func (ForgetSigners) event() {}

// signer is a node that exchanges datagrams with this one. It outlives the session in which it announced its key.
type signer struct {
	node    string
	key     ed25519.PublicKey
	session PeerID
	heard   time.Duration // time of the session's last message
	serial  uint64        // of its newest datagram
	waiting []*Datagram   // sorted by serial, and thus in the order of their records
}

// Signers returns the names of the nodes that exchange datagrams with this one. See [Outputs.Signers].
func (r *Replica) Signers() (names []string) {
	for _, s := range r.signers {
		names = append(names, s.node)
	}
	return names
}

// Signer returns the key with which d must be verified, or nil if d is a repeat or its node is not trusted.
func (r *Replica) Signer(d *Datagram) ed25519.PublicKey {
	if s := r.signerOf(d); s != nil {
		return s.key
	}
	return nil
}

func (r *Replica) signerOf(d *Datagram) *signer {
	i := slices.IndexFunc(r.signers, func(s *signer) bool { return s.node == d.node })
	if i < 0 {
		return nil
	}
	s := r.signers[i]
	if _, waits := s.find(d); waits || d.serial <= s.serial && !r.lacks(d) {
		return nil
	}
	return s
}

func (s *signer) find(d *Datagram) (int, bool) {
	return slices.BinarySearchFunc(s.waiting, d, func(a, b *Datagram) int { return cmp.Compare(a.serial, b.serial) })
}

// lacks reports whether d has records that are missing here, of a known origin of its node.
func (r *Replica) lacks(d *Datagram) bool {
	o := r.reg.byID[d.origin]
	return o != nil && o.Node == d.node && d.last() > o.applied
}

// announceSigner answers a node's hello. The node's former key is void, because it may now run another release.
func (r *Replica) announceSigner(p *peer) {
	if r.cfg.Signer == nil || p.client {
		return
	}
	r.dropSigners(func(s *signer) bool { return s.node == p.name })
	r.queueFrame(p, frameSigner, func(w *writer) {
		w.bytes(r.cfg.Signer...)
		w.uint(r.gossiping.serial)
	})
}

func (r *Replica) receiveSigner(p *peer, f *reader) {
	key, serial := f.take(ed25519.PublicKeySize), f.uint()
	if f.err != nil || r.cfg.Signer == nil || p.signer != nil {
		return
	}
	r.dropSigners(func(s *signer) bool { return s.node == p.name })
	p.signer = &signer{node: p.name, key: slices.Clone(key), session: p.id, heard: r.now.Mono, serial: serial}
	r.signers, r.out.Signers = append(r.signers, p.signer), true
}

// signerEnded reports whether the datagrams of s are no longer accepted.
func (r *Replica) signerEnded(s *signer) bool {
	return r.peers[s.session] == nil && (r.now.Mono >= s.heard+signerFor || r.now.Mono < r.gossiping.strictUntil)
}

func (r *Replica) dropSigners(drop func(*signer) bool) {
	n := len(r.signers)
	r.signers = slices.DeleteFunc(r.signers, drop)
	r.out.Signers = r.out.Signers || len(r.signers) < n
}

func (r *Replica) gossiped(d *Datagram) {
	s := r.signerOf(d)
	if s == nil || !s.key.Equal(d.signer) && !r.without("gossip-unsigned") {
		return
	}
	if d.serial > s.serial {
		s.serial, r.out.Relay = d.serial, d // even if a session was faster here: another node may have none
		if r.reg.byID[d.origin] == nil {
			_, _ = r.admitOrigin(Origin{ID: d.origin, Node: d.node}) // if this fails, d is dropped below
		}
	}
	i, _ := s.find(d)
	s.waiting = slices.Insert(s.waiting, i, d)
	if r.lacks(d) {
		r.mergeWaiting(s, r.reg.byID[d.origin])
	}
	s.waiting = slices.DeleteFunc(s.waiting, func(d *Datagram) bool { return !r.lacks(d) })
	s.waiting = slices.Delete(s.waiting, 0, max(0, len(s.waiting)-maxWaiting))
}

// mergeWaiting merges the waiting records that continue the version vector of o and complete a write. Clients would
// wait for a gap to close, and half of a write can mean something else than the whole.
func (r *Replica) mergeWaiting(s *signer, o *origin) {
	var records []byte
	whole := 0
	for _, d := range s.waiting {
		next := o.applied + 1 + uint64(len(records)/RecordSize)
		if d.origin != o.ID || d.first > next || d.last() < next {
			continue
		}
		if err := r.defineMissing(d); err != nil {
			break
		}
		records = append(records, d.records[(next-d.first)*RecordSize:]...)
		if d.final {
			whole = len(records)
		}
	}
	if whole > 0 {
		before := o.applied
		_ = r.mergeRun(o, before+1, records[:whole], 0, true) // a session delivers what fails here
		r.stats.Gossiped += o.applied - before
	}
}

// defineMissing adds the definitions of d only if one is needed, because they use up a quota that sessions need too.
func (r *Replica) defineMissing(d *Datagram) error {
	for record := range slices.Chunk(d.records, RecordSize) {
		if r.store.Definition(r.cfg.DefinitionID((*Record)(record))) != nil {
			continue
		}
		for _, definition := range d.definitions {
			if err := r.addDefinition(d.node, []byte(definition)); err != nil {
				return err
			}
		}
		break
	}
	return nil
}
