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

	minRegion = hugeBytes // the first mapping; each later one is a 32nd of the total
	maxRegion = 64 << 20

	// gcBytes is the amount of replaced memory for which the garbage collector is started.
	gcBytes = 8 << 20
)

// memory allocates whole cache lines, outside the Go heap unless heap is set.
type memory struct {
	heap    bool
	limit   int64
	size    atomic.Int64 // bytes mapped, or allocated on the heap
	retired atomic.Int64 // bytes of replaced blocks that may still have readers
	running atomic.Bool  // whether a garbage collection is running

	mu      sync.Mutex
	closed  bool
	regions []region
	rest    []uint64              // unused part of the last region
	free    map[uint64][][]uint64 // free pieces by their number of lines
	idle    int64                 // total bytes in free
	kept    int64                 // bytes in free after the last trim
}

// region is a mapping with its usable part.
type region struct{ whole, use []byte }

// block is memory that is freed when nothing refers to the block any more.
type block struct{ words []uint64 }

func (m *memory) init(limit int64, heap bool) {
	m.limit, m.heap, m.free = limit, heap || raceEnabled || !canMap, make(map[uint64][][]uint64)
}

func (m *memory) bytes() int64 { return m.size.Load() }

// class rounds a number of lines up, to eight sizes per doubling, so that replaced blocks fit new requests.
func class(lines uint64) uint64 {
	if lines <= 16 {
		return lines
	}
	step := uint64(1) << (bits.Len64(lines-1) - 4)
	return (lines + step - 1) / step * step
}

// block returns zeroed memory that several holders can share; see allocate.
func (m *memory) block(lines uint64, apart bool) (*block, error) {
	p, err := m.allocate(lines, apart)
	if err != nil {
		return nil, err
	}
	b := &block{words: unsafe.Slice((*uint64)(p), lines*lineWords)}
	runtime.AddCleanup(b, m.give, b.words)
	return b, nil
}

// retire counts words that have been replaced.
func (m *memory) retire(words int) { m.retired.Add(int64(words * 8)) }

// wantsGC reports whether much replaced memory is waiting. It returns true once for that memory.
func (m *memory) wantsGC() bool {
	r := m.retired.Load()
	return r > gcBytes && r > m.size.Load()/16 && !m.running.Load() && m.retired.CompareAndSwap(r, 0)
}

// reclaim starts a garbage collection if much replaced memory is waiting. It does not wait for the end, because the caller may hold locks.
func (m *memory) reclaim() {
	if !m.wantsGC() || !m.running.CompareAndSwap(false, true) {
		return
	}
	go func() { // ends by itself
		runtime.GC()
		m.running.Store(false)
	}()
}

// give takes back a block that nothing refers to.
func (m *memory) give(words []uint64) {
	if m.heap {
		m.size.Add(-int64(len(words) * 8))
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		dropPages(words)
		m.put(words)
	}
}

// allocate returns zeroed memory. With apart it avoids the gaps between pieces in use, if there is other room. Such memory stays when most of a large store is
// freed, and in a gap it would keep its region from being returned.
func (m *memory) allocate(lines uint64, apart bool) (unsafe.Pointer, error) {
	n := int64(lines * lineBytes)
	if m.heap {
		if m.size.Add(n) > m.limit {
			m.size.Add(-n)
			return nil, m.full()
		}
		return unsafe.Pointer(unsafe.SliceData(make([]uint64, lines*lineWords))), nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if apart = apart && m.size.Load() > gcBytes; apart && uint64(len(m.rest)) < lines*lineWords {
		apart = m.mapRegion(n) == nil
	}
	if !apart {
		if words := m.reuse(lines); words != nil {
			clear(words)
			return unsafe.Pointer(unsafe.SliceData(words)), nil
		}
	}
	if uint64(len(m.rest)) < lines*lineWords {
		if err := m.mapRegion(n); err != nil {
			return nil, err
		}
	}
	p := unsafe.Pointer(unsafe.SliceData(m.rest))
	m.rest = m.rest[lines*lineWords:]
	return p, nil
}

// reuse takes the smallest free piece that is large enough, and keeps the rest of it free. Growing tables leave pieces that are too small for the next table
// but large enough for chunks.
func (m *memory) reuse(lines uint64) []uint64 {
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
	if m.free[best] = list[:len(list)-1]; len(list) == 1 {
		delete(m.free, best)
	}
	m.idle -= int64(len(words) * 8)
	m.put(words[lines*lineWords:])
	return words[:lines*lineWords]
}

// put makes a piece free; mu is held.
func (m *memory) put(words []uint64) {
	if lines := uint64(len(words) / lineWords); lines > 0 {
		m.free[lines] = append(m.free[lines], words)
		m.idle += int64(len(words) * 8)
	}
}

// trim returns regions without used memory to the system, if much memory is free. For that it joins adjacent free pieces.
func (m *memory) trim() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.idle < gcBytes || m.idle < m.size.Load()/2 || m.idle <= m.kept {
		return
	}
	address := func(words []uint64) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(words))) }
	var pieces [][]uint64
	for _, list := range m.free {
		pieces = append(pieces, list...)
	}
	slices.SortFunc(pieces, func(a, b []uint64) int { return cmp.Compare(address(a), address(b)) })
	slices.SortFunc(m.regions, func(a, b region) int {
		return cmp.Compare(uintptr(unsafe.Pointer(&a.use[0])), uintptr(unsafe.Pointer(&b.use[0])))
	})
	clear(m.free)
	m.idle = 0
	m.regions = slices.DeleteFunc(m.regions, func(r region) bool {
		words := unsafe.Slice((*uint64)(unsafe.Pointer(&r.use[0])), len(r.use)/8)
		end := address(words) + uintptr(len(r.use))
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
		if len(joined) == 1 && len(joined[0]) == len(words) && unmapMemory(r.whole) == nil {
			m.size.Add(-int64(len(r.use)))
			return true
		}
		for _, p := range joined {
			m.put(p)
		}
		return false
	})
	m.kept = m.idle
}

// mapRegion maps a region with room for n bytes.
func (m *memory) mapRegion(n int64) error {
	have := m.size.Load()
	size := max(n, min(max(have/32, minRegion), maxRegion))
	if have+size > m.limit {
		size = n
	}
	size = (size + hugeBytes - 1) / hugeBytes * hugeBytes
	if have+size > m.limit {
		return m.full()
	}
	whole, b, err := mapMemory(int(size))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	m.regions = append(m.regions, region{whole, b})
	m.put(m.rest)
	m.rest = unsafe.Slice((*uint64)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/8)
	m.size.Add(size)
	return nil
}

// hugeBytes is the size and alignment of a huge page on common machines.
const hugeBytes = 2 << 20

func (m *memory) full() error { return fmt.Errorf("%w: %d bytes", ErrFull, m.limit) }

func (m *memory) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	var errs []error
	for _, r := range m.regions {
		errs = append(errs, unmapMemory(r.whole))
	}
	m.regions, m.rest, m.free = nil, nil, nil
	return errors.Join(errs...)
}
