package replication

import (
	"slices"
	"time"
)

const (
	// sharedOpen is how long after its start a shared scan accepts new clients.
	sharedOpen = 30 * time.Second
	// sharedStall is how long a stalled client can keep a shared scan in memory.
	sharedStall = 30 * time.Second
)

// shared is a scan of the whole store for clients that start together. It caches its encoded batches, so the store is
// read once. Each client reads at its own pace, and a batch is built when the first client needs it.
//
// All clients get the version vector from when the scan began. To each it therefore looks like an ordinary but slow
// scan, and the log delivers later writes. For the same reason a client can detach at any piece and get the rest from
// the store.
//
// Only its clients' scans refer to it, so it is garbage collected when the last one ends.
type shared struct {
	walk
	vector map[*origin]uint64 // version vector at the start; not by index, because indices are reused
	keys   uint64             // Replica.keysVersion at the start
	began  time.Duration
	pieces []*keptPiece
	first  int // number of pieces[0]; the earlier ones were dropped
	bytes  int // at most Config.LogBytes, plus one piece
}

// keptPiece is a cached piece of a shared scan. Its frames are encoded with scan id 0.
type keptPiece struct {
	piece
	frames []byte
}

// write copies the cached frames to w, with the scan id replaced by the client's.
func (c *keptPiece) write(w *writer, id uint64) {
	w.b = slices.Grow(w.b, len(c.frames)+len(c.frames)/8) // the next piece is about as large
	in := reader{b: c.frames}
	for t, f, ok := in.next(); ok; t, f, ok = in.next() {
		f.uint()
		w.frame(t)
		w.uint(id)
		w.records(f.b)
		w.end()
	}
}

// share returns the shared scan that should serve s, starting one if needed, or nil. No shared scan is started unless
// another client is being served, so a single client costs no cache.
func (r *Replica) share(p *peer, s *serving) *shared {
	if !p.client || s.to != lastKey || !r.isNewClient(p) {
		return nil
	}

	var running []*shared
	company := false
	for _, q := range r.order {
		if q.scan == nil || !q.client {
			continue
		}
		company = true
		if sh := q.scan.shared; sh != nil && !slices.Contains(running, sh) {
			running = append(running, sh)
		}
	}

	// Join a running shared scan if possible.
	resumes := s.from != Key{}
	for _, sh := range running {
		// A client that has got the beginning in an earlier session joins at the piece with its next key.
		first := slices.IndexFunc(sh.pieces, func(c *keptPiece) bool {
			return c.frame == frameScanned && (c.next.ended || s.from.less(c.next.from))
		})
		switch {
		case !r.joinable(sh):
		case !resumes:
			return sh
		case first >= 0:
			s.piece = first
			return sh
		}
	}

	if resumes || !company || len(running) >= r.cfg.Scans {
		return nil
	}
	sh := &shared{
		walk:   walk{position: position{early: r.store.Early(r.now)}, to: lastKey},
		vector: make(map[*origin]uint64), keys: r.keysVersion, began: r.now.Mono,
	}
	for _, o := range r.reg.list {
		if o != nil {
			sh.vector[o] = o.applied
		}
	}
	return sh
}

// isNewClient reports whether a client is empty, apart from records that the replication log has just pushed. Any other
// client needs only part of the store, and one that started from a Bloom filter has no room for all of it.
func (r *Replica) isNewClient(p *peer) bool {
	return !slices.ContainsFunc(r.reg.list, func(o *origin) bool {
		return o != nil && o.floor > 0 && at(p.applied, o.Index) > 0
	})
}

// joinable reports whether a new client can still join sh: its cache and the replication log must hold every record.
func (r *Replica) joinable(sh *shared) bool {
	return sh.first == 0 && r.now.Mono < sh.began+sharedOpen && sh.keys == r.keysVersion &&
		!slices.ContainsFunc(r.reg.list, func(o *origin) bool { return o != nil && o.floor > sh.vector[o] })
}

// sharedPiece returns the next piece for a client of a shared scan. If that piece is unavailable, it detaches the
// client and returns nil.
func (r *Replica) sharedPiece(s *serving) *keptPiece {
	sh := s.shared
	if sh == nil {
		return nil
	}

	// The first client to need a batch reads it from the store.
	if s.piece == sh.first+len(sh.pieces) && r.makeRoom(sh) {
		c, entries := r.readPiece(&sh.walk)
		w := writer{b: make([]byte, 0, len(entries))}
		w.piece(c.frame, 0, entries)
		sh.pieces = append(sh.pieces, &keptPiece{c, slices.Clone(w.b)}) // cloned to drop the spare capacity
		sh.position = c.next
		sh.bytes += len(w.b)
	}

	// A cached batch is unusable after a change of keys, or if it names an origin whose index may have been reused.
	forgotten := func(o *origin) bool { return r.reg.get(o.Index) != o }
	i := s.piece - sh.first
	if i < 0 || i >= len(sh.pieces) || sh.keys != r.keysVersion ||
		slices.ContainsFunc(sh.pieces[i].origins, forgotten) {
		s.shared = nil
		return nil
	}
	s.piece++
	return sh.pieces[i]
}

// makeRoom evicts the oldest batches from the cache of sh until another fits, and reports whether it does. It does not
// evict a batch that a client still needs while most clients are in the older half of the cache. So the cache follows
// the majority, and a client far behind or far ahead of it falls back to reading the store.
func (r *Replica) makeRoom(sh *shared) bool {
	for sh.bytes >= r.cfg.LogBytes {
		// lead is the number of clients in the newer half of the cache, minus the number in the older half.
		lead, needed := 0, false
		for _, p := range r.order {
			s := p.scan
			if s == nil || s.shared != sh || s.piece < sh.first {
				continue
			}
			needed = needed || s.piece == sh.first
			lead++
			if 2*(s.piece-sh.first) < len(sh.pieces) {
				lead -= 2
			}
		}

		if needed && lead < 0 {
			return false
		}
		sh.bytes -= len(sh.pieces[0].frames)
		sh.pieces = slices.Delete(sh.pieces, 0, 1)
		sh.first++
	}
	return true
}
