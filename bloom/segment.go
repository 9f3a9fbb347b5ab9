package bloom

import (
	"math/bits"
	"sync/atomic"
)

// SegmentLine is the number of words of a segment's line: one cache line of 64 bytes.
const SegmentLine = 8

// SegmentBits is the number of bits per key in a segment. Each key sets one bit in each word of one line. With 12 bits per key about one absent key in 230
// gives "maybe".
const SegmentBits = 12

// A segment is a blocked Bloom filter (Putze, Sanders, Singler: Cache-, Hash- and Space-Efficient Bloom Filters, 2007). It is a slice of whole lines that the
// caller allocates, so it can be outside the Go heap. SegmentHas and SegmentAdd may be called concurrently. SegmentHas sees every key that was added before its
// call.

// SegmentIndex returns the index of the first word of a key's line, in a segment with this number of lines.
func SegmentIndex(lo uint64, lines uint64) uint64 {
	line, _ := bits.Mul64(lo, lines)
	return line * SegmentLine
}

// SegmentHas returns false if the key is certainly not in its line, and true if it may be.
func SegmentHas(line *[SegmentLine]uint64, hi uint64) bool {
	x := hi * segmentMix
	x ^= x >> 32
	// Four words exclude 19 of 20 absent keys, so the processor guesses right.
	if atomic.LoadUint64(&line[0])>>(x&63)&
		(atomic.LoadUint64(&line[1])>>(x>>6&63))&
		(atomic.LoadUint64(&line[2])>>(x>>12&63))&
		(atomic.LoadUint64(&line[3])>>(x>>18&63))&1 == 0 {
		return false
	}
	return atomic.LoadUint64(&line[4])>>(x>>24&63)&
		(atomic.LoadUint64(&line[5])>>(x>>30&63))&
		(atomic.LoadUint64(&line[6])>>(x>>36&63))&
		(atomic.LoadUint64(&line[7])>>(x>>42&63))&1 != 0
}

// SegmentAdd adds a key to its line.
func SegmentAdd(line *[SegmentLine]uint64, hi uint64) {
	x := hi * segmentMix
	x ^= x >> 32
	for i := range line {
		if bit := uint64(1) << (x & 63); atomic.LoadUint64(&line[i])&bit == 0 {
			atomic.OrUint64(&line[i], bit)
		}
		x >>= 6
	}
}

// SegmentFill is [SegmentAdd] without atomic instructions, for the only writer of a line.
func SegmentFill(line *[SegmentLine]uint64, hi uint64) {
	x := hi * segmentMix
	x ^= x >> 32
	for i := range line {
		line[i] |= 1 << (x & 63)
		x >>= 6
	}
}

// segmentMix spreads the bits of a key's half, whose top bits have already chosen a shard and a bucket. It is 2^64 divided by the golden ratio, and odd.
const segmentMix = 0x9e3779b97f4a7c15
