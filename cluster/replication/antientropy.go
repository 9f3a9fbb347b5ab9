package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Anti-entropy finds differences that version vectors cannot show, such as a record lost to a damaged disk. Node a
// compares its store with that of node b like this:
//
//	a -> b  frameCompare     which records to include; both now build a Merkle tree of them
//	b -> a  frameSums        the hashes of the top level
//
// Then, for each tree node whose hashes differ:
//
//	a -> b  frameSums        the hashes of its leaves
//	b -> a  frameLeaf        b's records, for each leaf that differs
//	b -> a  frameCompareEnd  there are no more such leaves
//	a -> b  frameLeaf        a's records of the same leaves

// Limits of an anti-entropy comparison. Its Merkle tree splits the key space into 256 nodes of 256 leaves each.
const (
	sumNodes     = 256
	sumLeaves    = sumNodes * sumNodes
	sumAhead     = 5 * 60           // records that expire within this many seconds are not compared
	maxLeaves    = 64               // exchanged leaves after which a comparison ends
	compareLife  = 2 * time.Minute  // longest time for which a peer's comparison is served
	comparePiece = 4096             // records examined in one step
	comparePause = time.Millisecond // between two steps, to limit the CPU share of a comparison
	maxLeaf      = 100_000          // records sent for one leaf
	compareWait  = 10 * time.Second // a comparison is abandoned if the peer is silent for this long
)

// sums is the Merkle tree of one anti-entropy comparison. Each leaf is the sum of the keyed hashes of the records in
// its key range. It includes the records that both version vectors covered when the comparison began and that do not
// expire soon.
//
// There is one exception. If both vectors have the same entry for an origin, and it has not changed since the last
// comparison, the tree also includes the origin's records above that entry. Such records follow a gap in the sequence
// numbers. If the records of the gap are lost for good, no vector ever passes it, and only anti-entropy can spread the
// later ones.
type sums struct {
	id      uint64
	peer    *peer
	horizon uint32   // only records that expire after this Unix second are included
	cut     []uint64 // by origin index: the last sequence number that is included
	at      Key      // key at which hashing continues
	done    bool     // the whole store has been hashed
	dirty   bool     // leaves still holds an earlier comparison and must be cleared
	began   time.Duration
	heard   time.Duration // time of the peer's last message; set only if the peer initiated the comparison
	leaves  [sumLeaves]uint64
}

// comparison is an anti-entropy comparison that this replica has initiated.
type comparison struct {
	*sums
	theirs    []uint64      // the peer's hashes of the 256 tree nodes; nil until they arrive
	compared  bool          // the top levels of both trees have been compared
	next      []byte        // tree nodes whose hashes differ and whose leaves are still to be sent
	exchanged int           // number of leaves received from the peer
	lastHeard time.Duration // when the comparison last made progress
}

// leafOf returns the index of the leaf whose key range contains k.
func leafOf(k Key) int { return int(k.Hi >> 48) }

// covers reports whether the tree includes a record with this dot and deadline.
func (s *sums) covers(d Dot, deadline uint32) bool {
	return d.Index() != 0 && d.Number() <= at(s.cut, d.Index()) && deadline > s.horizon
}

func (s *sums) running() bool { return s != nil && !s.done }

// add hashes the next batch of the store's records into the leaves. On a node, all batches but the first wait for a
// Tick. If every received message triggered a batch, a node with many clients would fall behind its peers.
func (s *sums) add(r *Replica) {
	if s.done || s.at != (Key{}) && !r.ticking && !r.cfg.Client {
		return
	}

	if s.dirty {
		clear(s.leaves[:])
	}
	s.dirty = false

	next, more := r.store.Each(s.at, comparePiece, r.now, func(rec *Record, d Dot) {
		if s.covers(d, r.cfg.Deadline(rec)) {
			s.leaves[leafOf(rec.Key())] += r.cfg.Digest(rec)
		}
	})
	s.at, s.done = next, !more
}

