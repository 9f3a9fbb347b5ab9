package revocation

import (
	"encoding/binary"
	"math/bits"
)

// sip is the state of SipHash-2-4 with 128 bits of output (Aumasson and Bernstein 2012). This package has its own
// implementation because a check hashes many values after the same names: the state after the names is kept, and only
// the values are hashed again. Tests compare it with github.com/dchest/siphash.
type sip struct{ v0, v1, v2, v3 uint64 }

// newSip returns the initial state for the key k. The constants are those of the SipHash specification.
func newSip(k Key) sip {
	k0, k1 := binary.LittleEndian.Uint64(k[:8]), binary.LittleEndian.Uint64(k[8:])
	return sip{
		k0 ^ 0x736f6d6570736575,
		k1 ^ 0x646f72616e646f6d ^ 0xee,
		k0 ^ 0x6c7967656e657261,
		k1 ^ 0x7465646279746573,
	}
}

// afterAbsorbing returns the state after absorbing the 16 bytes of p.
func (s sip) afterAbsorbing(p [16]byte) sip {
	s.absorbWord(binary.LittleEndian.Uint64(p[:8]))
	s.absorbWord(binary.LittleEndian.Uint64(p[8:]))
	return s
}

// absorbWord absorbs one 8-byte word of the message.
func (s *sip) absorbWord(m uint64) {
	s.v3 ^= m
	s.v0, s.v1, s.v2, s.v3 = sipRound(s.v0, s.v1, s.v2, s.v3)
	s.v0, s.v1, s.v2, s.v3 = sipRound(s.v0, s.v1, s.v2, s.v3)
	s.v0 ^= m
}

// sum absorbs the rest of a message and returns its hash. words are the remaining complete 8-byte words. last is
// SipHash's final word, which has any leftover bytes, and the length of the message in its top byte.
func (s sip) sum(words []uint64, last uint64) Fingerprint {
	v0, v1, v2, v3 := s.v0, s.v1, s.v2, s.v3
	for _, m := range words {
		v3 ^= m
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0 ^= m
	}
	s = sip{v0, v1, v2, v3}
	s.absorbWord(last)
	return s.fingerprint()
}

// high finalizes the first 64 bits of the hash, and returns the state from which low computes the other 64. s must have
// absorbed the whole message.
func (s sip) high() (uint64, sip) {
	v0, v1, v2, v3 := s.v0, s.v1, s.v2^0xee, s.v3
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	return v0 ^ v1 ^ v2 ^ v3, sip{v0, v1, v2, v3}
}

// low returns the second 64 bits of the hash. s must be the state that [sip.high] has returned.
func (s sip) low() uint64 {
	v0, v1, v2, v3 := s.v0, s.v1^0xdd, s.v2, s.v3
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	return v0 ^ v1 ^ v2 ^ v3
}

// fingerprint finalizes both halves of the hash. s must have absorbed the whole message.
func (s sip) fingerprint() Fingerprint {
	hi, rest := s.high()
	return Fingerprint{hi, rest.low()}
}

// sipRound is one SipRound of the specification.
func sipRound(v0, v1, v2, v3 uint64) (_, _, _, _ uint64) {
	v0 += v1
	v2 += v3
	v1 = bits.RotateLeft64(v1, 13) ^ v0
	v3 = bits.RotateLeft64(v3, 16) ^ v2
	v0 = bits.RotateLeft64(v0, 32)
	v2 += v1
	v0 += v3
	v1 = bits.RotateLeft64(v1, 17) ^ v2
	v3 = bits.RotateLeft64(v3, 21) ^ v0
	v2 = bits.RotateLeft64(v2, 32)
	return v0, v1, v2, v3
}
