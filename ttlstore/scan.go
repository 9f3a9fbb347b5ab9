package ttlstore

// Select calls fn in key order, starting at from, for the items for which keep returns true. An item that exists
// during the whole call is visited once, in a state that it had during the call. fn may call the store.
//
// Select stops when fn returns false, or at the end of a shard once it has examined budget items. next is the key to
// continue with, and more is false at the end. keep runs under a lock, so it must be fast and must not call the store.
// In the items passed to keep, only the low 25 bits of Key.Lo are set.
func (s *Store) Select(from Key, budget int, keep func(*Item) bool, fn func(Item) bool) (next Key, more bool) {
	var w window
	for n := s.shardOf(from); n < len(s.shards); n++ {
		end := from.Hi | (1<<s.shardShift - 1)
		for more := true; more; from = (Key{Hi: w.last + 1}) {
			s.collect(&w, from, end, keep)
			for _, it := range w.items {
				if it.Compare(from) >= 0 && !fn(it) {
					return it.next()
				}
			}
			more = w.last < end
		}

		budget -= w.shardItems
		if budget <= 0 {
			return s.firstKey(n + 1)
		}
	}
	return Key{}, false
}

// Each calls fn for the items in no particular order. It stops at the end of a shard once it has visited budget items.
// To begin, pass the zero Key as from; to continue, pass the returned next. more is false at the end. fn runs under a
// lock, so it must be fast and must not call the store.
func (s *Store) Each(from Key, budget int, fn func(*Item)) (next Key, more bool) {
	for n := s.shardOf(from); n < len(s.shards); n++ {
		s.eachInShard(n, func(it *Item) {
			budget--
			fn(it)
		})
		if budget <= 0 {
			return s.firstKey(n + 1)
		}
	}
	return Key{}, false
}

// firstKey returns the smallest possible key of shard n. more is false if there is no such shard.
func (s *Store) firstKey(n int) (k Key, more bool) {
	if n >= len(s.shards) {
		return Key{}, false
	}
	return Key{Hi: uint64(n) << s.shardShift}, true
}

// next returns k+1. more is false if k is the largest possible key.
func (k Key) next() (n Key, more bool) {
	n = Key{k.Hi, k.Lo + 1}
	if n.Lo == 0 {
		n.Hi++
	}
	return n, n != Key{}
}