// top returns the hashes of the 256 tree nodes above the leaves.
func (s *sums) top() []uint64 {
	t := make([]uint64, sumNodes)
	for i, v := range s.leaves[:] { // ranging over the array itself would copy half a MiB onto the stack
		// In a weighted sum differences are less likely to cancel out.
		t[i/sumNodes] += v * (2*uint64(i) + 1)
	}
	return t
}

// runComparison drives anti-entropy: it starts a comparison if one is due, and continues those in progress.
func (r *Replica) runComparison() {
	if r.cfg.Digest == nil || r.cfg.AuditEvery < 0 {
		return
	}
	if r.cfg.Client {
		r.followRounds()
		return
	}

	r.runRound()

	// Serve the comparison that a peer has started. The peer gets the top level as soon as the tree is built.
	if s := r.served; s != nil {
		wasDone := s.done
		s.add(r)
		if !wasDone {
			s.heard = r.now.Mono
		}
		if s.done && !wasDone {
			r.sendSums(s.peer, s.id, 0, s.top())
		}
		if r.now.Mono > s.began+compareLife {
			r.endServed()
		}

		// Start or continue this replica's own comparison.
	}
	a := r.comparison
	if a == nil {
		if r.now.Mono >= r.compareAt {
			r.beginComparison()
		}
		return
	}
	if !a.done {
		a.lastHeard = r.now.Mono
	}
	a.add(r)
	if a.done && a.theirs != nil && !a.compared {
		r.compare(a)
	}
	if r.now.Mono > a.lastHeard+compareWait {
		r.comparison = nil // the peer is busy or has given up
	}
}

// horizon returns the Unix second up to which expiring records are left out of a new comparison. Otherwise a record
// that expires during the comparison would look like a difference.
func (r *Replica) horizon() uint32 { return uint32(max(0, r.now.Guarded/1000)) + sumAhead }

// beginComparison starts anti-entropy with the peer whose last comparison is the oldest.
func (r *Replica) beginComparison() {
	r.compareAt = r.now.Mono + r.cfg.AuditEvery + time.Duration(r.cfg.Random()%uint64(r.cfg.AuditEvery/4+1))

	var best *peer
	for _, p := range r.order {
		if p.hello && !p.client &&
			(best == nil || max(p.compareAt, r.lastEqual(p)) < max(best.compareAt, r.lastEqual(best))) {
			best = p
		}
	}
	if best == nil {
		return
	}
	if r.without("compare-level") &&
		slices.ContainsFunc(r.reg.list, func(o *origin) bool {
			return o != nil && o.applied != at(best.applied, o.Index)
		}) {
		return
	}

	best.compareAt = r.now.Mono
	best.probeID++
	s := &sums{id: best.probeID, peer: best, horizon: r.horizon(), began: r.now.Mono}

	// Include the records that both vectors cover, or all records of an origin at which both have stood still.
	s.cut = make([]uint64, len(r.reg.list))
	for i, o := range r.reg.list {
		if o != nil {
			theirs := at(best.applied, uint32(i))
			s.cut[i] = min(o.applied, theirs)
			if o.applied == theirs && o.compared == theirs+1 {
				s.cut[i] = MaxNumber
			}
			o.compared = o.applied + 1
		}
	}

	r.comparison = &comparison{sums: s, lastHeard: r.now.Mono}
	r.queueFrame(best, frameCompare, func(w *writer) { r.writeCut(w, s) })
}

// writeCut encodes which records the Merkle tree s includes: its expiry horizon, and the last sequence number of each
// origin.
func (r *Replica) writeCut(w *writer, s *sums) {
	w.uint(s.id)
	w.uint(uint64(s.horizon))

	n := 0
	for _, c := range s.cut {
		n += int(bit(c > 0))
	}
	w.uint(uint64(n))
	for i, c := range s.cut {
		if c > 0 {
			w.fixed(uint64(r.reg.list[i].ID))
			w.uint(c)
		}
	}
}

// lastEqual returns when a comparison with p last found no difference.
func (r *Replica) lastEqual(p *peer) time.Duration {
	if at, ok := r.equalAt[p.name]; ok {
		return at
	}
	return never
}

