package bloom

import (
	"math/bits"
	"sync/atomic"
)

// SegmentLine is the number of 64-bit words in one line of a segment. A segment is a blocked Bloom filter, and a line
// is one of its blocks, with the size of a CPU cache line.
const SegmentLine = 8

// SegmentBits is the number of bits per key in a segment. Each key sets one bit in each word of one line. With 12 bits
// per key about one absent key in 230 gives "maybe".
const SegmentBits = 12

// A segment is a blocked Bloom filter (Putze, Sanders, Singler: Cache-, Hash- and Space-Efficient Bloom Filters, 2007).
// It is a slice of whole lines that the caller allocates, so it can be outside the Go heap. SegmentHas and SegmentAdd
// may be called concurrently. SegmentHas sees every key that was added before its call.

// SegmentIndex returns the word offset of the line that the hash lo selects among the given number of lines.
func SegmentIndex(lo uint64, lines uint64) uint64 {
	line, _ := bits.Mul64(lo, lines)
	return line * SegmentLine
}

// SegmentHas returns false if the key with the hash hi was certainly not added to line, and true if it may have been.
func SegmentHas(line *[SegmentLine]uint64, hi uint64) bool {
	x := hi * fibonacciMultiplier
	x ^= x >> 32
	// The first four words reject 19 of 20 absent keys, so this branch is predictable.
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

// SegmentAdd adds the key with the hash hi to line, which the caller has chosen with [SegmentIndex].
func SegmentAdd(line *[SegmentLine]uint64, hi uint64) {
	x := hi * fibonacciMultiplier
	x ^= x >> 32
	for i := range line {
		if bit := uint64(1) << (x & 63); atomic.LoadUint64(&line[i])&bit == 0 {
			atomic.OrUint64(&line[i], bit)
		}
		x >>= 6
	}
}

// SegmentFill is like [SegmentAdd], but uses no atomic instructions. No other goroutine may access line meanwhile.
func SegmentFill(line *[SegmentLine]uint64, hi uint64) {
	x := hi * fibonacciMultiplier
	x ^= x >> 32
	for i := range line {
		line[i] |= 1 << (x & 63)
		x >>= 6
	}
}

// fibonacciMultiplier is the multiplier of Fibonacci hashing: 2^64 divided by the golden ratio, and odd. A caller may
// use one hash to choose both the line and the bits in it. Multiplying the hash keeps the two choices independent.
const fibonacciMultiplier = 0x9e3779b97f4a7c15
