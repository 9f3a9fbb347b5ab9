package replication

import (
	"cmp"
	"slices"
	"time"
)

// turnTime is how long a scan that takes no further piece counts as one of Config.Scans. A stalled peer must not keep
// the others from their turns.
const turnTime = time.Second

// serving is a scan that this replica sends to a peer.
type serving struct {
	id uint64
	walk
	shared *shared       // the source of the pieces; nil: the store
	piece  int           // number of the next piece of shared
	sentAt time.Duration // when the last piece was sent, or the scan or its turn began
	turn   bool          // the scan may read the store
	waits  bool          // the peer could take a piece, but the scan has no turn
}

// walk is a way through the store.
type walk struct {
	position
	to    Key
	begin Key      // key at which the records after the early ones begin
	has   []uint64 // by index: the records that are left out, because the peer's vector had them when it asked
	bound []uint64 // only for a rule that tests leave out
}

// position is the place at which a walk continues.
type position struct {
	from  Key
	early func(*Record) bool // selects the records that go first; nil once they have been sent
	ended bool
}

// piece describes the records of a scan that go into one message.
type piece struct {
	frame       frameType
	records     int
	origins     []*origin // of the dots, by index
	definitions []uint64  // sorted
	next        position
}

func (r *Replica) receiveScan(p *peer, f *reader) {
	id, from, to := f.uint(), f.key(), f.key()
	if f.err != nil || r.cfg.Client {
		return
	}
	s := p.scan
	if s != nil { // the peer has given up the earlier scan
		r.endServing(p)
	} else {
		s = new(serving)
	}
	*s = serving{id: id, walk: walk{position: position{from: from}, to: to}, sentAt: r.now.Mono}
	undefined := 0
	for _, o := range r.reg.list {
		if o != nil && o.applied > at(p.applied, o.Index) && at(p.defined, o.Index).id != o.ID {
			undefined++
		}
	}
	if undefined > maxUndefined { // the vector defines them, in as many messages as necessary
		p.due = true
	}
	p.queue(func(w *writer) {
		var vector []VectorEntry
		accepted := undefined <= maxUndefined && r.admit(p, s)
		if accepted {
			vector = r.beginServing(p, s)
		}
		w.frame(frameScanBegin)
		w.uint(s.id)
		w.flag(accepted)
		w.uint(uint64(len(vector)))
		for _, v := range vector {
			w.uint(uint64(v.Index))
			w.uint(v.Number)
		}
		w.end()
	})
	r.wake(p)
}

// admit gives a new scan a shared scan to read, or else a turn. It reports whether there was either.
func (r *Replica) admit(p *peer, s *serving) bool {
	s.shared = r.share(p, s)
	s.turn = s.shared == nil && r.freeTurns() > 0
	return s.shared != nil || s.turn
}

// beginServing returns what the peer will hold at the end of the scan, without what it holds already.
func (r *Replica) beginServing(p *peer, s *serving) (vector []VectorEntry) {
	r.serving++
	p.scan, p.scanSent, p.scanTaken = s, 0, 0
	s.has, s.begin, s.early = slices.Clone(p.applied), s.from, r.store.Early(r.now)
	for _, o := range r.reg.list {
		if o == nil {
			continue
		}
		held := o.applied
		if s.shared != nil {
			held = s.shared.vector[o] // its pieces may lack what was written after it began
		}
		if held > at(s.has, o.Index) {
			r.define(p, o)
			vector = append(vector, VectorEntry{o.Index, held})
		}
		if r.without("scan-upper-bound") {
			s.bound = atLeast(s.bound, o.Index, o.applied)
		}
	}
	return vector
}

func (r *Replica) endServing(p *peer) {
	p.scan = nil
	r.serving--
}

// freeTurns returns the number of further scans that may read the store.
func (r *Replica) freeTurns() int {
	free := r.cfg.Scans
	for _, p := range r.order {
		if p.scan != nil && p.scan.turn {
			free--
		}
	}
	return free
}

