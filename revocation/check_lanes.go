package revocation

import (
	"math"
	"math/bits"
)

// kernel is an implementation of [lanes.hash]. A processor that has one has all before it.
type kernel uint8

const (
	kernelPortable kernel = iota
	kernelAVX2
	kernelAVX512
)

// laneCount is the number of 64-bit lanes in a 256-bit vector.
const laneCount = 4

// lanes has the first steps of a route that hash only jti, sid or sub. Their prefixes are transposed, so that one SIMD
// instruction advances SipHash for all of them. Spare lanes repeat the used ones.
type lanes struct {
	kernel   kernel
	n        uint8 // lanes in use
	spilling uint8 // lanes in which spills is set
	complete bool  // the route has no step without a lane
	places   [laneCount]uint8
	steps    [laneCount]*step

	// What [prefix.highOf] derives from its prefix. A string is hashed after three bytes with its type and length.
	tweak  [laneCount]uint64
	v      [4][laneCount]uint64 // SipHash state
	rest   [laneCount]uint64    // the incomplete word, with the type appended
	used   [laneCount]uint64    // its bits before the type
	free   [laneCount]uint64    // 64 - used
	spills [laneCount]uint64    // all ones if type and length complete that word
	shift  [laneCount]uint64    // the bit of a word at which the text begins
	at     [laneCount]uint64    // the bytes of the text that complete that word
	size   [laneCount]uint64    // of the message without the text
}

// laneHashes is the result of [lanes.hash]. The masks have a bit for each lane.
type laneHashes struct {
	keys [laneCount]uint64    // for the Bloom filter: the high halves of the fingerprints
	v    [4][laneCount]uint64 // the states for [sip.low]

	hashed uint8
	others uint8 // the value is an array or cannot be compared, and is left to [Pending.addProbes]
}

// assign gives lanes to the steps of a route.
func (l *lanes) assign(steps []step) {
	for i := range steps {
		s := &steps[i]
		if l.n < laneCount && (s.only == placeID || s.only == placeSession || s.only == placeUser) {
			l.steps[l.n], s.lane = s, 1<<l.n
			l.n++
		}
	}
	l.complete = int(l.n) == len(steps)
	if l.n > 1 { // one lane is faster in scalar registers
		l.kernel = bestKernel()
	}
	for i := 0; i < laneCount && l.n > 0; i++ {
		s := l.steps[i%int(l.n)]
		p, used := &s.prefix, uint64(s.prefix.used)
		l.places[i], l.tweak[i] = uint8(s.only), s.tweak.Hi
		l.v[0][i], l.v[1][i], l.v[2][i], l.v[3][i] = p.v0, p.v1, p.v2, p.v3
		l.rest[i], l.used[i], l.free[i] = p.rest|uint64(KindString)<<used, used, 64-used
		l.shift[i], l.size[i] = (used+24)%64, uint64(p.size+3)
		l.at[i] = 8 - l.shift[i]/8
		if used+24 >= 64 {
			l.spills[i] = math.MaxUint64
			l.spilling++
		}
	}
}

// long reports whether v is a string that can be read in whole words.
func (v *Value) long() bool { return v.kind == KindString && len(v.s) >= 8 }

// filler is what a SIMD kernel hashes in place of a value that is not long.
var filler = "........"

// hash hashes the ids of c.
func (l *lanes) hash(c *Claims, h *laneHashes) {
	h.hashed, h.others = 1<<(l.n&7)-1, 0
	left := h.hashed
	if l.kernel != kernelPortable {
		left = 0
		text := func(i int) *string {
			if v := &c.known[l.places[i]]; v.long() {
				return &v.s
			}
			left |= 1 << i
			return &filler
		}
		a, b, c, d := text(0), text(1), text(2), text(3)
		left &= h.hashed
		if left != h.hashed {
			hashLanes(l, a, b, c, d, h)
		}
	}
	for ; left != 0; left &= left - 1 {
		i := bits.TrailingZeros8(left) % laneCount
		var hi uint64
		var tail sip
		switch v := &c.known[l.places[i]]; {
		case v.long():
			hi = l.steps[i].prefix.highOf(v.s, &tail)
		case v.scalar():
			hi, tail = l.steps[i].prefix.last(v).high()
		case v.kind != KindMissing:
			h.others |= 1 << i
			fallthrough
		default:
			h.hashed &^= 1 << i
		}
		h.set(i, hi^l.tweak[i], tail)
	}
}

func (h *laneHashes) set(i int, key uint64, tail sip) {
	h.keys[i], h.v[0][i], h.v[1][i], h.v[2][i], h.v[3][i] = key, tail.v0, tail.v1, tail.v2, tail.v3
}

// high and low return the halves of the hash in the lane of s, before the tweak.
func (h *laneHashes) high(s *step) uint64 {
	return h.keys[bits.TrailingZeros8(s.lane)%laneCount] ^ s.tweak.Hi
}

func (h *laneHashes) low(s *step) uint64 {
	i := bits.TrailingZeros8(s.lane) % laneCount
	return sip{h.v[0][i], h.v[1][i], h.v[2][i], h.v[3][i]}.low()
}
