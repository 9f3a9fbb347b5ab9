package replication

import (
	"slices"
	"time"
)

const (
	// sharedJoinWindow is how long after its start a shared scan accepts new clients.
	sharedJoinWindow = 30 * time.Second
	// sharedStallTimeout is how long a stalled client can keep a shared scan in memory.
	sharedStallTimeout = 30 * time.Second
)

// sharedScan is a scan of the whole store for clients that start together. It caches its encoded batches, so the store
// is read once. Each client reads at its own pace, and a batch is built when the first client needs it.
//
// Every client is told the version vector from when the shared scan began, even if it joins later, and gets newer
// writes from the log. The store always holds at least what that vector covers, so a client can leave the shared scan
// at any batch and get the rest from the store.
//
// Only its clients' scans refer to it, so it is garbage collected when the last one ends.
type sharedScan struct {
	scanIterator
	vector      map[*origin]uint64 // version vector at the start; not by index, because indices are reused
	keysVersion uint64             // Replica.keysVersion at the start
	startedAt   time.Duration
	batches     []*cachedBatch
	firstBatch  int // number of batches[0]; the earlier ones were dropped
	bytes       int // size of the cached frames; at most Config.LogBytes plus one batch
}

// cachedBatch is a cached batch of a shared scan. Its frames are encoded with scan id 0.
type cachedBatch struct {
	scanBatch
	frames []byte
}

// write copies the cached frames to w, with the scan id replaced by the client's.
func (c *cachedBatch) write(w *writer, id uint64) {
	w.b = slices.Grow(w.b, len(c.frames)+len(c.frames)/8) // one eighth extra, so that the buffer fits later batches too
	in := reader{b: c.frames}
	for t, f, ok := in.next(); ok; t, f, ok = in.next() {
		f.uint()
		w.beginFrame(t)
		w.uint(id)
		w.records(f.b)
		w.endFrame()
	}
}

// sharedScanFor returns the shared scan that should serve s, starting one if needed, or nil. No shared scan is started
// unless another client is being served, so a single client costs no cache.
func (r *Replica) sharedScanFor(p *peer, s *servedScan) *sharedScan {
	if !p.client || s.to != lastKey || !r.isNewClient(p) {
		return nil
	}

	var running []*sharedScan
	otherClients := false
	for _, q := range r.scanningPeers {
		if !q.client {
			continue
		}
		otherClients = true
		if sh := q.servedScan.shared; sh != nil && !slices.Contains(running, sh) {
			running = append(running, sh)
		}
	}

	// Join a running shared scan if possible.
	resumes := s.from != Key{}
	for _, sh := range running {
		// A client that resumes an interrupted scan joins at the batch that contains its next key.
		first := slices.IndexFunc(sh.batches, func(c *cachedBatch) bool {
			return c.frame == frameScanned && (c.next.ended || s.from.less(c.next.from))
		})
		switch {
		case !r.joinable(sh):
		case !resumes:
			return sh
		case first >= 0:
			s.nextBatch = first
			return sh
		}
	}

	if resumes || !otherClients || len(running) >= r.cfg.Scans {
		return nil
	}
	sh := &sharedScan{
		scanIterator: scanIterator{scanCursor: scanCursor{isEarly: r.store.Early(r.now)}, to: lastKey},
		vector:       make(map[*origin]uint64),
		keysVersion:  r.keysVersion,
		startedAt:    r.now.Mono,
	}
	for _, o := range r.origins.byIndex {
		if o != nil {
			sh.vector[o] = o.applied
		}
	}
	return sh
}

// isNewClient reports whether a client needs a scan of the whole store: its version vector is 0 for every origin that
// the log cannot deliver from the start. Other clients need only part of the store, and one that started from a Bloom
// filter has no room for all of it.
func (r *Replica) isNewClient(p *peer) bool {
	return !slices.ContainsFunc(r.origins.byIndex, func(o *origin) bool {
		return o != nil && o.logFloor > 0 && entryAt(p.applied, o.Index) > 0
	})
}

// joinable reports whether a new client can still join sh. The scan must be recent, use the current fingerprint keys,
// and still have its first batch. The replication log must have all records written since the scan began.
func (r *Replica) joinable(sh *sharedScan) bool {
	return sh.firstBatch == 0 && r.now.Mono < sh.startedAt+sharedJoinWindow && sh.keysVersion == r.keysVersion &&
		!slices.ContainsFunc(r.origins.byIndex, func(o *origin) bool { return o != nil && o.logFloor > sh.vector[o] })
}

// nextSharedBatch returns the next batch for a client of a shared scan. If that batch is unavailable, it detaches the
// client and returns nil.
func (r *Replica) nextSharedBatch(s *servedScan) *cachedBatch {
	sh := s.shared
	if sh == nil {
		return nil
	}

	// The first client to need a batch reads it from the store.
	if s.nextBatch == sh.firstBatch+len(sh.batches) && r.evictSharedBatches(sh) {
		c, entries := r.readBatch(&sh.scanIterator)
		w := writer{b: make([]byte, 0, len(entries))}
		w.scanBatch(c.frame, 0, entries)
		sh.batches = append(sh.batches, &cachedBatch{c, slices.Clone(w.b)}) // cloned to drop the spare capacity
		sh.scanCursor = c.next
		sh.bytes += len(w.b)
	}

	// A cached batch is unusable after a change of the fingerprint keys, or if it refers to a forgotten origin, whose
	// index may have been reused.
	forgotten := func(o *origin) bool { return r.origins.get(o.Index) != o }
	i := s.nextBatch - sh.firstBatch
	if i < 0 || i >= len(sh.batches) || sh.keysVersion != r.keysVersion ||
		slices.ContainsFunc(sh.batches[i].origins, forgotten) {
		s.shared = nil
		return nil
	}
	s.nextBatch++
	return sh.batches[i]
}

// evictSharedBatches evicts the oldest batches from the cache of sh until a new batch fits. It gives up and returns
// false if a client still needs the oldest batch and most clients are in the older half of the cache. So the cache
// moves at the pace of the majority, and a client far behind or far ahead falls back to reading the store.
func (r *Replica) evictSharedBatches(sh *sharedScan) bool {
	for sh.bytes >= r.cfg.LogBytes {
		// lead is the number of clients in the newer half of the cache, minus the number in the older half.
		lead := 0
		needed := false
		for _, p := range r.scanningPeers {
			s := p.servedScan
			if s.shared != sh || s.nextBatch < sh.firstBatch {
				continue
			}
			needed = needed || s.nextBatch == sh.firstBatch
			lead++
			if 2*(s.nextBatch-sh.firstBatch) < len(sh.batches) {
				lead -= 2
			}
		}

		if needed && lead < 0 {
			return false
		}
		sh.bytes -= len(sh.batches[0].frames)
		sh.batches = slices.Delete(sh.batches, 0, 1)
		sh.firstBatch++
	}
	return true
}
