package ttlstore

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/bloom"
)

// key returns the i-th test key. Its bits are mixed by SplitMix64, in place of a keyed hash.
func key(i int) Key {
	x := uint64(i) * 0x9e3779b97f4a7c15
	next := func() uint64 {
		x += 0x9e3779b97f4a7c15
		z := x
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		return z ^ z>>31
	}
	return Key{next(), next()}
}

func newStore(t testing.TB, cfg Config) *Store {
	t.Helper()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// putArgs are the arguments of put and mustPut. Times are in seconds.
type putArgs struct {
	deadline, now uint32
	limited       bool   // leave Config.Reserve free
	data          uint64 // stored in each of the item's three words
}

// put stores an item with the key k.
func put(s *Store, k Key, a putArgs) error {
	return s.Update(k, a.now, a.limited, func(Item, bool) (Item, bool) {
		return Item{Deadline: a.deadline, Data: [3]uint64{a.data, a.data, a.data}}, true
	})
}

func mustPut(t testing.TB, s *Store, k Key, a putArgs) {
	t.Helper()
	if err := put(s, k, a); err != nil {
		t.Fatal(err)
	}
}

// checkInvariants verifies what must hold between any two operations.
func (s *Store) checkInvariants(t interface {
	Helper()
	Fatalf(string, ...any)
},
) {
	t.Helper()
	items := 0
	for n := range s.shards {
		sh := &s.shards[n]
		sh.mu.Lock()
		table := s.tables[n].Load()
		if table.seq.Load()%2 != 0 {
			t.Fatalf("shard %d: seq = %d without a writer, want it even", n, table.seq.Load())
		}

		// Each slot points to an item of its own, which a lookup finds.
		seen := make(map[uint32]bool)
		for i, w := range table.slots {
			if w&itemNumberMask == 0 {
				continue
			}
			number := uint32(w&itemNumberMask) - 1
			k := table.key(w)
			if seen[number] || number >= sh.nextItemNumber || !table.item(number).used() {
				t.Fatalf("shard %d: slot %d has item %d, want a used item that no other slot has", n, i, number)
			}
			seen[number] = true
			if s.shardOf(k) != n || !s.Filter().MayHave(k.Hi) {
				t.Fatalf("key %v: shardOf = %d, MayHave = %t; want %d, true",
					k, s.shardOf(k), s.Filter().MayHave(k.Hi), n)
			}
			var it Item
			if slot := table.get(k, &it); slot != i || it.Deadline < sh.minDeadline {
				t.Fatalf("shard %d: get() = slot %d, deadline %d; want slot %d, deadline at least %d",
					n, slot, it.Deadline, i, sh.minDeadline)
			}
		}

		// All other items are on the free list.
		free := 0
		for at := sh.freeHead; at != 0; at = uint32(table.item(at - 1)[0]) {
			free++
			if seen[at-1] || free > int(sh.nextItemNumber) {
				t.Fatalf("shard %d: the free list reaches item %d, want no used item and no cycle", n, at-1)
			}
		}
		if len(seen) != sh.itemCount || sh.itemCount+free != int(sh.nextItemNumber) || sh.itemCount > table.capacity() {
			t.Fatalf("shard %d: itemCount = %d, want the %d slots and %d items minus %d free, and at most %d",
				n, sh.itemCount, len(seen), sh.nextItemNumber, free, table.capacity())
		}
		items += sh.itemCount
		sh.mu.Unlock()
	}

	if got := int(s.items.Load()); got != items {
		t.Fatalf("Store.items = %d, want %d, the sum of the shards", got, items)
	}
}

// Under random operations the store behaves like a plain map, even if the clock goes backwards.
func TestStoreAgreesWithAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(1, 300).Draw(t, "limit")
		reserve := rapid.IntRange(0, limit).Draw(t, "reserve")
		shards := 1 << rapid.IntRange(0, 2).Draw(t, "shards")
		s, err := New(Config{MaxItems: limit, Reserve: reserve, Shards: shards, Heap: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		// The store may free an item as soon as it has expired, and the clock may then go back. So an item of the model
		// must be in the store only if its deadline is not before latest, the highest time so far.
		model := make(map[Key]Item)
		live := func(k Key, now uint32) (Item, bool) {
			it, ok := model[k]
			return it, ok && now <= it.Deadline
		}
		now, latest := uint32(1000), uint32(1000)

		// agrees reports whether the store's answer for k, the item got if found is true, fits the model.
		agrees := func(k Key, got Item, found bool) bool {
			want, held := live(k, now)
			if found {
				return held && got == want
			}
			mayBeFreed := want.Deadline < latest
			return !held || mayBeFreed
		}

		// Each step moves the clock, sweeps, or updates a key.
		keys := rapid.IntRange(0, 400)
		for range rapid.IntRange(1, 400).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "op") {
			case 0:
				now = uint32(max(0, int(now)+rapid.IntRange(-30, 60).Draw(t, "time")))
				latest = max(latest, now)
			case 1:
				s.Sweep(now)
				for k, it := range model {
					if it.Deadline < now {
						delete(model, k)
					}
				}
			default:
				k, deadline := key(keys.Draw(t, "key")), now+uint32(rapid.IntRange(0, 50).Draw(t, "ttl"))
				// A limited update may not use the reserve. If keep is false, the update stores nothing.
				limited, keep := rapid.Bool().Draw(t, "limited"), rapid.IntRange(0, 9).Draw(t, "keep") > 0
				want, held := live(k, now)
				made := Item{Key: k, Deadline: deadline, Data: [3]uint64{rapid.Uint64().Draw(t, "data")}}
				err := s.Update(k, now, limited, func(old Item, ok bool) (Item, bool) {
					if !agrees(k, old, ok) {
						t.Fatalf("Update passed %+v, %v to its function; want %+v, %v", old, ok, want, held)
					}
					return made, keep
				})
				switch {
				case errors.Is(err, ErrFull):
					overwrites := held && want.Deadline >= latest
					if !keep || overwrites {
						t.Fatalf("Update that adds no item = %v, want nil", err)
					}
					room := limit
					if limited {
						room -= reserve
					}
					if s.items.Load() < int64(room) {
						t.Fatalf("Update() = ErrFull at %d items, want room for %d", s.items.Load(), room)
					}
				case err != nil:
					t.Fatalf("Update() = %v, want nil or ErrFull", err)
				case keep:
					model[k] = made
				}
			}

			s.checkInvariants(t)
			if s.items.Load() > int64(limit) {
				t.Fatalf("the store has %d items, want at most %d", s.items.Load(), limit)
			}
		}

		// In the end, lookups of all keys agree with the model.
		for i := range 401 {
			k := key(i)
			it, ok := s.Lookup(k, now)
			want, held := live(k, now)
			if !agrees(k, it, ok) {
				t.Fatalf("Lookup(key %d) = %+v, %v; want %+v, %v", i, it, ok, want, held)
			}
			if s.Has(k, now) != ok {
				t.Fatalf("Has(key %d) = %t, want %t like Lookup", i, !ok, ok)
			}
		}

		// Select visits all items, in key order.
		var ranged []Item
		s.Select(Key{}, math.MaxInt, anyItem, func(it Item) bool { ranged = append(ranged, it); return true })
		sorted := slices.IsSortedFunc(ranged, func(a, b Item) int { return a.Compare(b.Key) })
		if !sorted || len(ranged) != int(s.items.Load()) {
			t.Fatalf("Select gave %d items (sorted: %t), want %d in key order", len(ranged), sorted, s.items.Load())
		}
	})
}

