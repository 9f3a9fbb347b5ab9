package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Limits of a comparison. The key space has 65 536 leaves: 256 under each of 256 nodes.
const (
	sumNodes     = 256
	sumLeaves    = sumNodes * sumNodes
	sumAhead     = 5 * 60 // seconds; records that expire sooner are not summed, so that expiry causes no difference
	maxLeaves    = 64     // leaves exchanged in one comparison; the next comparison follows soon
	compareLife  = 2 * time.Minute
	comparePiece = 4096             // records examined in one step
	comparePause = time.Millisecond // pause between two steps, so that a comparison takes a small part of the processor
	maxLeaf      = 100_000          // records sent for one leaf
	compareWait  = 10 * time.Second
)

// sums adds up a keyed PRF over records. It includes the records that both vectors covered when the comparison began and that do not expire soon.
//
// If both vectors of an origin are equal and have not changed since the last comparison, all its records are summed, including those above the vector (cut is
// MaxNumber). Such records lie above a gap. If the disk that had the missing records is lost, no vector will ever cover the records above the gap, and no pull
// will bring them.
type sums struct {
	id      uint64
	peer    *peer
	horizon uint32
	cut     []uint64 // last number that is summed, by index of the origin
	at      Key
	done    bool
	dirty   bool // leaves has the sums of an earlier comparison
	began   time.Duration
	heard   time.Duration // when the peer last sent something; only for a served comparison
	leaves  [sumLeaves]uint64
}

// comparison is a comparison that this replica has begun.
type comparison struct {
	*sums
	theirs    []uint64 // top of the peer's sums; nil until it has arrived
	compared  bool
	next      []byte // nodes that differ and whose leaves have not been sent yet
	exchanged int
	lastHeard time.Duration
}

func leafOf(k Key) int { return int(k.Hi >> 48) }

func (s *sums) covers(d Dot, deadline uint32) bool {
	return d.Index() != 0 && d.Number() <= at(s.cut, d.Index()) && deadline > s.horizon
}

func (s *sums) running() bool { return s != nil && !s.done }

