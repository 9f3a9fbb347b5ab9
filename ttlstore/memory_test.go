package ttlstore

import (
	"runtime"
	"testing"
	"time"
)

// A store on the Go heap goes when nobody uses it any more, without Close: those who replace one need not know who still reads it.
func TestHeapStoreIsCollected(t *testing.T) {
	gone := make(chan struct{})
	func() {
		s, err := New(Config{Heap: true, Shards: 1})
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(1000) {
			if err := s.Update(Key{i << 40, i}, 1, false, func(Item, bool) (Item, bool) { return Item{Deadline: 2}, true }); err != nil {
				t.Fatal(err)
			}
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
	t.Fatal("the store is still in memory")
}

// Items usually expire over several sweeps, and an idle process collects no garbage of its own accord. The sweeps
// alone must return the memory.
func TestMemoryFallsAfterGradualExpiry(t *testing.T) {
	const items, sweeps = 200_000, 4
	s := newStore(t, Config{})
	for i := range items {
		mustPut(t, s, key(i), uint32(100+i*sweeps/items), 1, 0)
	}
	full := s.Stats().Bytes
	for now := range uint32(1000) {
		s.Sweep(101 + now)
		if s.Stats().Bytes < full/3 {
			return
		}
		time.Sleep(5 * time.Millisecond) // for the collection that the sweep has started, and its cleanups
	}
	t.Errorf("%+v, and %d bytes when it was full", s.Stats(), full)
}
