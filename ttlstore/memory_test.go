package ttlstore

import (
	"runtime"
	"testing"
	"time"
)

// A store with Config.Heap is garbage collected without Close, so its owner can replace it while others still read it.
func TestHeapStoreIsCollected(t *testing.T) {
	gone := make(chan struct{})
	func() {
		s, err := New(Config{Heap: true, Shards: 1})
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(1000) {
			mustPut(t, s, Key{i << 40, i}, putArgs{deadline: 2, now: 1})
		}
		runtime.AddCleanup(s, func(int) { close(gone) }, 0)
	}()

	for range 100 {
		runtime.GC()
		select {
		case <-gone:
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
	t.Fatal("the store is still in memory after 100 garbage collections, want it collected")
}

// When items expire over several sweeps, the sweeps alone return two thirds of the memory. The test never calls
// runtime.GC, because an idle process would not collect garbage either.
func TestMemoryFallsAfterGradualExpiry(t *testing.T) {
	const items, sweeps = 200_000, 4
	s := newStore(t, Config{})
	for i := range items { // the deadlines are 100 to 103, each for a quarter of the items
		mustPut(t, s, key(i), putArgs{deadline: uint32(100 + i*sweeps/items), now: 1})
	}
	full := s.Stats().Bytes

	for now := range uint32(1000) {
		s.Sweep(101 + now)
		if s.Stats().Bytes < full/3 {
			return
		}
		time.Sleep(5 * time.Millisecond) // for the collection that the sweep has started, and its cleanups
	}
	t.Errorf("Bytes after 1000 sweeps = %d, want less than a third of %d", s.Stats().Bytes, full)
}
