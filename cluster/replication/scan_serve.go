package replication

import (
	"cmp"
	"slices"
	"time"
)

// turnTime is how long an idle scan may keep its permit to read the store. There are only Config.Scans permits, and a
// stalled peer must not starve the others.
const turnTime = time.Second

// serving is a scan that this replica sends to a peer.
type serving struct {
	id uint64
	walk
	shared *shared       // cache of batches shared with other clients; nil: read the store
	piece  int           // number of the next batch to take from shared
	sentAt time.Duration // when the last batch was sent, the scan began, or it got its permit
	turn   bool          // the scan holds one of the Config.Scans permits to read the store
	waits  bool          // the peer is ready for a batch, but the scan has no permit
}

// walk is an iterator over a key range of the store.
type walk struct {
	position
	to    Key
	begin Key      // start of the range, to which the scan returns after the Store.Early records
	has   []uint64 // the peer's version vector when it asked; covered records are skipped
	bound []uint64 // only for the mutation test scan-upper-bound
}

// position is the place at which a scan of the store continues.
type position struct {
	from  Key
	early func(*Record) bool // selects the records that go first; nil once they have been sent
	ended bool
}

// piece describes one batch of a scan: the records that go into one message.
type piece struct {
	frame       frameType
	records     int
	origins     []*origin // origins that the records' dots refer to, sorted by index
	definitions []uint64  // ids of the definitions that the records need, sorted
	next        position
}

// receiveScan accepts or refuses a peer's request for a scan. fillScan sends the records.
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

	// The reply must describe each origin in it that the peer does not know yet. If these are too many, refuse the scan
	// and send the version vector, which describes them over several messages.
	undefined := 0
	for _, o := range r.reg.list {
		if o != nil && o.applied > at(p.applied, o.Index) && at(p.defined, o.Index).id != o.ID {
			undefined++
		}
	}
	if undefined > maxUndefined {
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

// admit attaches a new scan to a shared scan, or else gives it a permit to read the store. It reports whether either
// was available.
func (r *Replica) admit(p *peer, s *serving) bool {
	s.shared = r.share(p, s)
	s.turn = s.shared == nil && r.freeTurns() > 0
	return s.shared != nil || s.turn
}

// beginServing starts serving s, and returns the version vector entries that the peer will gain by the scan.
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
			held = s.shared.vector[o] // a shared scan may lack records written after it began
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

// scheduleServed takes permits and shared scans away from stalled scans, and gives free permits to waiting ones.
func (r *Replica) scheduleServed() {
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

// fillScan writes the next batch of the scan that this replica serves to the peer. Even an empty batch is sent, so that
// the host calls Fill again and the scan continues.
func (r *Replica) fillScan(w *writer, p *peer) {
	s := p.scan
	if s == nil || s.waits || p.scanSent >= p.scanTaken+scanWindow {
		return
	}

	// Take the batch from the shared scan if there is one. Reading the store needs a permit.
	var sent piece
	kept := r.sharedPiece(s)
	if kept == nil && !s.turn {
		s.turn = r.freeTurns() > 0
	}
	switch {
	case kept != nil:
		sent = kept.piece
		r.fillNeeds(w, p, sent)
		kept.write(w, s.id)
	case s.turn:
		var entries []byte
		sent, entries = r.readPiece(&s.walk)
		r.fillNeeds(w, p, sent)
		w.piece(sent.frame, s.id, entries)
	default:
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

// readPiece reads the next batch of a scan from the store. entries has its records with their dots, and is valid until
// r.scratch is used again.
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

	// With early records the range is read twice: first for these, and then for all records.
	c.frame, c.next = frameScanned, position{from: next, early: k.early, ended: !more || k.to.less(next)}
	if k.early != nil {
		c.frame = frameEarly
		if c.next.ended {
			c.next = position{from: k.begin}
		}
	}
	return c, entries
}

// include inserts v into the sorted list, unless it is already there.
func include[T any](list []T, v T, compare func(a, b T) int) []T {
	i, found := slices.BinarySearchFunc(list, v, compare)
	if found {
		return list
	}
	return slices.Insert(list, i, v)
}

// fillNeeds writes the origins and definitions that the records of c refer to, unless the peer already has them.
func (r *Replica) fillNeeds(w *writer, p *peer, c piece) {
	for _, o := range c.origins {
		r.defineIn(w, p, o)
	}
	for _, id := range c.definitions {
		r.fillDefinition(w, p, id)
	}
}

// piece writes one batch of a scan as frames of up to scanFrame records. An empty batch still gets a frame.
func (w *writer) piece(t frameType, id uint64, entries []byte) {
	for len(entries) > scanFrame*entrySize {
		w.scanned(t, id, entries[:scanFrame*entrySize])
		entries = entries[scanFrame*entrySize:]
	}
	w.scanned(t, id, entries)
}
