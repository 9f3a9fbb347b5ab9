package ttlstore

import (
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"unsafe"

	"github.com/revokd/revokd/bloom"
)

// Filter is a blocked Bloom filter over the keys of all shards. It uses the high half of a key only. Its lines follow the order of the keys, so the keys of a
// shard share lines.
//
// Bits are never removed. Expired keys disappear when a new filter replaces this one: see [Store.growFilter].
type Filter struct {
	base  unsafe.Pointer // address of the lines, which belong to block
	lines uint64
	room  int64 // the number of keys that it is made for
	block *block

	within uint64 // the bits of a high half that do not choose the shard

	// These fields are for a filter that is being filled.
	news   atomic.Int64 // keys added by writers since it was begun
	taken  atomic.Int64 // shards whose copy has begun
	copied atomic.Int64 // shards whose copy is complete
	stale  int64        // the value of Store.stale at the beginning
}

func (f *Filter) line(hi uint64) *[bloom.SegmentLine]uint64 {
	return (*[bloom.SegmentLine]uint64)(unsafe.Add(f.base, bloom.SegmentIndex(hi, f.lines)*8))
}

// add adds a key while lookups may be reading f.
func (f *Filter) add(hi uint64) {
	bloom.SegmentAdd(f.line(hi), hi)
	runtime.KeepAlive(f) // another filter may have replaced f, and its memory must not be used again before the key is in it
}

// fill adds a key to a filter that no lookup reads yet, under the lock of the key's shard. The lock does not cover the
// first and the last line of the shard, because its neighbours may share them. Only these need atomic instructions.
func (f *Filter) fill(hi uint64) {
	if line := f.line(hi); line != f.line(hi&^f.within) && line != f.line(hi|f.within) {
		bloom.SegmentFill(line, hi)
	} else {
		bloom.SegmentAdd(line, hi)
	}
	runtime.KeepAlive(f)
}

// minFilter is the number of lines in the smallest filter.
const minFilter = 16

// newFilter returns an empty filter for this number of keys.
func (s *Store) newFilter(keys int64, apart bool) (*Filter, error) {
	lines := class(max(minFilter, (uint64(max(keys, 0))*bloom.SegmentBits+lineBytes*8-1)/(lineBytes*8)))
	b, err := s.memory.block(lines, apart)
	if err != nil {
		return nil, err
	}
	room := int64(lines * lineBytes * 8 / bloom.SegmentBits)
	return &Filter{base: unsafe.Pointer(unsafe.SliceData(b.words)), lines: lines, room: room, block: b, within: 1<<s.shift - 1}, nil
}

// Filter returns the current filter. It has all keys that were added before the call, and may have later ones.
func (s *Store) Filter() *Filter { return s.filter.Load() }

// MayHave returns false if no item has a key with this high half. True means maybe.
func (f *Filter) MayHave(hi uint64) bool {
	may := bloom.SegmentHas(f.line(hi), hi)
	runtime.KeepAlive(f)
	return may
}

// nearLines is the size of a filter that a processor keeps in its own caches. Requests for it would cost more than they save.
const nearLines = 128 << 10 / lineBytes

// Request requests the memory that MayHave will read, and does not wait for it.
func (f *Filter) Request(hi uint64) {
	if f.lines > nearLines {
		f.request(hi)
	}
}

func (f *Filter) request(hi uint64) {
	at := uintptr(unsafe.Pointer(f.line(hi)))
	prefetch(at, at)
}

// note adds a key to the filter. The lock of the key's shard is held.
//
// The order of the two loads matters. If there is no filter that is being filled, the last such filter is in use already, and the second load returns it.
func (s *Store) note(hi uint64) {
	if f := s.filling.Load(); f != nil {
		f.add(hi)
	}
	s.filter.Load().add(hi)
}

// growFilter is called after each new key, without a lock. When the filter is full, it begins a larger one. Each new key then copies a part of the old ones,
// so that no writer has to wait for all of them.
func (s *Store) growFilter() {
	if f := s.filling.Load(); f != nil {
		// The copy is complete when a sixteenth of the room is used by new keys.
		for due := f.news.Add(1) * 16 * int64(len(s.shards)) / f.room; f.taken.Load() <= due && s.copyShard(f); {
		}
		return
	}
	if s.items.Load()+s.stale.Load() > s.enough.Load() {
		s.beginFilter(s.roomToGrow())
	}
}

// roomToGrow returns the number of keys for the next filter. A small filter doubles, and a large one grows by a quarter.
func (s *Store) roomToGrow() int64 {
	items := s.items.Load()
	if items < smallFilter {
		return 2 * items
	}
	return items * 5 / 4
}

const smallFilter = 500_000

// beginFilter begins a filter for this number of keys. It returns false if there is one already, or not enough memory.
func (s *Store) beginFilter(room int64) bool {
	if !s.renewing.TryLock() {
		return false
	}
	defer s.renewing.Unlock()
	if s.filling.Load() != nil {
		return false
	}
	old := s.filter.Load()
	f, err := s.newFilter(room, room < old.room/2)
	if err != nil {
		s.enough.Add(old.room / 16) // the old filter stays correct, but excludes less
		return false
	}
	f.stale = s.stale.Load()
	s.filling.Store(f)
	return true
}

// copyShard copies the keys of the next shard into the filter that is being filled. The last shard puts the filter into use. copyShard returns false if no
// shard is left.
func (s *Store) copyShard(f *Filter) bool {
	n := f.taken.Add(1) - 1
	if n >= int64(len(s.shards)) {
		return false
	}
	sh := &s.shards[n]
	sh.mu.Lock()
	t := s.tables[n].Load()
	for number := range sh.next {
		if number+chunkItems < sh.next {
			at := uintptr(unsafe.Pointer(t.item(number + chunkItems)))
			prefetch(at, at)
		}
		if r := t.item(number); r.used() {
			f.fill(atomic.LoadUint64(&r[0]))
		}
	}
	sh.mu.Unlock()
	if f.copied.Add(1) == int64(len(s.shards)) {
		old := s.filter.Swap(f)
		s.filling.Store(nil) // in this order: see note
		s.enough.Store(f.room)
		s.stale.Add(-f.stale)
		s.renewals.Add(1)
		s.memory.retire(len(old.block.words))
	}
	return true
}

// sweepFilter replaces the filter if many of its keys are gone. It also completes a filter that is being filled, because the next new key may be far away.
func (s *Store) sweepFilter() (renewed bool) {
	stale, room := s.stale.Load(), s.filter.Load().room
	if stale > room/5 || stale > 0 && room > 4*max(s.items.Load(), smallFilter) {
		s.beginFilter(s.roomToGrow())
	}
	return s.fillFilter()
}

func (s *Store) fillFilter() (done bool) {
	for f := s.filling.Load(); f != nil && s.copyShard(f); {
		done = true
	}
	return done
}

// filterSample is the number of keys that FilterWrong looks up. It measures a share of 1 % to within a tenth.
const filterSample = 1 << 14

// FilterWrong returns the share of absent keys that the filter cannot exclude. It looks up random keys, which takes about a millisecond.
func (s *Store) FilterWrong() float64 {
	f, wrong := s.Filter(), 0
	for range filterSample {
		if f.MayHave(rand.Uint64()) { // a random key is practically never held
			wrong++
		}
	}
	return float64(wrong) / filterSample
}
