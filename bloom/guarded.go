package bloom

import (
	"sync"
	"sync/atomic"

	library "github.com/bits-and-blooms/bloom/v3"
)

// syncFilter makes the library's filter, which has no synchronization, safe for concurrent use by copy-on-write. With
// an RWMutex, all lookups would contend for the cache line of its reader count.
type syncFilter struct {
	// frozen is nil or equal to filter. A filter that has been stored here never changes again, so lookups read it
	// without the lock. frozen is written under mu.
	frozen atomic.Pointer[library.BloomFilter]

	mu              sync.Mutex // guards the fields below
	filter          *library.BloomFilter
	lookupsSinceAdd uint // number of lookups that have taken mu since the last add
}

func (g *syncFilter) add(key []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()

	// Lookups may still be reading a frozen filter, so change a copy.
	if g.frozen.Load() != nil {
		g.filter = g.filter.Copy()
		g.frozen.Store(nil)
	}
	g.lookupsSinceAdd = 0
	g.filter.Add(key)
}

func (g *syncFilter) test(key []byte) bool {
	if f := g.frozen.Load(); f != nil {
		return f.Test(key)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	// Freezing makes lookups lock-free, but forces the next add to copy the whole filter. To amortize that copy, freeze
	// only when there have been more lookups since the last add than the filter has 64-bit words.
	g.lookupsSinceAdd++
	if g.lookupsSinceAdd > g.filter.Cap()/64 {
		g.frozen.Store(g.filter)
	}
	return g.filter.Test(key)
}

// freeze returns an immutable snapshot.
func (g *syncFilter) freeze() *library.BloomFilter {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.frozen.Store(g.filter)
	return g.filter
}
