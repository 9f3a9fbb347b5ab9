package ttlstore

// SweepStats counts the work of one sweep.
type SweepStats struct {
	Scanned int // items looked at
	Expired int // items freed
	Rebuilt int // rebuilt tables and filters
}

// Sweep frees the items that expired before now, one shard after another.
func (s *Store) Sweep(now uint32) SweepStats {
	var total SweepStats
	for n := range s.shards {
		st := s.sweepShard(n, now)
		total.Scanned += st.Scanned
		total.Expired += st.Expired
		total.Rebuilt += st.Rebuilt
	}

	if s.sweepFilter() {
		total.Rebuilt++
	}

	s.memory.maybeStartGC(sweepGCThreshold)
	s.memory.trim()
	return total
}

// sweepShard sweeps shard n.
func (s *Store) sweepShard(n int, now uint32) SweepStats {
	sh := &s.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.minDeadline >= now {
		return SweepStats{}
	}
	st := s.sweep(n, sh, now)
	t := s.tables[n].Load()

	// Compact a table that is three quarters empty. Rehash one that has freed many items: a bucket stays marked as
	// overflowed when its items are freed, which makes lookups probe further than needed.
	buckets := t.buckets()
	if t.capacity() > 4*sh.itemCount {
		buckets = uint64(sh.itemCount)/6 + 1
	}
	renew := s.rebuild
	switch {
	case buckets < t.buckets()/2:
		renew = s.compact
	case sh.freedSinceRebuild <= t.capacity():
		return st
	}

	if renew(n, sh, buckets) == nil { // if there is no memory, the old table stays in use
		sh.rebuilds++
		st.Rebuilt++
	}
	return st
}

// sweep frees the expired items of shard n. The caller holds sh.mu.
func (s *Store) sweep(n int, sh *shard, now uint32) (st SweepStats) {
	t := s.tables[n].Load()
	minDeadline := ^uint32(0)
	for number := range sh.nextItemNumber {
		r := t.item(number)
		if !r.used() {
			continue
		}
		st.Scanned++
		it := r.get()
		if it.Deadline >= now {
			minDeadline = min(minDeadline, it.Deadline)
			continue
		}

		// Free the item under the seqlock, because a lookup may have found it before it was unlinked.
		t.clearSlot(it.Key, number)
		t.seq.Add(1)
		r.release(sh.freeHead)
		t.seq.Add(1)
		sh.freeHead = number + 1
		sh.itemCount--
		sh.freedSinceRebuild++
		st.Expired++
	}

	s.staleKeys.Add(int64(st.Expired))
	sh.minDeadline = minDeadline
	sh.expired += uint64(st.Expired)
	s.items.Add(-int64(st.Expired))
	return st
}
