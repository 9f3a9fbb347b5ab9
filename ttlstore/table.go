package ttlstore

import (
	"math/bits"
	"runtime"
	"slices"
	"sync/atomic"
	"unsafe"
)

// Fields of a slot; see the package comment.
const (
	tagMask    = 1<<64 - 1<<25
	overflow   = 1 << 24
	numberMask = 1<<24 - 1
	maxNumber  = numberMask // slots contain the number + 1
	perBucket  = 8
)

// Fields of an item's second word.
const (
	restShift     = 39
	restMask      = 1<<25 - 1
	deadlineShift = 7
	flagUsed      = 1
)

const (
	itemWords  = 5
	chunkItems = 32
	chunkLines = chunkItems * itemWords * 8 / lineBytes
)

type record [itemWords]uint64

type chunk [chunkItems]record

// table is a header of which only seq changes. Its memory is written under the lock of the shard, in whole words. What a lookup needs is in its first cache
// line.
type table struct {
	seq    atomic.Uint64 // odd while an item changes, and for ever when another table has replaced this one
	first  *chunk        // chunks[0], which in a small store is the only one
	slots  []uint64
	chunks []*chunk

	block *block // owns slots
	held  *held  // owns the chunks, and can outlive the table

	_ [48]byte // aligns tables to cache lines
}

// tableHint repeats addresses of a table, so that a lookup can request their memory before it has the header. They are only hints.
type tableHint struct {
	slots atomic.Uint64  // see [table.slotsHint]
	items atomic.Uintptr // the first chunk
}

// use makes t the table of a shard, whose lock is held. A lookup that finds an item by the old one begins again.
func (s *Store) use(n int, t *table) {
	s.hints[n].slots.Store(t.slotsHint())
	s.hints[n].items.Store(uintptr(unsafe.Pointer(t.first)))
	if old := s.tables[n].Swap(t); old != nil {
		old.seq.Add(1)
	}
}

const (
	bucketBits = 23 // more buckets than a shard can have
	maxBuckets = 1<<bucketBits - 1
	fewBuckets = 4 // a table of this size has one chunk
)

// slotsHint returns the address and the number of t's buckets in one word, so that a lookup can request its slots together with t itself.
func (t *table) slotsHint() uint64 {
	return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(t.slots))))/lineBytes<<bucketBits | t.buckets()
}

// held owns the memory for the items of a shard. Successive tables share it until the items are packed.
type held struct{ chunks *[]*chunk }

// newHeld returns an empty held. Its chunks are freed when nothing refers to it any more.
func (m *memory) newHeld() *held {
	h := &held{new([]*chunk)}
	runtime.AddCleanup(h, func(chunks *[]*chunk) {
		for _, c := range *chunks {
			m.give(unsafe.Slice((*uint64)(unsafe.Pointer(c)), chunkLines*lineWords))
		}
	}, h.chunks)
	return h
}

// addChunk adds room for 32 items.
func (s *Store) addChunk(t *table, apart bool) error {
	c, err := s.memory.allocate(chunkLines, apart)
	if err != nil {
		return err
	}
	t.chunks = append(t.chunks, (*chunk)(c)) // beyond the end of the lists that other headers share with this one
	*t.held.chunks = t.chunks
	t.first = t.chunks[0]
	return nil
}

// newTable returns an empty table with at least this number of buckets. It uses its whole block.
func (s *Store) newTable(buckets uint64, apart bool) (*table, error) {
	b, err := s.memory.block(class(buckets), apart)
	if err != nil {
		return nil, err
	}
	return &table{slots: b.words, block: b}, nil
}

func (t *table) buckets() uint64 { return uint64(len(t.slots) / perBucket) }

// capacity returns the number of items for a table. It leaves 15 % of the slots empty, so that a bucket rarely overflows.
func capacity(buckets uint64) uint64 { return max(buckets*perBucket*85/100, 1) }

func (t *table) capacity() int { return int(capacity(t.buckets())) }

// step returns the number of buckets by which a table grows. A small table quadruples and a medium one doubles, so that a growing store is rebuilt only a few
// times. A large table grows by about a quarter. The amount differs between shards, so that shards that fill together do not grow together.
func (t *table) step(n int) uint64 {
	switch {
	case t.buckets() < 32:
		return 3 * t.buckets()
	case t.buckets() < 128:
		return t.buckets()
	}
	return t.buckets() * uint64(12+n%8) / 64
}

