package ttlstore

import (
	"math/bits"
	"slices"
	"sync/atomic"
	"unsafe"
)

// windowItems is about the largest number of items that Select sorts at once. Callers stop after a few thousand and
// call again, so sorting all the rest of a shard each time would take time quadratic in its size.
const windowItems = 4096

// window holds the items of a range of Key.Hi within one shard. Its slices are reused for the next range.
type window struct {
	first, last uint64 // the range, inclusive
	items       []Item // in key order
	shardItems  int    // the number of items in the whole shard

	found  []foundItem
	starts []uint32 // for the counting sort
}

type foundItem struct {
	hi     uint64
	number uint32
}

// collect fills w with the items that keep accepts, from from.Hi up to end, which is in the same shard. If they are too
// many, the window ends earlier.
func (s *Store) collect(w *window, from Key, end uint64, keep func(*Item) bool) {
	n := s.shardOf(from)
	sh := &s.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()

	t := s.tables[n].Load()
	w.first, w.last, w.shardItems = from.Hi, end, sh.itemCount
	w.find(t, sh.nextItemNumber, keep)
	w.sort(t)
}

// find fills w.found from the first count items of t. It reads them in memory order, which is faster than through the
// hash table.
func (w *window) find(t *table, count uint32, keep func(*Item) bool) {
	w.found = w.found[:0]
	var it Item // declared outside the loop, because it escapes to the heap
	for number := range count {
		r := t.item(number)
		hi := atomic.LoadUint64(&r[0])
		if hi-w.first > w.last-w.first || !r.used() {
			continue
		}
		it = r.get()
		if !keep(&it) {
			continue
		}

		w.found = append(w.found, foundItem{hi, number})
		bucket := uintptr(unsafe.Pointer(&t.slots[t.bucket(hi)*bucketSlots])) // has the rest of the key
		prefetch(bucket, bucket)
		if len(w.found) > windowItems && w.first < w.last {
			w.last = w.first + (w.last-w.first)/2
			w.found = slices.DeleteFunc(w.found, func(f foundItem) bool { return f.hi > w.last })
		}
	}
}

// sort fills w.items from w.found. Keys are hashes, so a counting sort by their leading bits leaves only groups of
// about one item, which it then sorts by comparison.
func (w *window) sort(t *table) {
	shift := max(bits.Len64(w.last-w.first)-bits.Len(uint(len(w.found)))-1, 0)
	groups := int((w.last-w.first)>>shift) + 1
	w.starts = append(w.starts[:0], make([]uint32, groups+1)...)
	for _, f := range w.found {
		w.starts[(f.hi-w.first)>>shift]++
	}
	for g := range groups {
		w.starts[g+1] += w.starts[g]
	}

	// Each group is filled from its end, which moves its entry in starts to its beginning.
	w.items = slices.Grow(w.items[:0], len(w.found))[:len(w.found)]
	for _, f := range w.found {
		at := &w.starts[(f.hi-w.first)>>shift]
		*at--
		it := &w.items[*at]
		*it = t.item(f.number).get()
		it.Lo |= t.tag(it.Key, f.number)
	}

	for g := range groups {
		if group := w.items[w.starts[g]:w.starts[g+1]]; len(group) > 1 {
			slices.SortFunc(group, func(a, b Item) int { return a.Compare(b.Key) })
		}
	}
}
