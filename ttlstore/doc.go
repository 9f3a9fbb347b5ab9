// Package ttlstore is an in-memory hash table of fixed-size items with 128-bit keys and a TTL each. It never evicts a
// live item to make room. When the store is full, [Store.Update] returns [ErrFull] for new keys, and everything else
// works as before.
//
//	s, err := ttlstore.New(ttlstore.Config{})
//	err = s.Update(key, now, false, func(old ttlstore.Item, held bool) (ttlstore.Item, bool) {
//		return ttlstore.Item{Key: key, Deadline: max(old.Deadline, now+3600)}, true
//	})
//	it, ok := s.Lookup(key, now+3600) // found; no longer a second later
//
// # Items
//
// An item has a key, a deadline and three words of data. It is live while now <= Deadline, where the caller passes now.
// Keys should be outputs of a keyed hash, because their bits directly choose the shard, the bucket and the cache line
// of the Bloom filter.
//
// # Guarantees
//
//   - When Update has returned, every lookup that begins later finds the item until its deadline. Writes,
//     sweeps, growth and rebuilds never hide it.
//   - A lookup succeeds only after it has compared all 128 bits of the key. The filter can only reject.
//   - A miss is wait-free: it takes no lock and never retries. A hit is validated by a seqlock: it retries if the shard
//     is being written, and takes the shard's lock after [maxSeqlockTries] attempts. No lookup allocates or returns a
//     torn item.
//   - MaxBytes limits the memory in use, and MaxItems the number of items. If the free memory is too fragmented for a
//     table, up to a quarter more is mapped. The garbage collector scans only a few words for each shard and for each
//     32 items.
//
// # Layout
//
// A blocked Bloom filter answers most lookups from one cache line, using only Key.Hi. One filter covers all shards,
// with 12 bits per item, and its lines are in key order.
//
// The top bits of a key's high half choose its shard. The shard has one atomic pointer to its table, an immutable
// header:
//
//	slots    buckets of 8 words, one cache line each
//	           63..25 tag: the top 39 bits of the key's low half
//	           24     overflow flag, in a bucket's first word only: a lookup must also search the next bucket
//	           23..0  number of the item + 1; 0: empty
//	chunks   of 32 items, 5 words each
//	           0      the key's high half
//	           1      the rest of its low half 25 | deadline 32 | flags 7
//	           2..4   data
//
// An item keeps its number and its slot as long as it exists, so a scan cannot miss it. To grow or shrink, a writer
// makes a new header with its own slots under the lock of the shard, and then publishes it. Readers continue with the
// header that they have.
//
// Bits are never removed from the filter. When it is full, or when a fifth of its keys have been freed, a new one is
// built incrementally: new keys go into both filters, and each writer copies some of the old keys, so that no writer
// waits for all of them. The new filter is published when it has every key.
//
// # Memory
//
// Slots, filters and chunks are in anonymous mappings outside the Go heap. GOGC and GOMEMLIMIT do not include them, but
// [Stats] does. They are on the heap if Config.Heap is set, under the race detector, and on systems other than Linux.
// Readers take no lock, so only the garbage collector can prove that a replaced header or filter has no reader left;
// its memory is reused after that. Chunks stay with their shard until three quarters of its items are gone. The
// remaining items are then compacted, so that whole mappings can be returned to the system.
//
// # Concurrency
//
// All methods of [Store] except Close may be called concurrently. The zero Store is not usable: see [New].
//
// # Goroutines
//
// A store has no long-lived goroutine: its owner calls [Store.Sweep]. When much replaced memory awaits collection, the
// store starts a goroutine that calls runtime.GC once and ends. A store has at most one such goroutine at a time. A
// writer must not wait for it.
package ttlstore
