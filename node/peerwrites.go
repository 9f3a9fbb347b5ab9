package node

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// maxPeerBytes is the largest amount of data from peers that is not on disk yet. Beyond it the node stops reading from peers.
const maxPeerBytes = 64 << 20

// peerWrite is a batch with records from a peer.
type peerWrite struct {
	token   uint64
	vector  []replication.VectorEntry
	shapes  []revocation.ShapeID
	origins broughtOrigins // in the batch
	mend    *mending       // set if the batch repeats records that the disk had refused
}

func (w *peerWrite) assign(n *Node, b *journal.Batch) {
	n.noBlank(b)
	// Without a name and a vector, the next start would take a peer for the owner, and all its records for present.
	if owner, _ := n.journal.Get(metaNode); string(owner) != n.cfg.Name {
		b.Put(metaNode, []byte(n.cfg.Name))
	}
	w.origins = n.bringOrigins(b)
	n.bringKeyIDs(b)
	for _, id := range w.shapes {
		if s, ok := n.table.Shape(id); ok {
			n.bring(b, id, s)
		}
	}
	for _, v := range n.replica.claims(w) {
		b.Put(vectorKey(v.Index), binary.BigEndian.AppendUint64(nil, v.Number))
	}
}

func (w *peerWrite) committed(n *Node, b *journal.Batch, err error) {
	if err == nil {
		for _, id := range w.shapes {
			n.onDisk.holds(id)
		}
	}
	n.replica.peerCommitted(b, err)
}

// keep writes records from peers to disk; mu is held.
func (r *replica) keep(w *replication.JournalWrite) {
	r.lastSent = w.Token
	if r.n.journal == nil {
		r.stepLocked(replication.Journaled{Token: w.Token})
		return
	}
	if r.missed && r.mending == nil {
		return // mend will write it
	}
	b := newPeerBatch(w)
	if r.missed {
		// These records need no repetition. But their vector is valid, and they count as durable, only after all earlier batches have been repeated.
		for _, v := range w.Vector {
			r.owed[v.Index] = max(r.owed[v.Index], v.Number)
		}
		p := b.User.(*peerWrite)
		p.token, p.vector = 0, nil
	}
	r.send(b)
}

// claims returns the vector that a batch may store. After the disk has refused a batch there is none, because the next start would assume that the refused
// records are there.
func (r *replica) claims(w *peerWrite) []replication.VectorEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.missed && w.mend == nil {
		return nil
	}
	return w.vector
}

func newPeerBatch(w *replication.JournalWrite) *journal.Batch {
	p := &peerWrite{token: w.Token, vector: w.Vector}
	b := &journal.Batch{Records: make([]byte, 0, len(w.Records)*entrySize), User: p}
	last := revocation.ShapeID(0)
	for i := range w.Records {
		rec := &w.Records[i]
		b.Records = append(b.Records, rec[:]...)
		b.Records = binary.BigEndian.AppendUint64(b.Records, uint64(w.Dots[i]))
		if id := revocation.ShapeID(binary.BigEndian.Uint64(rec[24:32])); id != last {
			last = id
			if !slices.Contains(p.shapes, id) {
				p.shapes = append(p.shapes, id)
			}
		}
	}
	return b
}

// send queues a batch after the waiting ones. The journal writes it with its next commit. mu is held.
func (r *replica) send(b *journal.Batch) {
	r.bytes += len(b.Records) + 64
	r.backlog = append(r.backlog, b)
	if len(r.backlog) == 1 {
		r.pass()
	}
}

// flush commits the batches for which the journal's queue had no room. The state machine may have asked for their sync
// already. mu is held.
func (r *replica) flush() {
	if len(r.backlog) > 0 {
		r.pass()
		r.n.journal.Flush()
	}
}

// pass hands waiting batches to the journal until its queue is full; mu is held.
func (r *replica) pass() {
	for len(r.backlog) > 0 {
		b := r.backlog[0]
		err := r.n.journal.AppendLater(b, func(error) {})
		if errors.Is(err, journal.ErrBusy) {
			return // peerCommitted tries again
		}
		r.backlog = r.backlog[1:]
		if err != nil {
			r.done(b, err)
		}
	}
	r.backlog = nil
}

