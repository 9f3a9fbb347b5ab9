package replication

import (
	"slices"
	"time"
)

const (
	// sharedOpen is how long clients can join a shared scan.
	sharedOpen = 30 * time.Second
	// sharedStall is how long a client that takes nothing keeps a shared scan in memory.
	sharedStall = 30 * time.Second
)

// shared is a scan of the whole store for clients that start together. Its pieces are kept as they are sent, so the
// store is read once. Each client reads at its own pace, and the first one that needs a piece causes it to be made.
//
// All clients get the vector of the moment when the scan began. To each of them it is therefore an ordinary scan that
// was slow to arrive, and the log brings what was written since. For the same reason a client can leave at any piece,
// and get the rest from the store.
//
// Only the scans of its clients refer to it, so its memory is free when the last one has ended.
type shared struct {
	walk
	vector map[*origin]uint64 // not by index, because a new origin can get the index of a forgotten one
	keys   uint64             // Replica.keysVersion
	began  time.Duration
	pieces []*keptPiece
	first  int // number of pieces[0]; the earlier ones were dropped
	bytes  int // at most Config.LogBytes, plus one piece
}

// keptPiece is a piece with its frames, which have the scan id 0.
type keptPiece struct {
	piece
	frames []byte
}

// write copies the frames, with the id that one client has given its scan.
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

// share returns the shared scan from which a new scan is served, or nil. A client without company gets none: nothing is
// kept for it.
func (r *Replica) share(p *peer, s *serving) *shared {
	if !p.client || s.from != (Key{}) || s.to != lastKey || !r.starts(p) {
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
	if i := slices.IndexFunc(running, r.joinable); i >= 0 {
		return running[i]
	}
	if !company || len(running) >= r.cfg.Scans {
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

// starts reports whether a client holds nothing but what the log may just have brought. Any other client needs only a
// part of the store. One with a filter has no room for more.
func (r *Replica) starts(p *peer) bool {
	return !slices.ContainsFunc(r.reg.list, func(o *origin) bool {
		return o != nil && o.floor > 0 && at(p.applied, o.Index) > 0
	})
}

// joinable reports whether a shared scan and the log together have everything for a new client.
func (r *Replica) joinable(sh *shared) bool {
	return sh.first == 0 && r.now.Mono < sh.began+sharedOpen && sh.keys == r.keysVersion &&
		!slices.ContainsFunc(r.reg.list, func(o *origin) bool { return o != nil && o.floor > sh.vector[o] })
}

// sharedPiece returns the next piece for a client of a shared scan. If there is none, the client leaves that scan.
func (r *Replica) sharedPiece(s *serving) *keptPiece {
	sh := s.shared
	if sh == nil {
		return nil
	}
	if s.piece == sh.first+len(sh.pieces) && r.makeRoom(sh) {
		c, entries := r.readPiece(&sh.walk)
		w := writer{b: make([]byte, 0, len(entries))}
		w.piece(c.frame, 0, entries)
		sh.pieces = append(sh.pieces, &keptPiece{c, slices.Clone(w.b)}) // the clone has no spare room
		sh.position = c.next
		sh.bytes += len(w.b)
	}
	forgotten := func(o *origin) bool { return r.reg.get(o.Index) != o }
	i := s.piece - sh.first
	if i < 0 || i >= len(sh.pieces) || sh.keys != r.keysVersion || slices.ContainsFunc(sh.pieces[i].origins, forgotten) {
		s.shared = nil
		return nil
	}
	s.piece++
	return sh.pieces[i]
}

// makeRoom reports whether a shared scan can keep another piece. A full one stays with most of its clients. It drops
// its oldest pieces, unless most clients are still in the older half. So a client that is far behind the others or far
// ahead of them goes on alone.
func (r *Replica) makeRoom(sh *shared) bool {
	for sh.bytes >= r.cfg.LogBytes {
		lead, needed := 0, false
		for _, p := range r.order {
			s := p.scan
			if s == nil || s.shared != sh || s.piece < sh.first {
				continue
			}
			needed = needed || s.piece == sh.first
			if lead++; 2*(s.piece-sh.first) < len(sh.pieces) {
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
