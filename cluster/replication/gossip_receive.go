package replication

import (
	"cmp"
	"crypto/ed25519"
	"slices"
	"time"
)

const (
	// gossipPeerTTL is how long a disconnected node's datagrams are still accepted, after its last session message.
	// Datagrams carry no certificate, so only a session can show that the node still has access to the cluster.
	gossipPeerTTL = 30 * time.Second
	// maxBufferedDatagrams is how many datagrams of one node may wait for earlier records, or the rest of a write.
	maxBufferedDatagrams = 2 * maxRoundDatagrams
)

type (
	// Gossiped is the event that a datagram has arrived and passed [Datagram.Verify].
	Gossiped struct{ Datagram *Datagram }
	// ForgetSigners is the event that some node may have lost its access to the cluster. Its session may take a moment
	// to end. So for the next 30 seconds, the replica forgets a node's signing key as soon as it has no session.
	ForgetSigners struct{}
)

func (Gossiped) event()      {}
func (ForgetSigners) event() {}

// gossipPeer holds the public key and the buffered datagrams of a node that gossips with this one. It is kept for up to
// gossipPeerTTL after the session with that node has ended.
type gossipPeer struct {
	node          string
	key           ed25519.PublicKey
	session       PeerID        // the session in which the node announced key
	lastMessageAt time.Duration // time of the session's last message
	serial        uint64        // serial number of the node's newest datagram
	buffered      []*Datagram   // datagrams that cannot be merged yet, sorted by serial
}

// Signers returns the names of the nodes that exchange datagrams with this one. See [Outputs.Signers].
func (r *Replica) Signers() (names []string) {
	for _, s := range r.gossipPeers {
		names = append(names, s.node)
	}
	return names
}

// Signer returns the key with which d must be verified, or nil if d is a repeat or its node is not trusted.
func (r *Replica) Signer(d *Datagram) ed25519.PublicKey {
	if s := r.gossipPeerOf(d); s != nil {
		return s.key
	}
	return nil
}

// gossipPeerOf returns the node that d names as its writer, or nil if that node has announced no key or d is a repeat.
func (r *Replica) gossipPeerOf(d *Datagram) *gossipPeer {
	i := slices.IndexFunc(r.gossipPeers, func(s *gossipPeer) bool { return s.node == d.node })
	if i < 0 {
		return nil
	}

	s := r.gossipPeers[i]
	if _, waits := s.find(d); waits || d.serial <= s.serial && !r.needsDatagram(d) {
		return nil
	}
	return s
}

// find returns the position of d among the buffered datagrams, and whether it is already there.
func (s *gossipPeer) find(d *Datagram) (int, bool) {
	return slices.BinarySearchFunc(s.buffered, d, func(a, b *Datagram) int { return cmp.Compare(a.serial, b.serial) })
}

// needsDatagram reports whether d has records that this replica is missing. It is false if the origin of d is unknown
// or belongs to another node.
func (r *Replica) needsDatagram(d *Datagram) bool {
	o := r.origins.byID[d.origin]
	return o != nil && o.Node == d.node && d.lastSeq() > o.applied
}

// announcePublicKey sends our public key to a node that has just connected. It also forgets that node's previous key,
// because the node may have restarted with a release that does not gossip.
func (r *Replica) announcePublicKey(p *peer) {
	if r.cfg.Signer == nil || p.client {
		return
	}
	r.dropGossipPeers(func(s *gossipPeer) bool { return s.node == p.name })
	r.queueFrame(p, frameSigner, func(w *writer) {
		w.bytes(r.cfg.Signer...)
		w.uint(r.gossip.serial)
	})
}

// receivePublicKey stores the key with which the peer signs its datagrams. Only the first key of a session counts.
func (r *Replica) receivePublicKey(p *peer, f *reader) {
	key := f.take(ed25519.PublicKeySize)
	serial := f.uint()
	if f.err != nil || r.cfg.Signer == nil || p.gossipPeer != nil {
		return
	}

	r.dropGossipPeers(func(s *gossipPeer) bool { return s.node == p.name })
	p.gossipPeer = &gossipPeer{
		node: p.name, key: slices.Clone(key), session: p.id, lastMessageAt: r.now.Mono, serial: serial,
	}
	r.gossipPeers = append(r.gossipPeers, p.gossipPeer)
	r.out.Signers = true
}

// gossipPeerExpired reports whether the datagrams of s are no longer accepted.
func (r *Replica) gossipPeerExpired(s *gossipPeer) bool {
	return r.peers[s.session] == nil &&
		(r.now.Mono >= s.lastMessageAt+gossipPeerTTL || r.now.Mono < r.gossip.needSessionUntil)
}

func (r *Replica) dropGossipPeers(drop func(*gossipPeer) bool) {
	n := len(r.gossipPeers)
	r.gossipPeers = slices.DeleteFunc(r.gossipPeers, drop)
	r.out.Signers = r.out.Signers || len(r.gossipPeers) < n
}

// handleDatagram merges or buffers the records of a verified datagram, and asks the host to relay it if it is new.
func (r *Replica) handleDatagram(d *Datagram) {
	s := r.gossipPeerOf(d)
	if s == nil || !s.key.Equal(d.verifiedKey) {
		return
	}

	// Relay a new datagram even if its records are already here, because another node may still lack them.
	if d.serial > s.serial {
		s.serial = d.serial
		r.out.Relay = d
		if r.origins.byID[d.origin] == nil {
			_, _ = r.admitOrigin(Origin{ID: d.origin, Node: d.node}) // if this fails, d is dropped below
		}
	}

	// Datagrams arrive in any order, so each goes through the buffer.
	i, _ := s.find(d)
	s.buffered = slices.Insert(s.buffered, i, d)
	if r.needsDatagram(d) {
		r.mergeBuffered(s, r.origins.byID[d.origin])
	}

	// Keep only the datagrams that are still needed. If they are too many, drop the oldest.
	s.buffered = slices.DeleteFunc(s.buffered, func(d *Datagram) bool { return !r.needsDatagram(d) })
	s.buffered = slices.Delete(s.buffered, 0, max(0, len(s.buffered)-maxBufferedDatagrams))
}

// mergeBuffered merges the records of o from the buffered datagrams of s, as far as they continue the version vector
// and form complete writes. Records after a gap stay buffered, because clients are sent only consecutive records. An
// incomplete write stays buffered too, because it could revoke too much: its exemptions may be in the missing part.
func (r *Replica) mergeBuffered(s *gossipPeer, o *origin) {
	var records []byte
	whole := 0 // length of the prefix of records that consists of complete writes
	for _, d := range s.buffered {
		next := o.applied + 1 + uint64(len(records)/RecordSize)
		if d.origin != o.ID || d.firstSeq > next || d.lastSeq() < next {
			continue
		}
		if err := r.addMissingDefinitions(d); err != nil {
			break
		}
		records = append(records, d.records[(next-d.firstSeq)*RecordSize:]...)
		if d.endsWrite {
			whole = len(records)
		}
	}

	if whole > 0 {
		before := o.applied
		_ = r.mergeConsecutive(o, before+1, records[:whole], 0, true) // on failure, a session delivers them later
		r.stats.Gossiped += o.applied - before
	}
}

// addMissingDefinitions stores the definitions (schemas) in d, but only if one of its records needs an unknown one.
// Storing them with every datagram would use up the sender's rate limit for definitions, which also applies to its
// session.
func (r *Replica) addMissingDefinitions(d *Datagram) error {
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