// receiveCompare starts building the Merkle tree for a peer's comparison. A node serves one comparison at a time.
func (r *Replica) receiveCompare(p *peer, f *reader) {
	id, horizon := f.uint(), uint32(f.limited(1<<32-1))
	s := r.served
	switch {
	case r.cfg.Client || r.cfg.AuditEvery < 0, horizon != r.horizon() && r.without("compare-horizon"):
		return
	case s == nil:
		s = r.spare
		if s == nil {
			s = new(sums)
		}
	case s.peer != p && r.now.Mono < s.heard+compareWait:
		return // busy with another peer's comparison; this peer will try again
	}

	// Translate the peer's bounds to local origin indices.
	cut := grow(s.cut[:0], uint32(len(r.reg.list)-1))
	clear(cut)
	for range f.count(9) {
		origin, n := OriginID(f.fixed()), f.limited(MaxNumber)
		if o := r.reg.byID[origin]; o != nil {
			cut[o.Index] = n
			if n < MaxNumber {
				cut[o.Index] = min(n, o.applied)
			}
		}
	}
	if f.err != nil {
		return
	}

	s.id, s.peer, s.horizon, s.cut, s.at, s.done, s.dirty, s.began, s.heard = id, p, horizon, cut, Key{}, false, true,
		r.now.Mono, r.now.Mono
	r.served, r.spare = s, nil
}

// endServed ends the comparison that a peer initiated. Its tree is kept for reuse, because it takes half a MiB.
func (r *Replica) endServed() {
	r.served.peer = nil
	r.served, r.spare = nil, r.served
}

func (r *Replica) sendSums(p *peer, id uint64, node uint64, list []uint64) {
	r.queueFrame(p, frameSums, func(w *writer) {
		w.uint(id)
		w.uint(node)
		w.sums(list)
	})
}

// receiveSums handles Merkle tree hashes from a peer: the top level if this replica initiated the comparison, or the
// leaves under one tree node if the peer did.
func (r *Replica) receiveSums(p *peer, f *reader) {
	id, node, list := f.uint(), f.limited(sumNodes), f.sums()
	if f.err != nil {
		return
	}

	// Node 0 stands for the top level.
	if node == 0 {
		if a := r.comparison; a != nil && a.peer == p && a.id == id {
			a.theirs, a.lastHeard = list, r.now.Mono
		}
		return
	}

	s := r.served
	if s == nil || s.peer != p || s.id != id || !s.done {
		return
	}

	s.heard = r.now.Mono
	first := int(node-1) * sumNodes
	sent := 0
	for i, v := range list {
		if s.leaves[first+i] != v && sent < maxLeaves {
			sent++
			r.sendLeaf(p, s, first+i, true)
		}
	}
	r.queueNumbers(p, frameCompareEnd, id)
}

// compare finds the Merkle tree nodes whose hashes differ from the peer's, and starts to repair the first.
func (r *Replica) compare(a *comparison) {
	a.compared = true
	for i, v := range a.top() {
		if v != a.theirs[i] {
			a.next = append(a.next, byte(i))
		}
	}

	if len(a.next) == 0 {
		r.endComparison(a, true)
		return
	}
	r.stats.AuditDifferences++
	r.askNode(a)
}

// askNode sends the leaf hashes under the next differing tree node. The peer answers with the records of the leaves
// that differ.
func (r *Replica) askNode(a *comparison) {
	a.lastHeard = r.now.Mono
	node := int(a.next[0])
	a.next = a.next[1:]
	r.sendSums(a.peer, a.id, uint64(node)+1, a.leaves[node*sumNodes:(node+1)*sumNodes])
}

