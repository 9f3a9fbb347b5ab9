// Package recent is an approximate LRU cache with a size limit in bytes. Package revokdjwt keeps the JWTs that it has
// verified in it.
//
// A [Map] may be used concurrently.
package recent

import "sync"

// Map is a cache keyed by hashes. Hashes can collide, so the caller must verify the value that it gets.
//
// Each shard has a young and an old generation. A value that is used moves into the young one. When the young
// generation is full, it replaces the old one, whose values are evicted.
type Map[V any] struct {
	maxGenerationBytes int // the size limit of one generation of one shard, in bytes
	shards             [numShards]shard[V]
}

const numShards = 32

type shard[V any] struct {
	mu         sync.Mutex          // guards the fields below
	young, old map[uint64]entry[V] // a hash is in at most one of them
	youngBytes int                 // the total size of the values in young
	_          [32]byte            // gives each shard a cache line of its own
}

type entry[V any] struct {
	value *V
	size  int
}

// New returns a Map whose values, by the sizes passed to Put, total at most bytes.
func New[V any](bytes int64) *Map[V] {
	return &Map[V]{maxGenerationBytes: int(min(bytes/numShards/2, 1<<30))}
}

// Get returns the value under a hash, or nil.
func (m *Map[V]) Get(hash uint64) *V {
	s := &m.shards[hash%numShards]
	s.mu.Lock()
	e, ok := s.young[hash]
	if !ok {
		e, ok = s.old[hash]
		if ok {
			delete(s.old, hash)
			s.put(hash, e, m.maxGenerationBytes)
		}
	}
	s.mu.Unlock()
	return e.value
}

// Put adds or replaces a value of size bytes. A value larger than 1/64 of the Map's limit is not kept.
func (m *Map[V]) Put(hash uint64, value *V, size int) {
	s := &m.shards[hash%numShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(hash)
	if size <= m.maxGenerationBytes {
		s.put(hash, entry[V]{value, size}, m.maxGenerationBytes)
	}
}

// Size adds up the sizes of all values.
func (m *Map[V]) Size() (bytes int) {
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		for _, generation := range []map[uint64]entry[V]{s.young, s.old} {
			for _, e := range generation {
				bytes += e.size
			}
		}
		s.mu.Unlock()
	}
	return bytes
}

// remove removes the value under a hash, if any. The caller must hold s.mu.
func (s *shard[V]) remove(hash uint64) {
	s.youngBytes -= s.young[hash].size
	delete(s.young, hash)
	delete(s.old, hash)
}

// put adds a value that is in neither generation. The caller must hold s.mu.
func (s *shard[V]) put(hash uint64, e entry[V], maxBytes int) {
	// If the young generation is full, evict the old one, and reuse its map for a new young generation.
	if s.youngBytes+e.size > maxBytes {
		clear(s.old)
		s.old, s.young = s.young, s.old
		s.youngBytes = 0
	}

	if s.young == nil {
		s.young = map[uint64]entry[V]{}
	}
	s.young[hash] = e
	s.youngBytes += e.size
}
