//go:build !race

// These tests have one goroutine, and the race detector makes them take minutes.

package ttlstore

import (
	"math"
	"slices"
	"testing"
)

// Select keeps the order in shards that it reads in several parts, also if the keys are crowded or share their Hi.
func TestSelectSortsLargeShards(t *testing.T) {
	for name, keyOf := range map[string]func(i int) Key{
		"random":      key,
		"pairs":       func(i int) Key { return Key{key(i / 2).Hi, key(i).Lo} },
		"lowest":      func(i int) Key { return Key{uint64(i), key(i).Lo} },
		"highest":     func(i int) Key { return Key{^uint64(i), key(i).Lo} },
		"one crowded": func(i int) Key { return Key{key(max(i, 5000)).Hi, key(i).Lo} },
	} {
		for _, shards := range []int{1, 2} {
			s := newStore(t, Config{Shards: shards})
			var want []Item
			for i := range 15_000 {
				it := Item{Key: keyOf(i), Deadline: 10, Data: [3]uint64{uint64(i)}}
				if err := s.Put(it, 1); err != nil {
					t.Fatal(err)
				}
				if i%10 != 0 {
					want = append(want, it)
				}
			}
			slices.SortFunc(want, func(a, b Item) int { return a.Compare(b.Key) })

			for _, piece := range []int{3001, math.MaxInt} {
				var got []Item
				selectInPieces(s, piece, func(it *Item) bool { return it.Data[0]%10 != 0 }, func(it Item) {
					got = append(got, it)
				})
				if !slices.Equal(got, want) {
					t.Errorf("%s keys, %d shards, pieces of %d: Select gave %d items, want the %d kept ones in order",
						name, shards, piece, len(got), len(want))
				}
			}
		}
	}
}

// A caller that reads a large shard in pieces does not make Select unpack all the rest of it for each piece.
func TestSelectInPiecesUnpacksFewItems(t *testing.T) {
	const items, piece = 100_000, 4096
	s := newStore(t, Config{Shards: 1})
	for i := range items {
		mustPut(t, s, key(i), putArgs{deadline: 10, now: 1})
	}

	unpacked := 0
	selectInPieces(s, piece, func(*Item) bool { unpacked++; return true }, func(Item) {})
	if most := 6 * items; unpacked > most {
		t.Errorf("Select unpacked %d items to copy %d, want at most %d", unpacked, items, most)
	}
}