// add sums the next records of the store.
func (s *sums) add(r *Replica) {
	if s.done {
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

// top returns the sum of each node.
func (s *sums) top() []uint64 {
	t := make([]uint64, sumNodes)
	for i, v := range s.leaves[:] { // a range over the array itself would copy it, and take half a MiB of stack from every caller
		// In a weighted sum differences are less likely to cancel out.
		t[i/sumNodes] += v * (2*uint64(i) + 1)
	}
	return t
}

// runComparison begins a comparison if one is due, and continues those in progress.
func (r *Replica) runComparison() {
	if r.cfg.Digest == nil || r.cfg.AuditEvery < 0 {
		return
	}
	if r.cfg.Client {
		r.followRounds()
		return
	}
	r.runRound()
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

func (r *Replica) horizon() uint32 { return uint32(max(0, r.now.Guarded/1000)) + sumAhead }

// beginComparison chooses the peer whose last comparison is the oldest.
func (r *Replica) beginComparison() {
	r.compareAt = r.now.Mono + r.cfg.AuditEvery + time.Duration(r.cfg.Random()%uint64(r.cfg.AuditEvery/4+1))
	var best *peer
	for _, p := range r.order {
		if p.hello && !p.client && (best == nil || max(p.compareAt, r.lastEqual(p)) < max(best.compareAt, r.lastEqual(best))) {
			best = p
		}
	}
	if best == nil {
		return
	}
	if r.without("compare-level") && slices.ContainsFunc(r.reg.list, func(o *origin) bool { return o != nil && o.applied != at(best.applied, o.Index) }) {
		return
	}
	best.compareAt = r.now.Mono
	best.probeID++
	s := &sums{id: best.probeID, peer: best, horizon: r.horizon(), began: r.now.Mono}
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
	r.say(best, frameCompare, func(w *writer) { r.writeCut(w, s) })
}

// writeCut writes which records the sums cover.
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

func (r *Replica) lastEqual(p *peer) time.Duration {
	if at, ok := r.equalAt[p.name]; ok {
		return at
	}
	return never
}

func (r *Replica) receiveCompare(p *peer, f *reader) {
	id, horizon := f.uint(), uint32(f.limited(1<<32-1))
	s := r.served
	switch {
	case r.cfg.Client || r.cfg.AuditEvery < 0, horizon != r.horizon() && r.without("compare-horizon"):
		return
	case s == nil:
		if s = r.spare; s == nil {
			s = new(sums)
		}
	case s.peer != p && r.now.Mono < s.heard+compareWait:
		return // the peer will try again
	}
	cut := grow(s.cut[:0], uint32(len(r.reg.list)-1))
	clear(cut)
	for range f.count(9) {
		origin, n := OriginID(f.fixed()), f.limited(MaxNumber)
		if o := r.reg.byID[origin]; o != nil {
			if cut[o.Index] = n; n < MaxNumber {
				cut[o.Index] = min(n, o.applied)
			}
		}
	}
	if f.err != nil {
		return
	}
	s.id, s.peer, s.horizon, s.cut, s.at, s.done, s.dirty, s.began, s.heard = id, p, horizon, cut, Key{}, false, true, r.now.Mono, r.now.Mono
	r.served, r.spare = s, nil
}

// endServed keeps the sums for the next comparison, because they are large.
func (r *Replica) endServed() {
	r.served.peer = nil
	r.served, r.spare = nil, r.served
}

func (r *Replica) sendSums(p *peer, id uint64, node uint64, list []uint64) {
	r.say(p, frameSums, func(w *writer) {
		w.uint(id)
		w.uint(node)
		w.sums(list)
	})
}

// receiveSums handles the sums of a peer. In a comparison that this replica has begun, they are the top. In one that it serves, they are the leaves of a node.
func (r *Replica) receiveSums(p *peer, f *reader) {
	id, node, list := f.uint(), f.limited(sumNodes), f.sums()
	if f.err != nil {
		return
	}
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
	r.tell(p, frameCompareEnd, id)
}

// compare finds the nodes whose sums differ.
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

// askNode sends the leaves of the next node that differs. The peer answers with the records.
func (r *Replica) askNode(a *comparison) {
	a.lastHeard = r.now.Mono
	node := int(a.next[0])
	a.next = a.next[1:]
	r.sendSums(a.peer, a.id, uint64(node)+1, a.leaves[node*sumNodes:(node+1)*sumNodes])
}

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
	// The next comparison follows soon. It checks whether the difference is gone, and handles what was too much for this one.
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

// sendLeaf sends the records of a leaf, which the peer merges. If answer is true, the peer sends back its own records.
func (r *Replica) sendLeaf(p *peer, s *sums, leaf int, answer bool) {
	b := r.gather(p, leaf, leaf, func(int) bool { return true })
	r.say(p, frameLeaf, func(w *writer) {
		w.uint(s.id)
		w.uint(uint64(leaf))
		w.flag(answer)
		w.records(b)
	})
}

// gather returns the records and dots of the wanted leaves from first to last, as far as the queue of the peer has room.
// It queues the definitions that they need.
func (r *Replica) gather(p *peer, first, last int, wanted func(leaf int) bool) (b []byte) {
	n := 0
	r.store.Scan(Key{Hi: uint64(first) << 48}, maxLeaf, r.now, func(Dot) bool { return true }, func(rec *Record, d Dot) bool {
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
		// Other records are no repair: they have arrived since the comparison began, or no vector claims them.
		if o := r.reg.get(d.Index()); s.covers(d, r.cfg.Deadline(rec)) && d.Number() <= o.applied {
			r.stats.Repaired++
			// Clients may have copied the gap. Their vectors cover the old dot, so a new one brings them the record at once,
			// and also to those that compare no sums.
			if !r.without("repair-unsaid") {
				r.out.Reissue = append(r.out.Reissue, *rec)
				r.stats.Reissued++
			}
		}
	}); errors.Is(err, ErrDefinition) {
		return err
	} else if err != nil {
		return nil // the error is counted, and the next comparison finds the difference again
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
