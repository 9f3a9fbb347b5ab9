package ttlstore

import (
	"sync"
	"testing"
)

// Neighbouring shards write to the line between them at the same time, each under its own lock. A wrong owner rarely loses a key, but the race detector
// reports it.
func TestSharedLineLosesNoKey(t *testing.T) {
	const border, each = 1 << 63, 16
	s := newStore(t, Config{Shards: 2})
	f, err := s.newFilter(0, false)
	if err != nil {
		t.Fatal(err)
	}
	f.lines-- // an odd number, so that the border lies within a line
	sides := [2]uint64{border - each, border}
	if f.line(sides[0]) != f.line(sides[1]) {
		t.Fatal("the shards share no line")
	}
	for range 200 {
		clear(f.block.words)
		var writers sync.WaitGroup
		for _, first := range sides {
			writers.Go(func() {
				for i := range uint64(each) {
					f.fill(first + i)
				}
			})
		}
		writers.Wait()
		for i := range uint64(2 * each) {
			if !f.MayHave(sides[0] + i) {
				t.Fatalf("key %d is lost", i)
			}
		}
	}
}

// Several writers fill the filters that replace each other. Each key is found from its write on.
func TestWritersRenewFilter(t *testing.T) {
	const writers, each = 4, 5_000
	for _, shards := range []int{1, 16, 1024} {
		s := newStore(t, Config{Shards: shards})
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					if err := put(s, key(w*each+i), 10, 1, false, 0); err != nil || !s.Has(key(w*each+i), 1) || !s.Has(key(w*each+i/2), 1) {
						t.Errorf("%d shards: writer %d misses key %d or %d: %v", shards, w, i, i/2, err)
						return
					}
					if hi := key(w*each + i/2).Hi; !s.HasHi(hi) || s.HasHi(hi+1) {
						t.Errorf("%d shards: writer %d: HasHi is wrong about key %d or its neighbour", shards, w, i/2)
						return
					}
				}
			})
		}
		wg.Wait()
		s.check(t)
		if s.renewals.Load() == 0 {
			t.Errorf("%d shards: %d renewals", shards, s.renewals.Load())
		}
	}
}
