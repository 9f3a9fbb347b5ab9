package ttlstore

import (
	"math/rand/v2"
	"runtime"
	"testing"
)

// A store takes Capacity items again after any share of them has expired, although compaction leaves its free memory in
// small pieces.
func TestStoreRefillsToCapacityAfterExpiry(t *testing.T) {
	s, err := New(Config{MaxBytes: minBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	random := rand.New(rand.NewPCG(1, 2))
	// Each round fills the store to its capacity, and then lets all but percentKept of the new items expire.
	for round, percentKept := range []int{50, 20, 24, 5, 0, 22, 0} {
		now := uint32(round + 1)
		for items, _ := s.Size(); items < s.Capacity(); items++ {
			it := Item{Deadline: now}
			if random.IntN(100) < percentKept {
				it.Deadline++
			}
			key := Key{random.Uint64(), random.Uint64()}
			if err := s.Update(key, now, false, func(Item, bool) (Item, bool) { return it, true }); err != nil {
				t.Fatalf("round %d: Update at %d of %d items = %v, want nil", round, items, s.Capacity(), err)
			}
		}

		s.Sweep(now + 1)
		// Replaced tables are freed by cleanups that run after a garbage collection. Collect twice to give them time.
		runtime.GC()
		runtime.GC()
	}
}
