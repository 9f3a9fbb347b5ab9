package revocation

import (
	"math"
	"math/bits"
	"slices"
)

// Most lookups of a check hash one id of the token: its jti, sid or sub. This file computes up to four such hashes at
// once, each in one 64-bit lane of a SIMD register. The assembly in check_lanes_amd64.s and check_lanes_amd64.h reads
// the fields of lanes and laneHashes by name, through go_asm.h.

// hashKernel names an implementation of [lanes.hash]: plain Go, or assembly for one SIMD instruction set. A processor
// that supports one also supports those with lower numbers.
type hashKernel uint8

const (
	kernelPortable hashKernel = iota
	kernelAVX2
	kernelAVX512
)

// laneCount is the number of 64-bit lanes in a 256-bit vector.
const laneCount = 4

// lanes holds the inputs for hashing up to laneCount ids of a token at once, each in one 64-bit lane of a SIMD
// register. A lane serves one lookup [step] that hashes only jti, sid or sub. Each array has an element for each lane,
// so that one instruction loads all of them. If there are fewer such steps than lanes, the spare lanes repeat the used
// ones.
type lanes struct {
	kernel         hashKernel       // the implementation that hash uses
	n              uint8            // number of lanes in use
	spillCount     uint8            // number of lanes, spare ones included, in which spillMask is set
	coversAllSteps bool             // every step of the issuer has a lane, so a check needs no other lookups
	coversTokens   bool             // the same for a check that passes more than ids: see [Claims.isWhole]
	places         [laneCount]uint8 // index in Claims.known of the claim that each lane hashes
	steps          [laneCount]*step // the step of each lane; nil in spare lanes

	// The remaining fields precompute, for each lane, what [hashPrefix.highOf] derives from the step's prefix. SipHash
	// absorbs words of 8 bytes, and a prefix may end inside a word. A string is hashed as a header of three bytes, with
	// its type and length, followed by its text.
	tweak          [laneCount]uint64    // high half of step.tweak, which is XORed into the finished hash
	v              [4][laneCount]uint64 // the four words of the SipHash state
	partialWord    [laneCount]uint64    // the prefix's last, incomplete word, with the type byte appended
	usedBits       [laneCount]uint64    // number of bits in partialWord before the type byte
	freeBits       [laneCount]uint64    // 64 - usedBits
	spillMask      [laneCount]uint64    // all ones if the header fills partialWord or spills into the next word
	textShift      [laneCount]uint64    // the bit at which the text begins in its first word
	firstBytes     [laneCount]uint64    // number of bytes of the text that go into that word
	sizeBeforeText [laneCount]uint64    // length of the prefix and the header, in bytes
}

// laneHashes holds the hashes of a token's ids, one for each of the [lanes], as [lanes.hash] computes them.
type laneHashes struct {
	keys [laneCount]uint64    // the keys for the Bloom filter: the high halves of the fingerprints
	v    [4][laneCount]uint64 // the SipHash states from which [sip.low] computes the low halves

	// hashed and deferred are masks with bit i for lane i. A lane that is in neither cannot match a record: its claim
	// is missing, or [Table.CheckInto] has cleared its bit in hashed because the Bloom filter rules it out.
	hashed   uint8 // lanes whose entries in keys and v are valid
	deferred uint8 // lanes whose claim is an array or cannot be compared, and is left to [Pending.addProbes]
}

