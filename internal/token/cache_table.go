package token

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// digest is a keyed 96-bit hash of a raw token. It never leaves the package.
type digest struct {
	a uint64
	b uint32
}

// cacheRecord is what the cache knows about a verified token.
type cacheRecord struct {
	digest                digest
	validFrom, validUntil uint32 // Unix seconds; the token is valid in [validFrom, validUntil)
	userOffset            uint16 // offset of the user's id in the decoded payload
	userLen               uint8
	// kidNumber identifies the signing key of a token whose header has no kid: it is 1 + the index of that key's id in
	// cache.signerKIDs. It is 0 for other tokens.
	kidNumber uint8
	summary   revocation.Summary
}

// slot is a [cacheRecord] packed into 64 bytes, one CPU cache line. Its words are atomic because readers take no lock.
type slot [8]atomic.Uint64

func (s *slot) load(r *cacheRecord) {
	second := s[1].Load()
	times := s[2].Load()
	r.digest = digest{s[0].Load(), uint32(second >> 32)}
	r.validFrom = uint32(times >> 32)
	r.validUntil = uint32(times)
	r.userOffset = uint16(second >> 16)
	r.userLen = uint8(second >> 8)
	r.kidNumber = uint8(second)
	for i := range r.summary {
		r.summary[i] = s[3+i].Load()
	}
}

func (s *slot) store(r *cacheRecord) {
	s[0].Store(r.digest.a)
	s[1].Store(uint64(r.digest.b)<<32 | uint64(r.userOffset)<<16 | uint64(r.userLen)<<8 | uint64(r.kidNumber))
	s[2].Store(uint64(r.validFrom)<<32 | uint64(r.validUntil))
	for i, w := range r.summary {
		s[3+i].Store(w)
	}
}

const (
	shardCount  = 64
	bucketSlots = 8
	bucketBytes = bucketSlots * (64 + 1) // each slot takes 64 bytes, and one more for its tag

	repeatByte = 0x0101010101010101 // multiplying a byte by this repeats it in all bytes of a word
	usedBit    = 0x80               // set in a slot's tag when the record is read, and cleared by the eviction scan
)

// recordTable is a hash table of records with a size limit. A record is in one of two buckets (two-choice hashing),
// which keeps evictions rare until three quarters of the slots are taken. The table grows on demand. At its limit it
// evicts by the CLOCK algorithm. It holds no pointers, so the garbage collector does not scan it.
type recordTable struct {
	shards     [shardCount]shard
	maxBuckets int // limit for each shard
}

// shard is a part of a recordTable that is locked and resized independently.
type shard struct {
	buckets atomic.Pointer[buckets] // nil while the shard is empty
	seq     atomic.Uint64           // seqlock: odd while a slot is being written
	mu      sync.Mutex              // held by writers
	_       [40]byte                // gives each shard a cache line of its own
}

// buckets is the storage of a shard. Each bucket has one word in tags, and bucketSlots consecutive slots.
type buckets struct {
	tags  []atomic.Uint64 // for each slot one byte: usedBit and seven bits of the digest, or 0 if the slot is empty
	slots []slot
}

func newRecordTable(bytes int64) *recordTable {
	return &recordTable{maxBuckets: int(min(max(bytes/shardCount/bucketBytes, 1), 1<<24))}
}

// tag returns a short hash of d from 1 to 127, with which a lookup skips most slots without reading them.
func (d digest) tag() uint64 { return uint64(uint16(d.a>>8))*127>>16 + 1 }

// candidateBuckets returns the two buckets that may hold the record with digest d.
func (b *buckets) candidateBuckets(d digest) [2]int {
	n := uint64(len(b.tags))
	return [2]int{int(d.a >> 32 * n >> 32), int(uint64(d.b) * n >> 32)}
}

// matchTag compares each of the eight bytes in tags with tag, ignoring usedBit. In the result, the top bit of each
// matching byte is set.
func matchTag(tags, tag uint64) uint64 {
	differ := tags&^(usedBit*repeatByte) ^ tag*repeatByte
	return ^(differ + 0x7f*repeatByte) & (usedBit * repeatByte)
}

// find loads the record with digest d into *r and returns its slot's index, or -1.
func (b *buckets) find(d digest, r *cacheRecord) int {
	at := b.candidateBuckets(d)
	tags := [2]uint64{b.tags[at[0]].Load(), b.tags[at[1]].Load()} // load both now, so that their cache misses overlap
	for c := range at {
		for m := matchTag(tags[c], d.tag()); m != 0; m &= m - 1 {
			i := at[c]*bucketSlots + bits.TrailingZeros64(m)/8
			b.slots[i].load(r)
			if r.digest == d {
				return i
			}
		}
	}
	return -1
}

