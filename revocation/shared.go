package revocation

import (
	"strings"
	"sync/atomic"
)

// shared caches the hashes of values that many tokens have in common, such as their client. It keeps the first values that it sees. Each view has new caches.
type shared struct {
	slots [16]atomic.Pointer[hashed]
}

// hashed is a value with the high half of its hash.
type hashed struct {
	value string
	hi    uint64
}

// sharedPlace returns the place of the only claim beside the issuer, if many tokens share its values. Otherwise it returns -1.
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

func (s *shared) slot(value string) *atomic.Pointer[hashed] {
	h := uint(len(value))
	if h > 0 {
		h += uint(value[h-1]) + uint(value[h/2])<<2
	}
	return &s.slots[h%uint(len(s.slots))]
}

// learn caches the hash of a value, if there is room.
func (s *shared) learn(v *Value, hi uint64) {
	if v.kind == KindString {
		if slot := s.slot(v.s); slot.Load() == nil {
			slot.CompareAndSwap(nil, &hashed{strings.Clone(v.s), hi})
		}
	}
}