// peerCommitted is called in commit order when a batch of peers' records is durable or has failed.
func (r *replica) peerCommitted(b *journal.Batch, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done(b, err)
	r.flush()
}

func (r *replica) done(b *journal.Batch, err error) {
	w := b.User.(*peerWrite)
	full := r.bytes > maxPeerBytes
	r.bytes -= len(b.Records) + 64
	if full && r.bytes <= maxPeerBytes {
		now := r.n.cfg.Clock.Mono()
		for _, s := range r.sessions {
			s.heard = now // this node was not listening, so the silence means nothing
		}
	}
	r.room.Broadcast()
	if err != nil {
		r.disk.again(w.origins)
		if !r.missed && !errors.Is(err, journal.ErrClosed) {
			r.n.log.Warn("the disk refuses records from other nodes; they are in memory", "error", err)
		}
		r.missed, r.mending = true, nil // from the beginning
		return
	}
	if w.mend != nil {
		if w.mend == r.mending {
			r.mended(w.mend)
		}
		return
	}
	if !r.missed {
		r.stepLocked(replication.Journaled{Token: w.token})
	}
}

// mending writes the records that the disk may lack after it has refused a batch. These are all records from peers, and then the vector from the beginning of
// the mending.
type mending struct {
	token  uint64
	vector []replication.VectorEntry
	from   revocation.Fingerprint
	last   bool
}

// superseded reports whether the disk no longer needs an older record, because the record that the table holds under this dot is on disk.
//
// A record of this node is on disk before it is merged. A record of another node may be the join of two, of which the disk has only parts. But a block with a
// larger stamp replaces an older one, whatever it was joined with.
func (r *replica) superseded(older, held revocation.Record, dot replication.Dot) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil || !r.core.Durable(dot) {
		return false
	}
	if slices.ContainsFunc(r.core.Own(), func(own replication.Dot) bool { return own.Index() == dot.Index() }) {
		return true
	}
	return (held.Class == revocation.ClassBlock || held.Class == revocation.ClassUnblock) && held.Value > older.Value
}

// mend begins to repeat refused records when the disk accepts writes again.
func (r *replica) mend() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.missed || r.mending != nil || r.n.journal.Err() != nil || len(r.backlog) > 0 {
		return
	}
	r.mending, r.owed = &mending{token: r.lastSent, vector: r.core.Vector()}, make(map[uint32]uint64)
	r.piece(r.mending)
}

// piece writes the next part. It skips records of this node, which are already on disk. mu is held.
func (r *replica) piece(m *mending) {
	w := replication.JournalWrite{Token: m.token}
	durable := r.core.DurableVector()
	next, more := r.n.table.Select(m.from, mendPiece, r.n.Now(), func(dot uint64) bool {
		d := replication.Dot(dot)
		return dot == 0 || int(d.Index()) >= len(durable) || d.Number() > durable[d.Index()]
	}, func(rec revocation.Record, dot uint64) bool {
		w.Records = append(w.Records, view.Encode(rec))
		w.Dots = append(w.Dots, replication.Dot(dot))
		return len(w.Records) < mendPiece
	})
	m.from, m.last = next, !more
	if m.last {
		w.Vector = m.vector
	}
	b := newPeerBatch(&w)
	b.User.(*peerWrite).mend = m
	r.send(b)
	r.n.journal.Flush()
}

const mendPiece = 4096

// mended continues after a part is on disk. After the last one it writes the vector for the records that have arrived meanwhile, which are on disk by then.
func (r *replica) mended(m *mending) {
	if !m.last {
		r.piece(m)
		return
	}
	w := replication.JournalWrite{Token: r.lastSent}
	for index, number := range r.owed {
		w.Vector = append(w.Vector, replication.VectorEntry{Index: index, Number: number})
	}
	r.missed, r.mending, r.owed = false, nil, nil
	r.n.log.Info("the disk has all records from other nodes again")
	if len(w.Vector) > 0 {
		r.send(newPeerBatch(&w))
		r.n.journal.Flush()
	}
	r.stepLocked(replication.Journaled{Token: m.token})
}
