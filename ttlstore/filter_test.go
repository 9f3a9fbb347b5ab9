package ttlstore

import (
	"math/rand/v2"
	"sync"
	"testing"
	"unsafe"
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
		if s.filterRebuilds.Load() == 0 {
			t.Errorf("%d shards: %d renewals", shards, s.filterRebuilds.Load())
		}
	}
}

// MayHaveEach agrees with MayHave, in a filter so full that many keys lack only one bit.
func TestMayHaveEach(t *testing.T) {
	words := make([]uint64, 37*lineWords)
	f, r := &Filter{base: unsafe.Pointer(&words[0]), lines: 37}, rand.New(rand.NewPCG(1, 2))
	for range 150 * f.lines {
		f.add(r.Uint64())
	}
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
			t.Fatalf("%x: %04b, want %04b", keys[:n], got, want)
		}
		seen[want] = true
	}
	if len(seen) != 16 {
		t.Errorf("only %d of 16 results occurred", len(seen))
	}
}

// HasHiFunc asks about every item with the high half, and believes none during a write.
func TestHasHiFunc(t *testing.T) {
	s := newStore(t, Config{Shards: 1})
	const hi, items = 7, 3 * bucketSlots
	for lo := range uint64(items) {
		if err := put(s, Key{hi, lo}, 10, 1, false, 0); err != nil {
			t.Fatal(err)
		}
	}
	asked := 0
	none := func([3]uint64) bool { asked++; return false }
	if s.HasHiFunc(hi, none) || asked != items {
		t.Errorf("found an item, or asked about %d of %d", asked, items)
	}
	seq := &s.tables[0].Load().seq
	seq.Add(1)
	during := s.HasHiFunc(hi, none)
	seq.Add(1)
	if between := s.HasHiFunc(hi, func([3]uint64) bool { seq.Add(2); return false }); !during || !between {
		t.Errorf("during a write: %v; with a write between two reads: %v", during, between)
	}
}
