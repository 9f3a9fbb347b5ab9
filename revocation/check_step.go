package revocation

import (
	"strings"
	"sync/atomic"
)

// step is one lookup of a check: the records of a shape and a group of classes under one key.
type step struct {
	horizon *atomic.Uint32      // Unix second after which all of the step's records are gone
	prefix  prefix              // SipHash state after the names and, in a [route], the issuer
	places  [maxShapeNames]int8 // index in Claims.known of each claim that is still to be hashed, or -1
	n       int8                // number of these claims
	only    int8                // fast path: index in Claims.known of the only claim to hash; else -1
	shared  *hashCache          // cache of hashes, in a route; may be nil
	tweak   Fingerprint
	names   []claimName
	shape   *shape
	class   Class
	slot    uint8 // slot of the fingerprint key in the ring
	sharing sharing
	lane    uint8 // in a route, the bit of its lane: see [lanes]; 0: none
}

func newStep(s *shape, slot uint8) step {
	made := step{
		only: -1, prefix: s.starts[slot].asPrefix(), n: int8(len(s.names)), names: s.names, shape: s, slot: slot,
		sharing: sharingOf(s.names),
	}
	for i, n := range s.names {
		made.places[i] = n.known
	}
	return made
}

// of specialises the step for the tokens of one issuer. If iss is the first claim, it is hashed here once.
func (s step) of(issuer *Value) step {
	if s.n > 0 && s.places[0] == placeIssuer {
		s.prefix = s.prefix.with(issuer)
		copy(s.places[:], s.places[1:])
		s.names = s.names[1:]
		s.n--
	}
	s.only = s.sharedPlace()
	if s.only >= 0 {
		s.shared = new(hashCache)
	} else if s.n == 1 {
		s.only = s.places[0]
	}
	return s
}

// hash returns the SipHash state after the token's values. If claims are arrays, elems counts the combinations of their
// elements, and elem selects one. Otherwise elems is -1. outcome is KindMissing if a claim is missing, so that nothing
// can match. It is KindUnusable if a claim cannot be compared, and KindString otherwise.
func (s *step) hash(c *Claims, elem int32) (state sip, elems int32, outcome Kind) {
	elems, outcome = -1, KindString
	p := &s.prefix
	var room prefix
	for i := range s.n {
		var v *Value
		if place := s.places[i]; place >= 0 {
			v = &c.known[place]
			if v.kind == KindMissing {
				v = c.implied(place)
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
			elems = int32(min(int64(max(elems, 1))*int64(len(list)), maxCombinations+1))
			v, elem = &list[elem%int32(len(list))], elem/int32(len(list))
			if !v.scalar() {
				outcome = KindUnusable
			}
		case v.kind == KindUnusable:
			outcome = KindUnusable
		}
		if i == s.n-1 {
			return p.last(v), elems, outcome
		}
		room = p.with(v)
		p = &room
	}
	return p.end(), elems, outcome
}

// high is [step.hash] for the high half of the hash alone. It has the fast paths of [Pending.fill].
func (s *step) high(c *Claims, elem int32) (hi uint64, elems int32, outcome Kind) {
	if s.only >= 0 && c.known[s.only].kind == KindString {
		text := c.known[s.only].s
		if s.shared != nil {
			if h := s.shared.slot(text).Load(); h != nil && h.value == text {
				return h.hi, -1, KindString
			}
		} else if len(text) >= 8 {
			return s.prefix.highOf(text, new(sip)), -1, KindString
		}
	}
	state, elems, outcome := s.hash(c, elem)
	hi, _ = state.high()
	if s.shared != nil && outcome == KindString {
		s.shared.learn(&c.known[s.only], hi)
	}
	return hi, elems, outcome
}

// sharedPlace returns the index in Claims.known of the step's only claim besides iss, if many tokens share that claim's
// values. Otherwise it returns -1.
func (s *step) sharedPlace() int8 {
	found := int8(-1)
	for _, place := range s.places[:s.n] {
		switch place {
		case placeIssuer:
		case placeClient, placeTenant, placeParty, placeAudience, placeKey:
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
// never evicts; each new view starts with empty caches.
type hashCache struct {
	slots [16]atomic.Pointer[cachedHash]
}

type cachedHash struct {
	value string
	hi    uint64
}

func (s *hashCache) slot(value string) *atomic.Pointer[cachedHash] {
	h := uint(len(value))
	if h > 0 {
		h += uint(value[h-1]) + uint(value[h/2])<<2
	}
	return &s.slots[h%uint(len(s.slots))]
}

// learn caches hi as the hash of v, unless v's cache entry is taken.
func (s *hashCache) learn(v *Value, hi uint64) {
	if v.kind == KindString {
		if slot := s.slot(v.s); slot.Load() == nil {
			slot.CompareAndSwap(nil, &cachedHash{strings.Clone(v.s), hi})
		}
	}
}