// grownStore returns a store that has grown to n items with the deadline 100. Item i has the data i. After each
// insertion it checks that a random earlier item is still found.
func grownStore(t *testing.T, n int) *Store {
	t.Helper()
	s := newStore(t, Config{Shards: 4})
	for i := range n {
		mustPut(t, s, key(i), putArgs{deadline: 100, now: 1, data: uint64(i)})
		if j := rand.IntN(i + 1); !s.Has(key(j), 1) {
			t.Fatalf("Has(key %d) = false after %d insertions, want true", j, i+1)
		}
	}
	s.checkInvariants(t)
	return s
}

// While and after a store grows, lookups find exactly the stored items, until their deadline of 100.
func TestGrowthLosesNoItem(t *testing.T) {
	const n = 100_000
	s := grownStore(t, n)

	// Look up the n stored keys, and n absent ones.
	for i := range 2 * n {
		k := key(i)
		it, ok := s.Lookup(k, 100)
		want := i < n
		wrongData := ok && it.Data[0] != uint64(i)
		if has := s.Has(k, 100); has != want || ok != want || wrongData {
			t.Fatalf("key %d: Has = %t, Lookup = %v, %t; want %t, with its data", i, has, it, ok, want)
		}
		if s.Has(k, 101) {
			t.Fatalf("Has(key %d) after the deadline = true, want false", i)
		}
	}

	// The store did grow, and its hash tables and Bloom filter (LookupBytes) take at most 16 bytes per item.
	st := s.Stats()
	if st.Items != n || st.Grows == 0 || st.LookupBytes > 16*n || st.Bytes < st.LookupBytes {
		t.Fatalf("Stats() = %+v, want %d items, growth, and LookupBytes within 16 per item and Bytes", st, n)
	}
}

