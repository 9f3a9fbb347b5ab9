package recent

import (
	"math/rand/v2"
	"testing"
)

// Under random use, Get returns the value that was put last, or nil after an eviction. The Map stays within its size
// limit, and never evicts a value that is read all the time.
func TestMapKeepsRecentValuesWithinLimit(t *testing.T) {
	// hotHash is read in every step. It lies outside the 3000 random hashes, whose values together exceed the limit.
	const limit, hotHash = 64 << 10, 1 << 40
	m := New[int](limit)
	lastPut := map[uint64]*int{}
	random := rand.New(rand.NewPCG(1, 2))
	m.Put(hotHash, new(int), 100)

	for i := range 50_000 {
		hash := random.Uint64N(3000)
		switch random.IntN(8) {
		case 0, 1, 2:
			lastPut[hash] = &i
			m.Put(hash, &i, 1+random.IntN(200))
			if got := m.Get(hash); got != &i {
				t.Fatalf("step %d: Get right after Put = %p, want %p", i, got, &i)
			}
		default:
			if got := m.Get(hash); got != nil && got != lastPut[hash] {
				t.Fatalf("step %d: Get = %p, want nil or the last value, %p", i, got, lastPut[hash])
			}
		}

		if m.Get(hotHash) == nil {
			t.Fatalf("step %d: Get of the value in constant use = nil, want it to be kept", i)
		}
		if i%100 == 0 && m.Size() > limit {
			t.Fatalf("step %d: Size = %d, want at most %d", i, m.Size(), limit)
		}
	}

	// Eviction must not leave the Map nearly empty.
	if m.Size() < limit/3 {
		t.Errorf("Size of the full Map = %d, want at least %d", m.Size(), limit/3)
	}

	// A value above 1/64 of the limit is not stored, but still removes the value that it replaces.
	m.Put(hotHash, new(int), limit/64+1)
	if got := m.Get(hotHash); got != nil {
		t.Errorf("Get after Put of an oversized value = %p, want nil", got)
	}
}
