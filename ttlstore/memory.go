package ttlstore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"
)

const (
	lineBytes = 64
	lineWords = lineBytes / 8

	minRegionBytes = hugePageBytes // size of the smallest mapping; a large store maps 1/32 of its size at a time
	maxRegionBytes = 64 << 20

	// The memory of replaced tables and filters is freed only by a garbage collection. A write starts one when more
	// than writeGCThreshold are waiting, and a sweep when more than sweepGCThreshold are. Sweeps are rare, so they can
	// afford the lower threshold, which lets an idle store shrink after its items have expired.
	writeGCThreshold = 8 << 20
	sweepGCThreshold = minRegionBytes / 4
)

// memory is an allocator of whole cache lines. It uses mmap, or the Go heap if heap is set.
type memory struct {
	heap         bool
	limit        int64        // Config.MaxBytes
	size         atomic.Int64 // bytes mapped, or allocated on the heap
	retiredBytes atomic.Int64 // bytes of replaced blocks that may still have readers
	gcRunning    atomic.Bool  // a garbage collection that maybeStartGC has started is still running

	mu         sync.Mutex // guards the fields below, which are used only for mapped memory
	closed     bool       // all regions are unmapped, so cleanups that run later must not touch them
	regions    []region
	regionTail []uint64              // unused part of the last region
	free       map[uint64][][]uint64 // free list: pieces by their size in cache lines
	freeBytes  int64                 // total size of the pieces in free
	// minFreeBytes is the lowest value of freeBytes since the last call of coalesce. Unless freeBytes is higher, too
	// little has been freed for another call to help.
	minFreeBytes int64
}

// region is one memory mapping, and the part of it that is aligned to huge pages. Only that part is used.
type region struct{ whole, aligned []byte }

// block is an allocation that a runtime cleanup frees when the block becomes unreachable.
type block struct{ words []uint64 }

func (m *memory) init(limit int64, heap bool) {
	m.limit = limit
	m.heap = heap || raceEnabled || !canMmap
	m.free = make(map[uint64][][]uint64)
}

func (m *memory) bytes() int64 { return m.size.Load() }

// sizeClass rounds a number of cache lines up to a size class, so that freed blocks fit later allocations. There are
// eight classes between one power of two and the next.
func sizeClass(lines uint64) uint64 {
	if lines <= 16 {
		return lines
	}
	step := uint64(1) << (bits.Len64(lines-1) - 4)
	return (lines + step - 1) / step * step
}

// allocateBlock is like allocate, but the memory is freed when the returned block becomes unreachable.
func (m *memory) allocateBlock(lines uint64, isolate bool) (*block, error) {
	p, err := m.allocate(lines, isolate)
	if err != nil {
		return nil, err
	}
	b := &block{words: unsafe.Slice((*uint64)(p), lines*lineWords)}
	runtime.AddCleanup(b, m.release, b.words)
	return b, nil
}

// retire records that a table or filter of this many 8-byte words has been replaced, so that a garbage collection could
// free it.
func (m *memory) retire(words int) { m.retiredBytes.Add(int64(words * 8)) }

// wantsGC reports whether m.retiredBytes, the memory that a garbage collection could free, exceeds both threshold bytes
// and 1/16 of the store. If so, it resets m.retiredBytes. threshold is capped at 1/32 of m.limit, so that garbage
// cannot fill a small store.
func (m *memory) wantsGC(threshold int64) bool {
	r := m.retiredBytes.Load()
	return r > min(threshold, m.limit/32) && r > m.size.Load()/16 &&
		!m.gcRunning.Load() && m.retiredBytes.CompareAndSwap(r, 0)
}

// maybeStartGC starts a garbage collection if wantsGC says so. It does not wait for the collection, because the caller
// may hold locks.
func (m *memory) maybeStartGC(threshold int64) {
	if !m.wantsGC(threshold) || !m.gcRunning.CompareAndSwap(false, true) {
		return
	}
	go func() {
		runtime.GC()
		m.gcRunning.Store(false)
	}()
}

// release frees memory that has become unreachable. Runtime cleanups call it.
func (m *memory) release(words []uint64) {
	if m.heap {
		m.size.Add(-int64(len(words) * 8))
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		dropPages(words)
		m.addFree(words)
	}
}