// When all items have expired, a sweep shrinks the tables, and as many new items fit in about the same memory.
func TestSweptStoreReusesItsMemory(t *testing.T) {
	const n = 100_000
	s := grownStore(t, n) // all items have the deadline 100

	if got := s.Sweep(101); got.Expired != n || got.Rebuilt == 0 {
		t.Fatalf("Sweep() = %+v, want %d expired and some rebuilt", got, n)
	}
	s.checkInvariants(t)
	before := s.Stats()
	if before.Items != 0 || before.LookupBytes > 64<<10 {
		t.Fatalf("Stats() after the sweep = %+v, want no items and LookupBytes of at most 64 KiB", before)
	}

	// Refill the store with other keys.
	for i := range n {
		mustPut(t, s, key(n+i), putArgs{deadline: 200, now: 101, data: 1})
	}
	if after := s.Stats(); after.Bytes > before.Bytes*3/2 { // replaced tables count until they are collected
		t.Fatalf("Bytes after refilling = %d, want at most 1.5 times %d", after.Bytes, before.Bytes)
	}
}

// Expect presizes a store for a number of items. Tables then grow less than a quarter as often, and take at most twice
// the memory. A negative number does not inflate the memory either.
func TestExpectAvoidsRepeatedGrowth(t *testing.T) {
	const items = 20_000

	// fill fills a store, and calls Expect after the first ten items.
	fill := func(expect int) (grows uint64, bytes int64) {
		s, err := New(Config{MaxItems: 100_000, Shards: 16, Heap: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		rng := rand.New(rand.NewPCG(1, 2))
		for i := range uint64(items) {
			if i == 10 {
				s.Expect(expect)
			}
			k := Key{Hi: rng.Uint64(), Lo: rng.Uint64()}
			mustPut(t, s, k, putArgs{deadline: 9, now: 1})
		}

		st := s.Stats()
		if st.Items != items {
			t.Fatalf("Expect(%d): Items = %d, want %d", expect, st.Items, items)
		}
		return st.Grows, st.Bytes
	}

	baseGrows, baseBytes := fill(0)
	if grows, bytes := fill(items * 11 / 10); grows >= baseGrows/4 || bytes > 2*baseBytes {
		t.Errorf("with Expect: Grows = %d, Bytes = %d; want below %d and at most %d",
			grows, bytes, baseGrows/4, 2*baseBytes)
	}
	if _, bytes := fill(-1); bytes > 2*baseBytes {
		t.Errorf("with Expect(-1): Bytes = %d, want at most %d", bytes, 2*baseBytes)
	}
}

var edgeDeadlines = []uint32{0, 1, 1000, math.MaxUint32}

// storeWithEdgeDeadlines returns a store in which key(i) has the deadline edgeDeadlines[i].
func storeWithEdgeDeadlines(t *testing.T) *Store {
	t.Helper()
	s := newStore(t, Config{})
	for i, deadline := range edgeDeadlines {
		mustPut(t, s, key(i), putArgs{deadline: deadline, now: 0})
	}
	return s
}

// An item is live in the second of its deadline, and not after it, both for lookups and for sweeps.
func TestItemIsLiveThroughItsDeadline(t *testing.T) {
	s := storeWithEdgeDeadlines(t)
	for i, deadline := range edgeDeadlines {
		if !s.Has(key(i), deadline) {
			t.Errorf("Has at the deadline %d = false, want true", deadline)
		}
		if deadline < math.MaxUint32 && s.Has(key(i), deadline+1) {
			t.Errorf("Has after the deadline %d = true, want false", deadline)
		}
	}

	s.Sweep(1000)
	if got := s.Stats().Items; got != 2 {
		t.Errorf("Items after Sweep(1000) = %d, want the 2 with deadlines from 1000", got)
	}
}

// An update can lower a deadline. Once that has passed, the next update sees no item, and overwrites the expired one.
func TestUpdateDoesNotSeeAnExpiredItem(t *testing.T) {
	s := storeWithEdgeDeadlines(t)
	s.Sweep(1000) // leaves key(2), with the deadline 1000, and key(3)
	mustPut(t, s, key(2), putArgs{deadline: 500, now: 400, data: 1})
	if s.Has(key(2), 501) {
		t.Fatal("Has after the lowered deadline = true, want false")
	}

	err := s.Update(key(2), 501, false, func(old Item, ok bool) (Item, bool) {
		if ok {
			t.Errorf("Update passed the expired %+v to its function, want no item", old)
		}
		return Item{Deadline: 600}, true
	})
	if err != nil || s.Stats().Items != 2 { // still key(2) and key(3)
		t.Errorf("Update() = %v and leaves %d items, want nil and 2", err, s.Stats().Items)
	}
}

// A store at its item limit refuses new keys instead of evicting live ones. It has room again when items expire.
func TestFullStoreRefusesNewKeysUntilItemsExpire(t *testing.T) {
	s := newStore(t, Config{MaxItems: 1000, Reserve: 100, Shards: 8})

	// Writes with limited set may not use the reserve, so they stop at MaxItems - Reserve = 900 items.
	for i := range 900 {
		if err := put(s, key(i), putArgs{deadline: 10, now: 1, limited: true}); err != nil {
			t.Fatalf("limited put at %d items = %v, want nil", i, err)
		}
	}
	if err := put(s, key(900), putArgs{deadline: 10, now: 1, limited: true}); !errors.Is(err, ErrFull) {
		t.Fatalf("limited put at 900 items = %v, want ErrFull", err)
	}

	// Other writes stop at MaxItems.
	for i := range 100 {
		mustPut(t, s, key(900+i), putArgs{deadline: 20, now: 1})
	}
	if err := put(s, key(1000), putArgs{deadline: 20, now: 1}); !errors.Is(err, ErrFull) {
		t.Fatalf("put at 1000 items = %v, want ErrFull", err)
	}

	// Nothing was evicted, and an existing item can still be updated.
	for i := range 1000 {
		if !s.Has(key(i), 1) {
			t.Fatalf("Has(key %d) = false, want true", i)
		}
	}
	mustPut(t, s, key(5), putArgs{deadline: 30, now: 1, data: 1})

	// At time 11 most items have expired. A write frees only those of its own shard, which may be too few.
	if err := put(s, key(1000), putArgs{deadline: 40, now: 11, limited: true}); err != nil && !errors.Is(err, ErrFull) {
		t.Fatalf("limited put before the sweep = %v, want nil or ErrFull", err)
	}
	s.Sweep(11)
	if err := put(s, key(2000), putArgs{deadline: 40, now: 11, limited: true}); err != nil {
		t.Fatalf("limited put after the sweep = %v, want nil", err)
	}
	s.checkInvariants(t)
}

// The store stays correct with badly distributed keys: many in one shard, or many in one bucket.
func TestSkewedKeysAreFound(t *testing.T) {
	s := newStore(t, Config{Shards: 16})
	for i := range 20_000 { // the top bits of Hi choose the shard, and are all zero here
		mustPut(t, s, Key{uint64(i), key(i).Lo}, putArgs{deadline: 10, now: 1})
	}
	for i := range 300 { // keys with the same Hi share a bucket
		mustPut(t, s, Key{1 << 60, uint64(i) << 30}, putArgs{deadline: 10, now: 1})
	}

	// checkInvariants looks up every item in its table, including the 300 that share a bucket.
	s.checkInvariants(t)
	for i := range 20_000 {
		if !s.Has(Key{uint64(i), key(i).Lo}, 1) {
			t.Fatalf("Has(key %d) = false, want true", i)
		}
	}
}

// Keys that agree in everything but one bit are different keys.
func TestAllBitsOfAKeyAreCompared(t *testing.T) {
	s := newStore(t, Config{Shards: 1})
	k := key(1)
	mustPut(t, s, k, putArgs{deadline: 10, now: 1})
	for bit := range 64 {
		for _, other := range []Key{{k.Hi ^ 1<<bit, k.Lo}, {k.Hi, k.Lo ^ 1<<bit}} {
			if s.Has(other, 1) {
				t.Fatalf("Has(a key that differs in bit %d of one half) = true, want false", bit)
			}
			mustPut(t, s, other, putArgs{deadline: 10, now: 1, data: uint64(bit)})
		}
	}
	s.checkInvariants(t)
	if s.Stats().Items != 129 { // k, and one key for each of its 128 bits
		t.Fatalf("Items = %d, want 129", s.Stats().Items)
	}

	// The table tells keys apart even if the Bloom filter lets every key through.
	filter := s.filter.Load()
	for i := range filter.block.words {
		filter.block.words[i] = ^uint64(0)
	}
	// These keys differ from k in two bits, so they were not stored above.
	if s.Has(Key{k.Hi ^ 3, k.Lo}, 1) || s.Has(Key{k.Hi, k.Lo ^ 3}, 1) {
		t.Fatal("Has(an absent key) with a saturated filter = true, want false")
	}
}

// Items that arrive in key order fill one shard after another. Each shard then grows to the size of its predecessor in
// one step, without using much more memory.
func TestLoadingInKeyOrderGrowsLessOften(t *testing.T) {
	const items, shards = 64_000, 16
	fill := func(order func([]Key)) Stats {
		s, err := New(Config{MaxItems: 100_000, Shards: shards, Heap: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		keys := make([]Key, items)
		for i := range keys {
			keys[i] = key(i)
		}
		order(keys)
		for _, k := range keys {
			mustPut(t, s, k, putArgs{deadline: 9, now: 1, data: 1})
		}
		s.checkInvariants(t)
		return s.Stats()
	}

	random := fill(func([]Key) {})
	ordered := fill(func(keys []Key) { slices.SortFunc(keys, Key.Compare) })
	// In random order each shard grows at least 8 times. In key order only the first few should, and the rest twice.
	if random.Grows < 8*shards || ordered.Grows > random.Grows/8+2*shards {
		t.Errorf("Grows = %d in random order and %d in key order, want at least %d and at most %d",
			random.Grows, ordered.Grows, 8*shards, random.Grows/8+2*shards)
	}
	if ordered.LookupBytes > random.LookupBytes*5/4 {
		t.Errorf("LookupBytes in key order = %d, want at most 1.25 times %d", ordered.LookupBytes, random.LookupBytes)
	}
}

// Once a write has returned, every lookup finds the whole item, during concurrent writes, sweeps, growth and rebuilds.
func TestConcurrentLookupsFindEveryStoredItem(t *testing.T) {
	s := newStore(t, Config{Shards: 4})
	rounds := 40_000
	if raceEnabled {
		rounds = 4_000
	}
	const writers = 2
	var acked [writers]atomic.Int64 // number of items that each writer has stored
	var wg, readers sync.WaitGroup
	done := make(chan struct{})

	// In round i, a writer stores an item with data i, adds one for the sweeps to free, and updates the first to i+1.
	for w := range writers {
		wg.Go(func() {
			for i := range rounds {
				// The writer's number in the upper bits keeps its keys apart. Bit 50 marks the short-lived ones.
				k := key(w<<32 | i)
				s.Ahead([]Key{k, key(1<<50 | w<<32 | i)})
				if err := put(s, k, putArgs{deadline: 1000, now: 3, data: uint64(i)}); err != nil {
					t.Errorf("put() = %v, want nil", err)
					return
				}
				acked[w].Store(int64(i + 1))
				_ = put(s, key(1<<50|w<<32|i), putArgs{deadline: 2, now: 1, data: 1}) // soon swept
				if err := s.Update(k, 3, false, func(old Item, ok bool) (Item, bool) {
					if !ok {
						t.Errorf("Update(item %d) found no item, want the one just stored", i)
					}
					old.Data = [3]uint64{uint64(i) + 1, uint64(i) + 1, uint64(i) + 1}
					return old, true
				}); err != nil {
					t.Errorf("Update() = %v, want nil", err)
				}
			}
		})
	}

	// For each writer, a reader looks up random items that have been stored.
	for w := range writers {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				n := acked[w].Load()
				for range 100 {
					if n == 0 {
						break
					}
					i := rand.Int64N(n)
					it, ok := s.Lookup(key(w<<32|int(i)), 3)
					if !ok {
						t.Errorf("Lookup(item %d of %d stored) = false, want true", i, n)
						return
					}
					d := it.Data
					torn := d[0] != d[1] || d[1] != d[2]
					wasWritten := d[0] == uint64(i) || d[0] == uint64(i)+1
					if torn || !wasWritten {
						t.Errorf("Lookup(item %d) has the data %v, want three times %d or %d", i, d, i, i+1)
						return
					}
				}
			}
		})
	}

	// One more goroutine keeps sweeping, and replacing tables.
	readers.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				s.Sweep(3)
				if n := rand.IntN(len(s.shards)); !raceEnabled {
					sh := &s.shards[n]
					sh.mu.Lock()
					_ = s.rebuild(n, sh, s.tables[n].Load().buckets())
					sh.mu.Unlock()
				}
				runtime.Gosched()
			}
		}
	})

	wg.Wait()
	close(done)
	readers.Wait()
	s.checkInvariants(t)
}