func (t *table) bucket(hi uint64) uint64 {
	b, _ := bits.Mul64(spread(hi), t.buckets())
	return b
}

// spread moves the lower bits of a high half to the top, because the top bits have chosen the shard.
func spread(hi uint64) uint64 { return hi * 0xff51afd7ed558ccd }

// item returns the item with a number. A header that is older than a slot may lack the chunk of its number.
func (t *table) item(number uint32) *record {
	c := t.first
	if number >= chunkItems {
		c = t.chunks[number/chunkItems]
	}
	// An index would test c for nil by reading its first byte, which is one more wait for memory.
	return (*record)(unsafe.Add(unsafe.Pointer(c), uintptr(number%chunkItems)*unsafe.Sizeof(record{})))
}

// requestChunks requests the list of chunks while a lookup waits for its slot. Only the slot tells which entry is needed, and a read after it would wait for
// memory once more. Of a long list it requests a few lines, which at least finds their pages.
func (t *table) requestChunks() {
	const most = 40 // lines
	at, size := uintptr(unsafe.Pointer(unsafe.SliceData(t.chunks))), uintptr(len(t.chunks))*unsafe.Sizeof(t.first)
	step := max(lineBytes, size/most)
	for end := at + size; at < end; at += 2 * step {
		prefetch(at, at+step)
	}
}

func (t *table) number(slot int) uint32 {
	return uint32(atomic.LoadUint64(&t.slots[slot])&numberMask) - 1
}

// get searches for a key and reads its item into it. It returns the slot, or -1 if the key is not there. Without the lock of the shard, the item may be half
// old and half new.
func (t *table) get(k Key, it *Item) int {
	b := t.bucket(k.Hi)
	for range t.buckets() {
		slots := (*[perBucket]uint64)(t.slots[b*perBucket:])
		for n := range uint64(perBucket) {
			i := (k.Lo + n) % perBucket
			w := atomic.LoadUint64(&slots[i])
			if (w^k.Lo)&tagMask != 0 || w&numberMask == 0 {
				continue
			}
			number := uint32(w&numberMask) - 1
			if int(number/chunkItems) >= len(t.chunks) {
				continue // stored after this header was replaced, so its write had not ended before the lookup
			}
			r := t.item(number)
			if w := atomic.LoadUint64(&r[1]); atomic.LoadUint64(&r[0]) == k.Hi && w>>restShift == k.Lo&restMask {
				it.Key, it.Deadline = k, uint32(w>>deadlineShift)
				it.Data[0], it.Data[1], it.Data[2] = atomic.LoadUint64(&r[2]), atomic.LoadUint64(&r[3]), atomic.LoadUint64(&r[4])
				return int(b*perBucket + i)
			}
		}
		if atomic.LoadUint64(&slots[0])&overflow == 0 {
			break
		}
		if b++; b == t.buckets() {
			b = 0
		}
	}
	return -1
}

// link puts a number into a free slot of its key's bucket or of a later one. It begins with the slot that the key's last bits name. Most lookups then need one
// slot, and the processor guesses right.
func (t *table) link(k Key, number uint32) {
	for b := t.bucket(k.Hi); ; {
		slots := (*[perBucket]uint64)(t.slots[b*perBucket:])
		for n := range uint64(perBucket) {
			i := (k.Lo + n) % perBucket
			if w := atomic.LoadUint64(&slots[i]); w&numberMask == 0 {
				atomic.StoreUint64(&slots[i], k.Lo&tagMask|w&overflow|uint64(number+1))
				return
			}
		}
		atomic.OrUint64(&slots[0], overflow)
		if b++; b == t.buckets() {
			b = 0
		}
	}
}

// unlink empties the slot of a number.
func (t *table) unlink(k Key, number uint32) {
	for b := t.bucket(k.Hi); ; {
		slots := (*[perBucket]uint64)(t.slots[b*perBucket:])
		for i := range slots {
			if w := atomic.LoadUint64(&slots[i]); w&numberMask == uint64(number+1) {
				atomic.StoreUint64(&slots[i], w&overflow)
				return
			}
		}
		if b++; b == t.buckets() {
			b = 0
		}
	}
}