// assign gives a lane to each of the first laneCount steps that hash only jti, sid or sub, and sets their lane field.
func (l *lanes) assign(steps []step) {
	byJTI := 0 // the steps for lookups of a jti, which most logouts add
	for i := range steps {
		s := &steps[i]
		if s.shape != nil && s.shape.isForJTILookups() {
			byJTI++
		}
		if l.n < laneCount &&
			(s.soleClaimPlace == placeJTI || s.soleClaimPlace == placeSession || s.soleClaimPlace == placeUser) {
			l.steps[l.n] = s
			s.laneBit = 1 << l.n
			l.n++
		}
	}
	l.coversAllSteps = int(l.n) == len(steps)
	l.coversTokens = int(l.n)+byJTI == len(steps)
	if l.n > 1 { // one lane is faster in scalar registers
		l.kernel = bestKernel()
	}

	// Precompute the inputs of all lanes, including the spare ones. The numbers 3 and 24 are the size, in bytes and in
	// bits, of the header (type and length) that is hashed before a string.
	for i := 0; i < laneCount && l.n > 0; i++ {
		s := l.steps[i%int(l.n)]
		p := &s.prefix
		used := uint64(s.prefix.restBits)

		l.places[i] = uint8(s.soleClaimPlace)
		l.tweak[i] = s.tweak.Hi
		l.v[0][i], l.v[1][i], l.v[2][i], l.v[3][i] = p.v0, p.v1, p.v2, p.v3
		l.partialWord[i] = p.rest | uint64(KindString)<<used
		l.usedBits[i] = used
		l.freeBits[i] = 64 - used
		l.textShift[i] = (used + 24) % 64
		l.sizeBeforeText[i] = uint64(p.size + 3)
		l.firstBytes[i] = 8 - l.textShift[i]/8
		if used+24 >= 64 {
			l.spillMask[i] = math.MaxUint64
			l.spillCount++
		}
	}
}

// hash computes the hashes of the token's claims for all lanes, and stores them in *h.
func (l *lanes) hash(c *Claims, h *laneHashes) {
	h.hashed = 1<<(l.n&7) - 1 // all lanes in use
	h.deferred = 0
	todo := h.hashed // the lanes that are left to the scalar code

	// Hash the long strings with the SIMD kernel, if there are any.
	if l.kernel != kernelPortable {
		todo = 0
		text := func(i int) *string {
			if v := &c.known[l.places[i]]; v.isLongString() {
				return &v.s
			}
			todo |= 1 << i
			return &dummyText
		}
		a, b, c, d := text(0), text(1), text(2), text(3)
		todo &= h.hashed
		if todo != h.hashed {
			hashLanes(l, a, b, c, d, h)
		}
	}

	// Hash the other values one by one.
	for ; todo != 0; todo &= todo - 1 {
		i := bits.TrailingZeros8(todo) % laneCount
		var hi uint64
		var tail sip
		switch v := &c.known[l.places[i]]; {
		case v.isLongString():
			hi = l.steps[i].prefix.highOf(v.s, &tail)
		case v.isScalar():
			hi, tail = l.steps[i].prefix.endWith(v).high()
		case v.kind != KindMissing:
			h.deferred |= 1 << i
			fallthrough
		default:
			h.hashed &^= 1 << i
		}
		h.set(i, hi^l.tweak[i], tail)
	}
}

// isLongString reports whether v is a string of at least 8 bytes, which the fast hash functions can read in whole
// words.
func (v *Value) isLongString() bool { return v.kind == KindString && len(v.s) >= 8 }

// dummyText stands in for a claim that the assembly cannot hash, because it needs a string of at least 8 bytes in every
// lane. The hash of dummyText is not used.
var dummyText = "........"

// set stores the result of lane i: its key for the Bloom filter, and the SipHash state that yields the low half.
func (h *laneHashes) set(i int, key uint64, tail sip) {
	h.keys[i] = key
	h.v[0][i], h.v[1][i], h.v[2][i], h.v[3][i] = tail.v0, tail.v1, tail.v2, tail.v3
}

// high returns the high half of the hash that was computed for the step s, before s.tweak is XORed into it.
func (h *laneHashes) high(s *step) uint64 {
	return h.keys[bits.TrailingZeros8(s.laneBit)%laneCount] ^ s.tweak.Hi
}

// low returns the low half of the hash that was computed for the step s, before s.tweak is XORed into it.
func (h *laneHashes) low(s *step) uint64 {
	i := bits.TrailingZeros8(s.laneBit) % laneCount
	return sip{h.v[0][i], h.v[1][i], h.v[2][i], h.v[3][i]}.low()
}

// isForJTILookups reports whether the records of this shape revoke a jti for givenOnlyIDs or givenSomeClaims.
func (s *Shape) isForJTILookups() bool {
	names := []string{"iss", "jti", tokenGivenInput}
	return slices.Equal(s.Names, names) || slices.Equal(s.Names, names[1:])
}
