//go:build !race || long

// These tests fill large tables, which takes minutes under the race detector. There they need the tag long.

package ttlstore

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

// At MaxBytes a store refuses new keys. It keeps all its items, which can still be updated.
func TestStoreAtMaxBytesRefusesNewKeys(t *testing.T) {
	for _, heap := range []bool{false, true} {
		s := newStore(t, Config{MaxBytes: minBytes, Heap: heap})
		n := 0
		for ; ; n++ {
			if err := put(s, key(n), putArgs{deadline: 10, now: 1, data: uint64(n)}); err != nil {
				if !errors.Is(err, ErrFull) {
					t.Fatalf("Heap=%t: put() = %v, want nil or ErrFull", heap, err)
				}
				break
			}
		}
		// minBytes is 16 MiB, and an item takes about 55 bytes, so far more than 100 000 should fit.
		if s.Stats().Bytes > minBytes || n < 100_000 {
			t.Fatalf("Heap=%t: full at %d items in %d bytes, want at least 100000 in at most %d",
				heap, n, s.Stats().Bytes, minBytes)
		}

		// All items are still there, and an update of one succeeds.
		s.checkInvariants(t)
		for i := range n {
			if it, ok := s.Lookup(key(i), 1); !ok || it.Data[0] != uint64(i) {
				t.Fatalf("Heap=%t: Lookup(key %d) = %v, %t; want the item with data %d", heap, i, it, ok, i)
			}
		}
		mustPut(t, s, key(0), putArgs{deadline: 20, now: 1, data: 7})
	}
}

// A store whose items expire and are replaced again and again does not keep growing, and leaks no slots.
func TestChurnDoesNotGrowMemory(t *testing.T) {
	s := newStore(t, Config{Shards: 2})
	const size = 5_000
	rounds := sweep.Size(t, 15, 60)

	// A replaced table counts until a garbage collection has found it unreachable and its cleanup has run.
	settled := func() int64 {
		least := s.Stats().Bytes
		for range 20 {
			runtime.GC()
			time.Sleep(time.Millisecond) // for the runtime to run the cleanups
			least = min(least, s.Stats().Bytes)
		}
		return least
	}

	// Each round adds new items and sweeps them all. bytes is the baseline, measured after a third of the rounds.
	var bytes, got int64
	for round := range rounds {
		now := uint32(round * 10_000)
		for i := range size {
			mustPut(t, s, key(round*size+i), putArgs{deadline: now + 9_999, now: now, data: uint64(round)})
		}
		if got := s.Sweep(now + 10_000); got.Expired != size {
			t.Fatalf("round %d: Sweep() = %+v, want %d expired", round, got, size)
		}
		// Collect in every round. Otherwise up to writeGCThreshold of garbage pile up, and a small store keeps the
		// regions that it maps meanwhile.
		got = settled()
		if round == rounds/3 {
			bytes = got
		}
	}

	if got > bytes*3/2 || s.Stats().Items != 0 {
		t.Fatalf("in the end Bytes = %d, Items = %d; want at most 1.5 times %d, and 0", got, s.Stats().Items, bytes)
	}

	// No hash table slot still points to an item.
	for n := range s.tables {
		for _, w := range s.tables[n].Load().slots {
			if w&itemNumberMask != 0 {
				t.Fatalf("shard %d has the slot %x, want only empty slots", n, w)
			}
		}
	}
	s.checkInvariants(t)
}

// When nearly all items have expired, most memory goes back to the system, even if the remaining items were spread over
// all of it.
func TestMemoryIsReturnedWhenFewItemsRemain(t *testing.T) {
	for _, left := range []int{0, 1, 1000} {
		s := newStore(t, Config{})
		const n = 300_000
		// left items, evenly spread, live until time 1000. All others expire after time 100.
		for i := range n {
			deadline := uint32(100)
			if left > 0 && i%(n/left) == 0 {
				deadline = 1000
			}
			mustPut(t, s, key(i), putArgs{deadline: deadline, now: 1, data: uint64(i)})
		}
		full := s.Stats().Bytes

		// Memory returns in three steps: a sweep compacts, a collection frees the old chunks, and a sweep unmaps them.
		s.Sweep(101)
		s.checkInvariants(t)
		bytes := s.Stats().Bytes
		for range 1000 {
			if bytes < full/3 {
				break
			}
			runtime.GC()
			time.Sleep(time.Millisecond) // for the runtime to run the cleanups
			s.Sweep(102)
			bytes = s.Stats().Bytes
		}
		if st := s.Stats(); bytes >= full/3 || st.Items != left {
			t.Errorf("Items = %d, Bytes = %d; want %d and less than a third of %d", st.Items, bytes, left, full)
		}

		// The remaining items have survived the compaction.
		for i := 0; left > 0 && i < n; i += n / left {
			if it, ok := s.Lookup(key(i), 102); !ok || it.Data[0] != uint64(i) {
				t.Fatalf("Lookup(key %d) = %v, %t; want the item with data %d", i, it, ok, i)
			}
		}
	}
}