// An item that changes all the time is never read half old and half new.
func TestLookupNeverReturnsATornItem(t *testing.T) {
	s := newStore(t, Config{Shards: 1})
	k := key(1)
	mustPut(t, s, k, putArgs{deadline: 1000, now: 1})

	// The writer derives the deadline and all three words of data from one counter.
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		for i := uint64(1); ; i++ {
			select {
			case <-done:
				return
			default:
				if err := put(s, k, putArgs{deadline: 1000 + uint32(i%1000), now: 1, data: i}); err != nil {
					t.Errorf("put() = %v, want nil", err)
				}
			}
		}
	})

	for range 300_000 {
		it, ok := s.Lookup(k, 1)
		counter := it.Data[0]
		fromOneWrite := it.Data == [3]uint64{counter, counter, counter} && it.Deadline == 1000+uint32(counter%1000)
		if !ok || !fromOneWrite {
			t.Errorf("Lookup() = %+v, %t; want an item whose fields come from one write", it, ok)
			break
		}
	}
	close(done)
	wg.Wait()
}

// The memory of a replaced table or filter is not reused while a reader still holds it, however long the reader stalls.
func TestStalledReaderKeepsItsTable(t *testing.T) {
	s := newStore(t, Config{Shards: 1})
	for i := range 100 {
		mustPut(t, s, key(i), putArgs{deadline: 1000, now: 1, data: uint64(i)})
	}
	// Hold on to the current table and filter, as a reader does that stalls in the middle of a lookup.
	old, filter := s.tables[0].Load(), s.filter.Load()

	// Replace the table and the filter many times, collect the garbage, and reuse the freed memory.
	for i := range 50_000 {
		mustPut(t, s, key(1000+i), putArgs{deadline: 2, now: 1})
		if i%10_000 == 0 {
			s.Sweep(3)
			runtime.GC()
		}
	}
	for range 3 {
		runtime.GC()
	}
	for i := range 20_000 {
		mustPut(t, s, key(100_000+i), putArgs{deadline: 1000, now: 3})
	}

	// The old table and filter still have the first 100 items.
	for i := range 100 {
		if !bloom.SegmentHas(filter.line(key(i).Hi), key(i).Hi) {
			t.Fatalf("old filter: SegmentHas(key %d) = false, want true", i)
		}
		var it Item
		if slot := old.get(key(i), &it); slot < 0 || it.Data[0] != uint64(i) {
			t.Fatalf("old table: get(key %d) = slot %d, %v; want the item with data %d", i, slot, it, i)
		}
	}
	runtime.KeepAlive(old)
	runtime.KeepAlive(filter)
}