// allocate returns the given number of zeroed cache lines. If isolate is set, it prefers fresh memory to the free list.
// A shrinking store sets isolate, because one small allocation in an old, mostly free mapping would keep that mapping
// from being unmapped.
func (m *memory) allocate(lines uint64, isolate bool) (unsafe.Pointer, error) {
	n := int64(lines * lineBytes)
	if m.heap {
		if m.size.Add(n) > m.limit {
			m.size.Add(-n)
			return nil, m.fullError()
		}
		return unsafe.Pointer(unsafe.SliceData(make([]uint64, lines*lineWords))), nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	return m.allocateMapped(lines, isolate)
}

// allocateMapped is allocate for mapped memory. The caller holds m.mu.
func (m *memory) allocateMapped(lines uint64, isolate bool) (unsafe.Pointer, error) {
	n := int64(lines * lineBytes)
	isolate = isolate && m.size.Load() > minRegionBytes
	if isolate && uint64(len(m.regionTail)) < lines*lineWords {
		isolate = m.mapRegion(n, m.limit) == nil
	}

	if !isolate {
		if words := m.takeFromFreeList(lines); words != nil {
			clear(words)
			return unsafe.Pointer(unsafe.SliceData(words)), nil
		}
	}

	// Allocate from the end of the last region, and map a new region if too little is left.
	if uint64(len(m.regionTail)) < lines*lineWords {
		err := m.mapRegion(n, m.limit)
		if err != nil && m.freeBytes > m.minFreeBytes { // the free memory may only be fragmented
			m.coalesce()
			return m.allocateMapped(lines, false)
		}
		// No free piece is large enough, and they cannot be joined, because the memory between them is in use. That
		// fragmentation should not make the store look full, so exceed the limit, by at most a quarter.
		if err != nil {
			err = m.mapRegion(n, m.limit+min(m.freeBytes, m.limit/4))
		}
		if err != nil {
			return nil, err
		}
	}

	words := m.regionTail[:lines*lineWords]
	m.regionTail = m.regionTail[len(words):]
	if n < hugePageBytes { // a new page that is read before it is written faults twice, and interrupts the other cores
		clear(words)
	}
	return unsafe.Pointer(unsafe.SliceData(words)), nil
}

// takeFromFreeList allocates from the smallest piece on the free list that is large enough, or returns nil if there is
// none. The rest of the piece goes back on the list, so that the memory of one old table can hold several chunks of
// items.
func (m *memory) takeFromFreeList(lines uint64) []uint64 {
	best := uint64(math.MaxUint64)
	for size := range m.free {
		if size >= lines && size < best {
			best = size
		}
	}
	list := m.free[best]
	if len(list) == 0 {
		return nil
	}

	words := list[len(list)-1]
	m.free[best] = list[:len(list)-1]
	if len(list) == 1 {
		delete(m.free, best)
	}
	m.freeBytes -= int64(len(words) * 8)
	m.addFree(words[lines*lineWords:])
	m.minFreeBytes = min(m.minFreeBytes, m.freeBytes)
	return words[:lines*lineWords]
}

// addFree adds a piece to the free list. The caller holds m.mu.
func (m *memory) addFree(words []uint64) {
	if lines := uint64(len(words) / lineWords); lines > 0 {
		m.free[lines] = append(m.free[lines], words)
		m.freeBytes += int64(len(words) * 8)
	}
}

// trim returns memory to the system if at least half of it is free.
func (m *memory) trim() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.freeBytes >= minRegionBytes && m.freeBytes >= m.size.Load()/2 && m.freeBytes > m.minFreeBytes {
		m.coalesce()
	}
}

// coalesce joins adjacent free pieces and unmaps the regions that are entirely free. The caller holds m.mu.
func (m *memory) coalesce() {
	address := func(words []uint64) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(words))) }

	// Sort the pieces and the regions by address, so that one pass finds the pieces of each region.
	var pieces [][]uint64
	for _, list := range m.free {
		pieces = append(pieces, list...)
	}
	slices.SortFunc(pieces, func(a, b []uint64) int { return cmp.Compare(address(a), address(b)) })
	slices.SortFunc(m.regions, func(a, b region) int {
		return cmp.Compare(uintptr(unsafe.Pointer(&a.aligned[0])), uintptr(unsafe.Pointer(&b.aligned[0])))
	})

	// Rebuild the free list, region by region.
	clear(m.free)
	m.freeBytes = 0
	m.regions = slices.DeleteFunc(m.regions, func(r region) bool {
		words := unsafe.Slice((*uint64)(unsafe.Pointer(&r.aligned[0])), len(r.aligned)/8)
		end := address(words) + uintptr(len(r.aligned))
		var joined [][]uint64
		for len(pieces) > 0 && address(pieces[0]) < end {
			p := pieces[0]
			pieces = pieces[1:]
			if n := len(joined); n > 0 && address(joined[n-1])+uintptr(len(joined[n-1])*8) == address(p) {
				from := (address(joined[n-1]) - address(words)) / 8
				joined[n-1] = words[from : from+uintptr(len(joined[n-1])+len(p))]
				continue
			}
			joined = append(joined, p)
		}

		// A single piece that covers the region means that nothing in it is in use.
		if len(joined) == 1 && len(joined[0]) == len(words) && unmapMemory(r.whole) == nil {
			m.size.Add(-int64(len(r.aligned)))
			return true
		}
		for _, p := range joined {
			m.addFree(p)
		}
		return false
	})
	m.minFreeBytes = m.freeBytes
}

// mapRegion maps a region with room for n bytes, unless more than limit bytes would then be mapped.
func (m *memory) mapRegion(n, limit int64) error {
	// Map more than is needed, so that mappings stay few, unless that would exceed the limit.
	have := m.size.Load()
	size := max(n, min(max(have/32, minRegionBytes), maxRegionBytes))
	if have+size > limit {
		size = n
	}
	size = (size + hugePageBytes - 1) / hugePageBytes * hugePageBytes
	if have+size > limit {
		return m.fullError()
	}

	whole, b, err := mapMemory(int(size))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	// One region of small pages fits into the TLB, and the first item would wait milliseconds for a huge page.
	if have+size > minRegionBytes {
		preferHugePages(b)
	}
	m.regions = append(m.regions, region{whole, b})
	m.addFree(m.regionTail)
	m.regionTail = unsafe.Slice((*uint64)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/8)
	m.size.Add(size)
	return nil
}

// hugePageBytes is the size and alignment of a huge page on common machines.
const hugePageBytes = 2 << 20

func (m *memory) fullError() error { return fmt.Errorf("%w: %d bytes", ErrFull, m.limit) }

func (m *memory) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	var errs []error
	for _, r := range m.regions {
		errs = append(errs, unmapMemory(r.whole))
	}
	m.regions = nil
	m.regionTail = nil
	m.free = nil
	return errors.Join(errs...)
}