// receiveCompareEnd moves on to the next tree node that differs, or ends the comparison.
func (r *Replica) receiveCompareEnd(p *peer, f *reader) {
	a := r.comparison
	if a == nil || a.peer != p || a.id != f.uint() || !a.compared || r.cfg.Client {
		return
	}

	if len(a.next) > 0 && a.exchanged < maxLeaves {
		r.askNode(a)
		return
	}

	r.endComparison(a, false)
	// Compare again soon, to verify the repair and to handle the leaves that exceeded this comparison's limit.
	r.compareAt = r.now.Mono + r.cfg.AuditEvery/16
}

func (r *Replica) endComparison(a *comparison, equal bool) {
	r.comparison = nil
	if equal {
		if len(r.equalAt) < 4096 || r.equalAt[a.peer.name] != 0 {
			r.equalAt[a.peer.name] = r.now.Mono
		}
		r.stats.AuditsEqual++
	}
}

// sendLeaf sends the records of a Merkle tree leaf for the peer to merge. If answer is true, the peer replies with its
// own records of that leaf.
func (r *Replica) sendLeaf(p *peer, s *sums, leaf int, answer bool) {
	b := r.gather(p, leaf, leaf, func(int) bool { return true })
	r.queueFrame(p, frameLeaf, func(w *writer) {
		w.uint(s.id)
		w.uint(uint64(leaf))
		w.flag(answer)
		w.records(b)
	})
}

// gather encodes the records, each with its dot, of those Merkle tree leaves in [first, last] that wanted selects. It
// stops when the peer's send queue is half full, and queues the origins and definitions that the records refer to.
func (r *Replica) gather(p *peer, first, last int, wanted func(leaf int) bool) (b []byte) {
	n := 0
	r.store.Scan(Key{Hi: uint64(first) << 48}, maxLeaf, r.now, func(Dot) bool {
		return true
	}, func(rec *Record, d Dot) bool {
		leaf := leafOf(rec.Key())
		if leaf > last || n >= maxLeaf || len(b)+p.waiting() > maxOut/2 {
			return false
		}
		if !wanted(leaf) {
			return true
		}

		n++
		if o := r.reg.get(d.Index()); o != nil {
			r.define(p, o)
		} else {
			d = 0
		}
		b = putDot(append(b, rec[:]...), d)
		p.queue(func(w *writer) { r.fillDefinition(w, p, r.cfg.DefinitionID(rec)) })
		return true
	})
	return b
}

// receiveLeaf merges the peer's records of a leaf that differs. The initiator of the comparison replies with its own.
func (r *Replica) receiveLeaf(p *peer, f *reader) error {
	id, leaf, answer := f.uint(), f.limited(sumLeaves-1), f.flag()
	b := f.take(len(f.b))
	if f.err != nil || len(b)%(RecordSize+8) != 0 {
		return fmt.Errorf("%w: leaf", ErrProtocol)
	}

	mine := r.comparison != nil && r.comparison.peer == p && r.comparison.id == id
	theirs := r.served != nil && r.served.peer == p && r.served.id == id
	if !mine && !theirs || r.cfg.Client {
		return nil
	}
	s := r.served
	if mine {
		s = r.comparison.sums
	}

	if _, err := r.mergeAll(p, b, func(rec *Record, d Dot) {
		// It is a repair only if the version vector said that this replica already held the record. Any other record
		// was written after the comparison began, or follows a gap in the sequence numbers.
		if o := r.reg.get(d.Index()); s.covers(d, r.cfg.Deadline(rec)) && d.Number() <= o.applied {
			r.stats.Repaired++
			// Clients may lack the record too, and will not ask for it if their version vectors cover it. Rewriting it
			// under a new sequence number pushes it to them at once, even to those that run no anti-entropy.
			if !r.without("repair-unsaid") {
				r.out.Reissue = append(r.out.Reissue, *rec)
				r.stats.Reissued++
			}
		}
	}); errors.Is(err, ErrDefinition) {
		return err
	} else if err != nil {
		return nil // mergeAll has counted the error, and the next comparison will retry
	}

	if mine {
		r.comparison.lastHeard = r.now.Mono
		r.comparison.exchanged++
		if answer {
			r.sendLeaf(p, r.comparison.sums, int(leaf), false)
		}
	}
	return nil
}