// thousandItems returns a store with 1000 items in 8 shards, and their sorted keys.
func thousandItems(t *testing.T) (s *Store, keys []Key) {
	t.Helper()
	s = newStore(t, Config{Shards: 8})
	for i := range 1000 {
		keys = append(keys, key(i))
		mustPut(t, s, key(i), putArgs{deadline: 10, now: 1, data: uint64(i)})
	}
	slices.SortFunc(keys, Key.Compare)
	return s, keys
}

// Select visits the given key and all greater ones in order, across shards.
func TestSelectStartsAtTheGivenKey(t *testing.T) {
	s, keys := thousandItems(t)
	for _, from := range []int{0, 1, 500, 999} {
		var got []Key
		s.Select(keys[from], math.MaxInt, anyItem, func(it Item) bool { got = append(got, it.Key); return true })
		if !slices.Equal(got, keys[from:]) {
			t.Fatalf("Select(from key %d) gave the keys %x, want %x", from, got, keys[from:])
		}
	}
}

// Select stops when its function returns false. That function may call the store.
func TestSelectStopsEarly(t *testing.T) {
	s, _ := thousandItems(t)
	n := 0
	s.Select(Key{}, math.MaxInt, anyItem, func(it Item) bool {
		n++
		s.Has(it.Key, 1)
		return n < 10
	})
	if n != 10 {
		t.Fatalf("Select called its function %d times, want 10", n)
	}
}