// prefetch starts to load the tags and all slots of both candidate buckets of d into the CPU cache. Without it, a
// lookup would wait for memory twice in a row: for the tags, and then for the slot that they select.
func (t *recordTable) prefetch(d digest) {
	b := t.shards[d.a%shardCount].buckets.Load()
	if b == nil {
		return
	}

	at := b.candidateBuckets(d)
	ttlstore.Prefetch(unsafe.Pointer(&b.tags[at[0]]), unsafe.Pointer(&b.tags[at[1]]))
	first := b.slots[at[0]*bucketSlots:][:bucketSlots]
	second := b.slots[at[1]*bucketSlots:][:bucketSlots]
	for i := range bucketSlots {
		ttlstore.Prefetch(unsafe.Pointer(&first[i]), unsafe.Pointer(&second[i]))
	}
}

// get loads the record with digest d into *r, and reports whether there is one.
func (t *recordTable) get(d digest, r *cacheRecord) bool {
	s := &t.shards[d.a%shardCount]
	seq := s.seq.Load()
	b := s.buckets.Load()
	if b == nil {
		return false
	}
	i := b.find(d, r)

	// A read that overlapped a write may pair this token's digest with another token's summary. Repeat it under the
	// lock.
	if seq%2 != 0 || s.seq.Load() != seq {
		s.mu.Lock()
		b = s.buckets.Load()
		i = b.find(d, r)
		s.mu.Unlock()
	}
	if i < 0 {
		return false
	}

	// Mark the record as used. Testing the bit first avoids most writes to a cache line that readers share.
	tags := &b.tags[i/bucketSlots]
	bit := uint64(usedBit) << (i % bucketSlots * 8)
	if tags.Load()&bit == 0 {
		tags.Or(bit)
	}
	return true
}

// put adds or replaces a record. now is in Unix milliseconds.
func (t *recordTable) put(r *cacheRecord, now int64) {
	s := &t.shards[r.digest.a%shardCount]
	s.mu.Lock()
	defer s.mu.Unlock()

	b := s.buckets.Load()
	if b == nil {
		b = newBuckets(1)
		s.buckets.Store(b)
	}

	// If the token has a slot already, overwrite it. Otherwise allocate one. If both of its buckets are full, first
	// resize the shard, unless it has reached its limit.
	var old cacheRecord
	i := b.find(r.digest, &old)
	if i < 0 {
		if b.freeSlot(r.digest) < 0 && len(b.tags) < t.maxBuckets {
			b = b.resized(t.maxBuckets, now)
			s.buckets.Store(b)
		}
		i = b.allocSlot(r.digest)
	}

	s.seq.Add(1)
	b.slots[i].store(r)
	s.seq.Add(1)
}

func newBuckets(n int) *buckets {
	return &buckets{make([]atomic.Uint64, n), make([]slot, n*bucketSlots)}
}

// freeSlot returns the index of an empty slot in the emptier bucket of d, or -1.
func (b *buckets) freeSlot(d digest) int {
	at := b.candidateBuckets(d)
	bucket, empty := at[0], matchTag(b.tags[at[0]].Load(), 0)
	if other := matchTag(b.tags[at[1]].Load(), 0); bits.OnesCount64(other) > bits.OnesCount64(empty) {
		bucket, empty = at[1], other
	}
	if empty == 0 {
		return -1
	}
	return bucket*bucketSlots + bits.TrailingZeros64(empty)/8
}

// allocSlot chooses a slot for a new record, by eviction if necessary. It sets the slot's tag and returns its index.
func (b *buckets) allocSlot(d digest) int {
	i := b.freeSlot(d)
	if i < 0 {
		i = b.slotToEvict(d)
	}
	tags := &b.tags[i/bucketSlots]
	shift := i % bucketSlots * 8
	// This store may overwrite a usedBit that a reader has just set. At worst, that record is evicted early.
	tags.Store(tags.Load()&^(0xff<<shift) | d.tag()<<shift)
	return i
}

// slotToEvict returns the index of the slot to evict to make room for d. It scans both candidate buckets from a
// pseudorandom position, and stops at the first slot without usedBit. It clears usedBit in the slots that it passes
// (the CLOCK algorithm).
func (b *buckets) slotToEvict(d digest) (i int) {
	at := b.candidateBuckets(d)
	start := int(d.a >> 24 & 15)
	for n := start; n <= start+2*bucketSlots; n++ {
		bucket := at[n/bucketSlots%2]
		i = bucket*bucketSlots + n%bucketSlots
		bit := uint64(usedBit) << (n % bucketSlots * 8)
		if b.tags[bucket].Load()&bit == 0 {
			break
		}
		b.tags[bucket].And(^bit)
	}
	return i
}

// resized returns a copy without the expired records. It is sized to be five eighths full, within maxBuckets.
func (b *buckets) resized(maxBuckets int, now int64) *buckets {
	// The low half of a slot's word 2 is the record's expiry. It is 0 in an empty slot.
	live := func(i int) bool { return int64(uint32(b.slots[i][2].Load()))*1000 > now }
	n := 0
	for i := range b.slots {
		if live(i) {
			n++
		}
	}

	next := newBuckets(min(n/5+1, maxBuckets))
	var r cacheRecord
	for i := range b.slots {
		if live(i) {
			b.slots[i].load(&r)
			next.slots[next.allocSlot(r.digest)].store(&r)
		}
	}
	return next
}