// tag returns the part of the key's low half that is in the slot of a number.
func (t *table) tag(k Key, number uint32) uint64 {
	for b := t.bucket(k.Hi); ; {
		slots := (*[perBucket]uint64)(t.slots[b*perBucket:])
		for i := range slots {
			if w := atomic.LoadUint64(&slots[i]); w&numberMask == uint64(number+1) {
				return w & tagMask
			}
		}
		if b++; b == t.buckets() {
			b = 0
		}
	}
}

// key returns the key for a slot that is not empty.
func (t *table) key(w uint64) Key {
	k := t.item(uint32(w&numberMask) - 1).get().Key
	k.Lo |= w & tagMask
	return k
}

// get reads an item. Its key lacks the part of the low half that is in the slot.
func (r *record) get() Item {
	w := atomic.LoadUint64(&r[1])
	return Item{
		Key:      Key{atomic.LoadUint64(&r[0]), w >> restShift},
		Deadline: uint32(w >> deadlineShift),
		Data:     [3]uint64{atomic.LoadUint64(&r[2]), atomic.LoadUint64(&r[3]), atomic.LoadUint64(&r[4])},
	}
}

func (r *record) set(it Item) {
	atomic.StoreUint64(&r[0], it.Hi)
	atomic.StoreUint64(&r[1], it.Lo&restMask<<restShift|uint64(it.Deadline)<<deadlineShift|flagUsed)
	for i, d := range it.Data {
		atomic.StoreUint64(&r[2+i], d)
	}
}

func (r *record) used() bool { return atomic.LoadUint64(&r[1])&flagUsed != 0 }

// release frees an item. next is the number + 1 of the next free item.
func (r *record) release(next uint32) {
	atomic.StoreUint64(&r[0], uint64(next))
	atomic.StoreUint64(&r[1], 0)
}

// request requests the memory of the item in a slot, if there is one.
func (t *table) request(slot int) {
	if slot >= len(t.slots) {
		return
	}
	if w := atomic.LoadUint64(&t.slots[slot]); w&numberMask != 0 {
		at := uintptr(unsafe.Pointer(t.item(uint32(w&numberMask) - 1)))
		prefetch(at, at)
	}
}

// each calls fn for the items of a shard in any order, under its lock.
func (s *Store) each(n int, fn func(*Item)) {
	sh := &s.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t := s.tables[n].Load()
	var it Item // one for all items, because it escapes to the heap
	for i := range t.slots {
		w := atomic.LoadUint64(&t.slots[i])
		if w&numberMask == 0 {
			continue
		}
		it = t.item(uint32(w&numberMask) - 1).get()
		it.Lo |= w & tagMask
		fn(&it)
	}
}

// choose is collect in the order of memory. That is faster if keep rejects most items.
func (s *Store) choose(n int, from Key, list []Item, keep func(*Item) bool) ([]Item, int) {
	sh := &s.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	t := s.tables[n].Load()
	looked := 0
	var it Item // one for all items, because it escapes to the heap
	for number := range sh.next {
		r := t.item(number)
		if !r.used() {
			continue
		}
		looked++
		it = r.get()
		if it.Hi < from.Hi || !keep(&it) {
			continue
		}
		it.Lo |= t.tag(it.Key, number)
		if it.Compare(from) >= 0 {
			list = append(list, it)
		}
	}
	return list, looked
}

// collect appends the items of a shard from a key on, in key order. If keep is not nil, only items that it accepts are appended. keep sees only a part of the
// key's low half. collect returns the number of items that it has looked at.
func (s *Store) collect(n int, from Key, list []Item, keep func(*Item) bool) ([]Item, int) {
	looked := 0
	if keep == nil {
		s.each(n, func(it *Item) {
			looked++
			if it.Compare(from) >= 0 {
				list = append(list, *it)
			}
		})
	} else {
		list, looked = s.choose(n, from, list, keep)
	}
	slices.SortFunc(list, func(a, b Item) int { return a.Compare(b.Key) })
	return list, looked
}