// selectInPieces visits the whole store with calls of Select that each stop after so many items.
func selectInPieces(s *Store, piece int, keep func(*Item) bool, fn func(Item)) {
	for from, more := (Key{}), true; more; {
		left := piece
		from, more = s.Select(from, math.MaxInt, keep, func(it Item) bool {
			fn(it)
			left--
			return left > 0
		})
	}
}

// New refuses limits that are out of range, and a number of shards that is not a power of two.
func TestNewRefusesInvalidConfig(t *testing.T) {
	for _, cfg := range []Config{
		{MaxItems: -1},
		{MaxBytes: 1},
		{Reserve: -1},
		{MaxItems: 5, Reserve: 6},
		{Shards: 3},
		{Shards: -1},
		{Shards: maxShards * 2},
	} {
		if _, err := New(cfg); err == nil {
			t.Errorf("New(%+v) succeeded, want an error", cfg)
		}
	}
}

// An empty store takes at most 4 MiB: it allocates nothing in advance for the default MaxItems of 100 million.
func TestEmptyStoreIsSmall(t *testing.T) {
	if s := newStore(t, Config{}); s.Stats().Bytes > 4<<20 {
		t.Errorf("Stats().Bytes = %d, want at most 4 MiB", s.Stats().Bytes)
	}
}

