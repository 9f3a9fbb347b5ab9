package revocation

import (
	"math/bits"
)

// hashPrefix is a SipHash state that has absorbed the claim names of a match and some of its values. SipHash absorbs
// words of 8 bytes, and a value can end in the middle of one, so the state includes the bytes that are left over.
//
// Its methods are on the path of every check. They repeat the SipHash rounds instead of sharing a helper, because a
// function call would take longer than the rounds do.
type hashPrefix struct {
	sip
	rest     uint64 // the bytes of the next, incomplete word, from the low end
	restBits uint32 // the number of bits in rest: a multiple of 8 below 64
	size     uint32 // the length of the message so far, in bytes
}

// hash returns the hash of scalar claim values, before [tweak] is applied. s has absorbed the claim names.
func (s sip) hash(values []*Value) Fingerprint {
	p := s.asPrefix()
	for _, v := range values {
		p = p.with(v)
	}
	return p.sum()
}

// asPrefix converts a state from [Key.stateAfterNames], which has absorbed only the names, to a hashPrefix.
func (s sip) asPrefix() hashPrefix { return hashPrefix{sip: s, size: namesHashSize} }

// with returns the state after absorbing the claim value v. It does not change p.
func (p *hashPrefix) with(v *Value) hashPrefix {
	var q hashPrefix
	q.v0, q.v1, q.v2, q.v3, q.rest, q.restBits, q.size = p.absorb(v)
	return q
}

// sum returns the fingerprint of the message so far.
func (p *hashPrefix) sum() Fingerprint { return p.end().fingerprint() }

// end absorbs the final word, which has the leftover bytes and the length of the message. It returns the state from
// which the hash is finalized.
func (p *hashPrefix) end() sip {
	s := p.sip
	s.absorbWord(p.rest | uint64(p.size)<<56)
	return s
}

// endWith is [hashPrefix.with] followed by [hashPrefix.end]: it absorbs v as the last value of the message.
func (p *hashPrefix) endWith(v *Value) sip {
	v0, v1, v2, v3, rest, _, size := p.absorb(v)
	rest |= uint64(size) << 56
	v3 ^= rest
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	return sip{v0 ^ rest, v1, v2, v3}
}

// highOf absorbs text as the last value and returns the high 64 bits of the 128-bit hash. It stores in *tail the state
// from which [sip.low] computes the other 64, should the caller need them. text must have at least eight bytes, as most
// ids do. highOf does the work of [hashPrefix.endWith] and [sip.high] in one function, so that the state stays in
// registers.
func (p *hashPrefix) highOf(text string, tail *sip) uint64 {
	v0, v1, v2, v3 := p.v0, p.v1, p.v2, p.v3

	// Add three bytes to the incomplete word w: the type, and the length in big-endian order.
	head := uint64(KindString) | uint64(bits.ReverseBytes16(uint16(len(text))))<<8
	w, used := p.rest|head<<(p.restBits&63), p.restBits+24
	if used >= 64 {
		v3 ^= w
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0 ^= w
		w, used = head>>(-p.restBits&63), used-64
	}

	// Fill w from the start of text, and absorb all complete words. last is the final word: the bytes that will be left
	// over, and the length of the message.
	w |= uint64At(text, 0) << (used & 63)
	size := p.size + 3 + uint32(len(text))
	last := uint64At(text, len(text)-8)>>1>>(63-size%8*8) | uint64(size)<<56
	for at := 8 - int(used/8); ; at += 8 {
		v3 ^= w
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0 ^= w
		if at > len(text)-8 {
			break
		}
		w = uint64At(text, at)
	}

	v3 ^= last
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0 ^= last

	// Finalize, as in sip.high.
	v2 ^= 0xee
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	*tail = sip{v0, v1, v2, v3}
	return v0 ^ v1 ^ v2 ^ v3
}

// absorb adds a value (type, length, bytes) to the message, and returns the fields of the resulting hashPrefix. It does
// not change p.
func (p *hashPrefix) absorb(v *Value) (v0, v1, v2, v3, rest uint64, used, size uint32) {
	v0, v1, v2, v3, rest, used = p.v0, p.v1, p.v2, p.v3, p.rest, p.restBits
	text := v.s
	length := len(text)
	if v.kind != KindString {
		length = 8
	}
	size = p.size + 3 + uint32(length)

	// Add three bytes: the type, and the length in big-endian order.
	w := uint64(v.kind) | uint64(length>>8)<<8 | uint64(length&0xff)<<16
	rest |= w << (used & 63)
	used += 24
	if used >= 64 {
		v3 ^= rest
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0 ^= rest
		used -= 64
		rest = w >> ((24 - used) & 63)
	}

	// Add the first eight bytes of the value, or all of a shorter one. They complete at most one word.
	switch {
	case v.kind != KindString:
		w = bits.ReverseBytes64(uint64(v.n))
	case length >= 8:
		w = uint64At(text, 0)
	default:
		w = 0
		for i := range length {
			w |= uint64(text[i]) << (8 * i & 63)
		}
	}
	rest |= w << (used & 63)
	used += 8 * uint32(min(length, 8))
	if used < 64 {
		return v0, v1, v2, v3, rest, used, size
	}
	v3 ^= rest
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
	v0 ^= rest
	used -= 64
	if length <= 8 {
		return v0, v1, v2, v3, w >> 1 >> ((8*uint32(length) - used - 1) & 63), used, size
	}

	// From here on, message words can be read directly from the string. Its last bytes are left over for the next word.
	at := 8 - int(used/8)
	for ; at <= length-8; at += 8 {
		w = uint64At(text, at)
		v3 ^= w
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3)
		v0 ^= w
	}
	used = 8 * uint32(length-at)
	return v0, v1, v2, v3, uint64At(text, length-8) >> 1 >> ((63 - used) & 63), used, size
}
