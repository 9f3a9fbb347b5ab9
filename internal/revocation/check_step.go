package revocation

import (
	"strings"
	"sync/atomic"
)

// step describes one lookup of a check. It finds the records of one [Shape] and one class, under one fingerprint key.
// Blocks and unblocks count as one class. Some fields are set only by [step.forIssuer] and [lanes.assign].
type step struct {
	// horizon is the Unix second after which all of the step's records are gone. It is shared with the [shapeClass].
	horizon *atomic.Uint32
	// prefix is the SipHash state after the claim names, and after the issuer if forIssuer has hashed that.
	prefix hashPrefix
	// claimPlaces has the index in Claims.known of each claim that is still to be hashed, or -1 if it is not well
	// known.
	claimPlaces [maxShapeNames]int8
	// claimCount is the number of claims that prefix does not include yet: the length of names, and the used length of
	// claimPlaces.
	claimCount int8
	// soleClaimPlace is the index in Claims.known of the step's only claim besides iss. Such a step can take the fast
	// paths. It is -1 if there is not exactly one such claim, if that claim is not well known, and in steps that are
	// not specialized for an issuer.
	soleClaimPlace int8
	// hashCache has hashes for the claim at soleClaimPlace. It is nil unless many tokens share the values of that
	// claim.
	hashCache *hashCache
	// tweak is a constant of the shape and class. It is XORed with the hash of the values to give the fingerprint, so
	// that different rules on the same values get different records.
	tweak   Fingerprint
	names   []claimName // the claims that are still to be hashed
	shape   *shape
	class   Class        // the class of the records; ClassBlock includes unblocks
	keySlot uint8        // which of the ring's two fingerprint keys is used: 0 or 1
	sharing valueSharing // how many tokens have the same values in these claims
	laneBit uint8        // 1<<i if the step is hashed in SIMD lane i (see [lanes]), and otherwise 0
}

// newStep returns a step that hashes the claims of s under the key in slot. To look up records with it, the caller must
// also set horizon, tweak and class.
func newStep(s *shape, slot uint8) step {
	st := step{
		soleClaimPlace: -1, prefix: s.statesAfterNames[slot].asPrefix(),
		claimCount: int8(len(s.names)), names: s.names, shape: s, keySlot: slot,
		sharing: sharingOf(s.names),
	}
	for i, n := range s.names {
		st.claimPlaces[i] = n.place
	}
	return st
}

// forIssuer returns a copy of s that is specialized for the tokens of one issuer. If iss is the first claim, it is
// hashed here, once for all tokens.
func (s step) forIssuer(issuer *Value) step {
	if s.claimCount > 0 && s.claimPlaces[0] == placeIssuer {
		s.prefix = s.prefix.with(issuer)
		copy(s.claimPlaces[:], s.claimPlaces[1:])
		s.names = s.names[1:]
		s.claimCount--
	}

	s.soleClaimPlace = s.cacheableClaimPlace()
	if s.soleClaimPlace >= 0 {
		s.hashCache = new(hashCache)
	} else if s.claimCount == 1 {
		s.soleClaimPlace = s.claimPlaces[0]
	}
	return s
}

// hash returns the SipHash state after the token's values for the step's claims.
//
// If some of the claims are arrays, elems is the number of combinations of their elements, at most maxCombinations+1,
// and elem selects the combination to hash. Otherwise elems is -1.
//
// outcome is KindMissing if a claim is missing, so that nothing can match. It is KindUnusable if a claim cannot be
// compared. Otherwise it is KindString, whatever the kinds of the values are.
func (s *step) hash(c *Claims, elem int32) (state sip, elems int32, outcome Kind) {
	elems = -1
	outcome = KindString
	p := &s.prefix
	var buf hashPrefix

	for i := range s.claimCount {
		var v *Value
		if place := s.claimPlaces[i]; place >= 0 {
			v = &c.known[place]
			if v.kind == KindMissing {
				v = c.impliedValue(place)
			}
		} else {
			v = c.value(&s.names[i])
		}

		switch {
		case v.kind == KindString:
		case v.kind == KindMissing:
			return state, -1, KindMissing
		case v.kind == KindArray:
			list := c.elements(v)
			if len(list) == 0 {
				return state, 0, KindString
			}
			// elem is a mixed-radix number with one digit for each array. Take the lowest digit.
			elems = int32(min(int64(max(elems, 1))*int64(len(list)), maxCombinations+1))
			v = &list[elem%int32(len(list))]
			elem /= int32(len(list))
			if !v.isScalar() {
				outcome = KindUnusable
			}
		case v.kind == KindUnusable:
			outcome = KindUnusable
		}

		if i == s.claimCount-1 {
			return p.endWith(v), elems, outcome
		}
		buf = p.with(v)
		p = &buf
	}

	return p.end(), elems, outcome // the step has no claim to hash
}

// highHash is like [step.hash], but returns only the high half of the hash, which is all that the Bloom filter needs.
// For a single string claim it uses and fills s.hashCache, or calls the faster [hashPrefix.highOf].
func (s *step) highHash(c *Claims, elem int32) (hi uint64, elems int32, outcome Kind) {
	if s.soleClaimPlace >= 0 && c.known[s.soleClaimPlace].kind == KindString {
		text := c.known[s.soleClaimPlace].s
		if s.hashCache != nil {
			if h := s.hashCache.slot(text).Load(); h != nil && h.value == text {
				return h.hi, -1, KindString
			}
		} else if len(text) >= 8 {
			return s.prefix.highOf(text, new(sip)), -1, KindString
		}
	}

	state, elems, outcome := s.hash(c, elem)
	hi, _ = state.high()
	if s.hashCache != nil && outcome == KindString {
		s.hashCache.add(&c.known[s.soleClaimPlace], hi)
	}
	return hi, elems, outcome
}

// cacheableClaimPlace returns the index in Claims.known of the step's only claim besides iss, if many tokens share that
// claim's values, as they do a client id. Otherwise it returns -1.
func (s *step) cacheableClaimPlace() int8 {
	found := int8(-1)
	for _, place := range s.claimPlaces[:s.claimCount] {
		switch place {
		case placeIssuer:
		case placeClient, placeTenant, placeAZP, placeAudience, placeKID:
			if found >= 0 {
				return -1
			}
			found = place
		default:
			return -1
		}
	}
	return found
}

// hashCache caches the hashes of claim values that many tokens share, such as a client id. It is direct-mapped and
// never evicts; each new snapshot starts with empty caches.
type hashCache struct {
	slots [16]atomic.Pointer[cachedHash]
}

// cachedHash is an entry of a [hashCache]. It is immutable.
type cachedHash struct {
	value string
	hi    uint64 // high half of the hash of value, before step.tweak is XORed into it
}

// slot returns the only slot in which value can be cached. It may hold another value.
func (s *hashCache) slot(value string) *atomic.Pointer[cachedHash] {
	h := uint(len(value))
	if h > 0 {
		h += uint(value[h-1]) + uint(value[h/2])<<2
	}
	return &s.slots[h%uint(len(s.slots))]
}

// add caches hi as the hash of v. It does nothing if v is not a string, or if its slot is taken.
func (s *hashCache) add(v *Value, hi uint64) {
	if v.kind == KindString {
		if slot := s.slot(v.s); slot.Load() == nil {
			slot.CompareAndSwap(nil, &cachedHash{strings.Clone(v.s), hi})
		}
	}
}