// Lookups, prefetches, updates of existing items and sweeps with nothing to free do not allocate.
func TestCommonOperationsDoNotAllocate(t *testing.T) {
	s := newStore(t, Config{})
	for i := range 1000 {
		mustPut(t, s, key(i), putArgs{deadline: 10, now: 1})
	}
	keys := make([]Key, 128)
	for i := range keys {
		keys[i] = key(i * 20) // the first 50 are stored, and the rest are absent
	}

	for name, f := range map[string]func(){
		"Has":    func() { s.Has(keys[0], 1); s.Has(keys[100], 1) },
		"Lookup": func() { s.Lookup(keys[0], 1) },
		"Update": func() { _ = put(s, keys[0], putArgs{deadline: 10, now: 1, data: 1}) },
		"Sweep":  func() { s.Sweep(1) },
		"Ahead":  func() { s.Ahead(keys[:MaxRun]) },
	} {
		if n := testing.AllocsPerRun(100, f); n != 0 {
			t.Errorf("%s allocates %v times, want 0", name, n)
		}
	}
}

// The store keeps its invariants and agrees with a map. A byte from 250 advances the clock and sweeps, and any other
// byte stores the key with that number.
//
//fuzz:executions 400
func FuzzOperations(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 250, 1, 255, 0, 251, 9})
	f.Add([]byte("a store that is swept while it grows"))
	f.Fuzz(func(t *testing.T, ops []byte) {
		s, err := New(Config{MaxItems: 64, Shards: 2, Heap: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		model := make(map[Key]uint32)
		now := uint32(0)
		for _, op := range ops[:min(len(ops), 2000)] {
			switch {
			case op >= 250:
				now += uint32(op-249) * 3
				s.Sweep(now)
			default:
				k := key(int(op))
				if err := put(s, k, putArgs{deadline: now + uint32(op%16), now: now}); err == nil {
					model[k] = now + uint32(op%16)
				} else if !errors.Is(err, ErrFull) {
					t.Fatalf("put() = %v, want nil or ErrFull", err)
				}
			}
			s.checkInvariants(t)
		}

		for k, deadline := range model {
			if got, want := s.Has(k, now), now <= deadline; got != want {
				t.Fatalf("Has(an item with deadline %d, now %d) = %t, want %t", deadline, now, got, want)
			}
		}
	})
}

// Put fills a store up to MaxItems, including the part that Config.Reserve withholds from limited updates. A full store
// refuses a new key, but Put still replaces an item, even by one with an earlier deadline.
func TestPutRefusesOnlyNewKeysInAFullStore(t *testing.T) {
	s := newStore(t, Config{MaxItems: 2, Reserve: 1})
	for _, step := range []struct {
		name string
		item Item
		want error
	}{
		{"inserts", Item{Key: key(1), Deadline: 100, Data: [3]uint64{1}}, nil},
		{"uses the reserve", Item{Key: key(2), Deadline: 100, Data: [3]uint64{2}}, nil},
		{"replaces in a full store", Item{Key: key(1), Deadline: 50, Data: [3]uint64{3}}, nil},
		{"refuses a new key in a full store", Item{Key: key(3), Deadline: 100, Data: [3]uint64{4}}, ErrFull},
	} {
		if err := s.Put(step.item, 10); !errors.Is(err, step.want) {
			t.Fatalf("%s: Put() = %v, want %v", step.name, err, step.want)
		}
		got, found := s.Lookup(step.item.Key, 10)
		wantFound := step.want == nil
		wrongItem := found && got != step.item
		if found != wantFound || wrongItem {
			t.Errorf("%s: Lookup() = %v, %t; want %v exactly if Put succeeded", step.name, got, found, step.item)
		}
	}
}

func Example() {
	s, err := New(Config{MaxItems: 1000})
	if err != nil {
		panic(err)
	}
	defer s.Close()
	k := Key{Hi: 0x1234567890abcdef, Lo: 42} // the output of a keyed hash
	now := uint32(1_800_000_000)
	if err := s.Put(Item{Key: k, Deadline: now + 60}, now); err != nil {
		panic(err)
	}
	fmt.Println(s.Has(k, now+60), s.Has(k, now+61))
	// Output: true false
}

// anyItem makes [Store.Select] visit every item.
func anyItem(*Item) bool { return true }

// Has reports whether the store holds a live item for a key.
func (s *Store) Has(k Key, now uint32) bool {
	_, ok := s.Lookup(k, now)
	return ok
}

// Put stores an item, and replaces any item with the same key.
func (s *Store) Put(it Item, now uint32) error {
	return s.Update(it.Key, now, false, func(Item, bool) (Item, bool) { return it, true })
}