// tendServed takes from stalled scans what others need, and gives free turns to the scans that wait.
func (r *Replica) tendServed() {
	if r.serving == 0 {
		return
	}
	free := r.cfg.Scans
	for _, p := range r.order {
		s := p.scan
		switch {
		case s == nil:
		case s.turn && r.now.Mono < s.sentAt+turnTime:
			free--
		case s.turn:
			s.turn = false
		case r.now.Mono >= s.sentAt+sharedStall:
			s.shared = nil
		}
	}
	for _, p := range r.order {
		if s := p.scan; s != nil && s.waits && free > 0 {
			free--
			s.turn, s.waits, s.sentAt = true, false, r.now.Mono
			r.wake(p)
		}
	}
}

// fillScan writes the next piece of the scan that a peer is served. An empty piece is sent too, and the next message
// continues.
func (r *Replica) fillScan(w *writer, p *peer) {
	s := p.scan
	if s == nil || s.waits || p.scanSent >= p.scanTaken+scanWindow {
		return
	}
	var sent piece
	if kept := r.sharedPiece(s); kept != nil {
		sent = kept.piece
		r.fillNeeds(w, p, sent)
		kept.write(w, s.id)
	} else if s.turn = s.turn || r.freeTurns() > 0; s.turn {
		var entries []byte
		sent, entries = r.readPiece(&s.walk)
		r.fillNeeds(w, p, sent)
		w.piece(sent.frame, s.id, entries)
	} else {
		s.waits = true
		return
	}
	s.position, s.sentAt = sent.next, r.now.Mono
	p.scanSent += uint64(sent.records)
	r.stats.ScanSent += uint64(sent.records)
	if s.ended {
		w.frame(frameScanEnd)
		w.uint(s.id)
		w.end()
		r.endServing(p)
	}
}

// readPiece reads the next records of a walk from the store. entries has them with their dots, in the scratch buffer.
func (r *Replica) readPiece(k *walk) (c piece, entries []byte) {
	entries = r.scratch[:0]
	next, more := r.store.Scan(k.from, scanBudget, r.now, func(d Dot) bool {
		o := r.reg.get(d.Index())
		if o != nil && r.without("scan-upper-bound") && d.Number() > at(k.bound, d.Index()) {
			return false
		}
		return o == nil || d.Number() > at(k.has, d.Index())
	}, func(rec *Record, d Dot) bool {
		if k.to.less(rec.Key()) {
			return false
		}
		if k.early != nil && !k.early(rec) {
			return true
		}
		if o := r.reg.get(d.Index()); o != nil {
			c.origins = include(c.origins, o, func(a, b *origin) int { return cmp.Compare(a.Index, b.Index) })
		} else {
			d = 0
		}
		c.definitions = include(c.definitions, r.cfg.DefinitionID(rec), cmp.Compare)
		entries = putDot(append(entries, rec[:]...), d)
		c.records++
		return c.records < r.cfg.ScanPiece
	})
	r.scratch = entries
	c.frame, c.next = frameScanned, position{from: next, early: k.early, ended: !more || k.to.less(next)}
	if k.early != nil {
		if c.frame = frameEarly; c.next.ended {
			c.next = position{from: k.begin}
		}
	}
	return c, entries
}

// include adds a value to a sorted list that lacks it.
func include[T any](list []T, v T, compare func(a, b T) int) []T {
	i, found := slices.BinarySearchFunc(list, v, compare)
	if found {
		return list
	}
	return slices.Insert(list, i, v)
}

// fillNeeds writes the origins and definitions that a piece needs and that the peer has not been sent.
func (r *Replica) fillNeeds(w *writer, p *peer, c piece) {
	for _, o := range c.origins {
		r.defineIn(w, p, o)
	}
	for _, id := range c.definitions {
		r.fillDefinition(w, p, id)
	}
}

// piece writes the records of a piece, in at least one frame.
func (w *writer) piece(t frameType, id uint64, entries []byte) {
	for len(entries) > scanFrame*entrySize {
		w.scanned(t, id, entries[:scanFrame*entrySize])
		entries = entries[scanFrame*entrySize:]
	}
	w.scanned(t, id, entries)
}
