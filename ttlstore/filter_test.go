package ttlstore

import (
	"math/rand/v2"
	"sync"
	"testing"
	"unsafe"
)

// Two neighbouring shards may fill the filter's cache line at their border concurrently, each under its own lock.
// Non-atomic writes there would rarely lose a key, but the race detector reports them.
func TestFilterLineSharedByTwoShardsLosesNoKey(t *testing.T) {
	const border = 1 << 63 // the lowest Key.Hi of the second shard
	const each = 16        // keys on each side of the border
	s := newStore(t, Config{Shards: 2})
	f, err := s.newFilter(0, false) // the smallest filter
	if err != nil {
		t.Fatal(err)
	}
	f.lines--                                 // an odd number, so that the border lies within a line
	sides := [2]uint64{border - each, border} // the first key of each shard's writer
	if f.line(sides[0]) != f.line(sides[1]) {
		t.Fatal("the keys at the border are in different lines, want the test to use a shared one")
	}

	for range 200 {
		clear(f.block.words)
		var writers sync.WaitGroup
		for _, first := range sides {
			writers.Go(func() {
				for i := range uint64(each) {
					f.addUnpublished(first + i)
				}
			})
		}
		writers.Wait()
		for i := range uint64(2 * each) {
			if !f.MayHave(sides[0] + i) {
				t.Fatalf("MayHave(key %d) = false, want true", i)
			}
		}
	}
}

// While concurrent writers cause the Bloom filter to be rebuilt, every key is found from its write on.
func TestFilterRebuildHidesNoKey(t *testing.T) {
	const writers, each = 4, 5_000
	for _, shards := range []int{1, 16, 1024} {
		s := newStore(t, Config{Shards: shards})
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					latest, earlier := key(w*each+i), key(w*each+i/2)
					if err := put(s, latest, putArgs{deadline: 10, now: 1}); err != nil {
						t.Errorf("%d shards: put() = %v, want nil", shards, err)
						return
					}
					if hasLatest, hasEarlier := s.Has(latest, 1), s.Has(earlier, 1); !hasLatest || !hasEarlier {
						t.Errorf("%d shards: Has(latest) = %t, Has(earlier) = %t; want both true",
							shards, hasLatest, hasEarlier)
						return
					}

					// HasHiFunc, which looks up only the upper half of a key, stays exact too.
					hasHi := func(hi uint64) bool { return s.HasHiFunc(hi, func([3]uint64) bool { return true }) }
					if stored, absent := hasHi(earlier.Hi), hasHi(earlier.Hi+1); !stored || absent {
						t.Errorf("%d shards: hasHi(stored) = %t, hasHi(absent) = %t; want true, false",
							shards, stored, absent)
						return
					}
				}
			})
		}
		wg.Wait()

		s.checkInvariants(t)
		if s.filterRebuilds.Load() == 0 {
			t.Errorf("%d shards: the filter was never rebuilt, want at least one rebuild", shards)
		}
	}
}

// MayHaveEach agrees with MayHave, in a filter so full that many keys lack only one bit.
func TestMayHaveEachAgreesWithMayHave(t *testing.T) {
	// The size of 37 lines is arbitrary. With 150 keys per line, about half of all absent keys get "maybe".
	words := make([]uint64, 37*lineWords)
	f, r := &Filter{base: unsafe.Pointer(&words[0]), lines: 37}, rand.New(rand.NewPCG(1, 2))
	for range 150 * f.lines {
		f.add(r.Uint64())
	}

	// Ask about 0 to 4 random keys at once. Bit i of the result is the answer for key i.
	seen := map[uint8]bool{}
	for round := range 50_000 {
		keys, n := [4]uint64{r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64()}, round%5
		var want uint8
		for i, hi := range keys[:n] {
			if f.MayHave(hi) {
				want |= 1 << i
			}
		}
		if got := f.MayHaveEach(&keys, n); got != want {
			t.Fatalf("MayHaveEach(%x) = %04b, want %04b", keys[:n], got, want)
		}
		seen[want] = true
	}
	if len(seen) != 16 { // every combination of four answers
		t.Errorf("MayHaveEach gave %d different results, want all 16", len(seen))
	}
}

// storeWithSameHi returns a store of one shard with n items whose keys all have this Hi.
func storeWithSameHi(t *testing.T, hi, n uint64) *Store {
	t.Helper()
	s := newStore(t, Config{Shards: 1})
	for lo := range n {
		mustPut(t, s, Key{hi, lo}, putArgs{deadline: 10, now: 1})
	}
	return s
}

// HasHiFunc passes every item with the given Key.Hi to match, even if these items fill several buckets.
func TestHasHiFuncTriesEveryItemWithTheHi(t *testing.T) {
	const hi, items = 7, 3 * bucketSlots
	s := storeWithSameHi(t, hi, items)

	calls := 0
	if got := s.HasHiFunc(hi, func([3]uint64) bool { calls++; return false }); got || calls != items {
		t.Errorf("HasHiFunc() = %t after %d calls of match, want false after %d", got, calls, items)
	}
}

// HasHiFunc may give a false positive, but must never miss an item. Data that is read during a write may be
// inconsistent, so it then returns true whatever match would say.
func TestHasHiFuncIsTrueDuringAWrite(t *testing.T) {
	const hi = 7
	s := storeWithSameHi(t, hi, 3*bucketSlots)
	seq := &s.tables[0].Load().seq // a write increments it when it begins and when it ends

	seq.Add(1) // begin a write
	if !s.HasHiFunc(hi, func([3]uint64) bool { return false }) {
		t.Error("HasHiFunc during a write = false, want true")
	}
	seq.Add(1) // end it

	// Each call of match now simulates a complete write, which HasHiFunc notices at the next item.
	if !s.HasHiFunc(hi, func([3]uint64) bool { seq.Add(2); return false }) {
		t.Error("HasHiFunc with a write between two items = false, want true")
	}
}
