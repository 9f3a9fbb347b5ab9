package bloom

import (
	"sync"
	"sync/atomic"

	library "github.com/bits-and-blooms/bloom/v3"
)

// guarded makes the library's filter, which has no synchronization, safe for concurrent use by copy-on-write. With an
// RWMutex, all lookups would contend for the cache line of its reader count.
type guarded struct {
	frozen atomic.Pointer[library.BloomFilter] // nil, or filter, which then never changes again; set under mu

	mu      sync.Mutex // guards the fields below
	filter  *library.BloomFilter
	lookups uint // those that took mu since the last add
}

func (g *guarded) add(key []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.frozen.Load() != nil {
		g.filter = g.filter.Copy()
		g.frozen.Store(nil)
	}
	g.lookups = 0
	g.filter.Add(key)
}

func (g *guarded) test(key []byte) bool {
	if f := g.frozen.Load(); f != nil {
		return f.Test(key)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// Freezing costs the next add a copy. Waiting for one lookup per word amortizes it.
	g.lookups++
	if g.lookups > g.filter.Cap()/64 {
		g.frozen.Store(g.filter)
	}
	return g.filter.Test(key)
}

// freeze returns an immutable snapshot.
func (g *guarded) freeze() *library.BloomFilter {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.frozen.Store(g.filter)
	return g.filter
}

// onesCount returns the number of set bits.
func (g *guarded) onesCount() uint {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.filter.BitSet().Count()
}
