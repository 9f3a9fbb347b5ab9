package revocation

import (
	"slices"
	"time"
)

// Limits of a [Lease].
const (
	LongestLease = 5 * time.Minute
	MaxSlots     = 64 // most hashes computed for one token; beyond that its verdict is not cached
)

// Lease says how long a verdict may be cached, unless [Everything] or one of the slots changes. The zero Lease forbids
// caching. For revokd's own packages only.
type Lease struct {
	For   time.Duration
	Slots []Slot
}

// Lease returns how long a verdict may be cached. The caller must have read the position of [Table.Changes] before the
// check. wall is the wall clock, and now the same without forward jumps, in milliseconds. For revokd's own packages
// only.
func (t *Table) Lease(c *Claims, verdict Status, wall, now int64) Lease {
	left := LongestLease.Milliseconds()
	if c.hasExp {
		left = min(left, c.exp-max(wall, now))
	}
	if left <= 0 || verdict == Unknown {
		return Lease{}
	}
	// Time alone changes a verdict in two ways. A token that grows too old stays so, and comparing the verdicts at both
	// ends of the lease detects that. Expiring records can flip a verdict back and forth, so the lease ends when the
	// first of them expires.
	ends := firstEnd{table: t, now: now, at: now + left}
	if t.CheckWith(c, now, &ends).Status != verdict {
		return Lease{}
	}
	left = ends.at - now
	for left > 0 && t.Check(c, now+left-1).Status != verdict {
		left /= 2
	}
	slots, ok := t.slots(c, unixSeconds(now))
	if !ok || left <= 0 {
		return Lease{}
	}
	return Lease{time.Duration(left) * time.Millisecond, slots}
}

// firstEnd is a [Rest] that has no records and only observes a check. It lowers at to the first time at which a record
// that the check reads expires.
type firstEnd struct {
	table   *Table
	now, at int64
}

func (e *firstEnd) Held(f Fingerprint) (Record, Holding) {
	if !e.table.store.Filter().MayHave(f.Hi) {
		return Record{}, Absent
	}
	if r, ok := e.table.Get(f, e.now); ok {
		last := e.table.deadline(r.RetainUntil())
		if r.Class == ClassBlock && r.ExpiresAt >= unixSeconds(e.now) {
			last = r.ExpiresAt
		}
		e.at = min(e.at, (int64(last)+1)*1000)
	}
	return Record{}, Absent
}

// slots returns the invalidation buckets ([Slot]) of all records that a check of the token could ever read. ok is false
// if there are too many, or if a record under another slot could change the verdict.
func (t *Table) slots(c *Claims, now uint32) (slots []Slot, ok bool) {
	l := slotList{view: t.snapshot.Load(), changes: t.Changes(), now: now, slots: make([]Slot, 0, 8)}
	ok = l.addAll(c)
	for _, a := range c.actors() {
		named := a // an actor without iss has its token's issuer
		if a.known[placeIssuer].kind == KindMissing {
			named = c
		}
		ok = ok && l.addAll(a.under(l.view.policy.settings(named.Issuer())))
	}
	slices.Sort(l.slots)
	return slices.Compact(l.slots), ok
}

type slotList struct {
	view    *snapshot
	changes *Changes
	now     uint32
	hashes  int
	slots   []Slot
}

// addAll adds the slots of a token or an actor for every shape that has ever had a record. It can skip other shapes,
// because the first record of a shape invalidates all verdicts. It cannot skip a shape whose records have expired,
// because the next record invalidates only its own slot.
func (l *slotList) addAll(c *Claims) bool {
	var last []string // shapes with the same names are adjacent, and have the same slots
	for _, s := range l.view.shapes {
		if s.Keep || len(s.classes) == 0 || c.token() != nil && !c.canMatchActor(s.names) {
			continue
		}
		if !slices.Equal(last, s.Names) && !l.add(s, c) {
			return false
		}
		last = s.Names
		for _, k := range s.keeps {
			if !l.add(k, c) {
				return false
			}
		}
	}
	return true
}

// add adds the slots for one shape under both fingerprint keys, because a withdrawal under one key can lift a record
// under the other. It returns false if the verdict must not be cached.
func (l *slotList) add(s *shape, c *Claims) bool {
	for key := range uint8(2) {
		if l.view.ring.keys[key].key == (Key{}) {
			continue
		}
		step := newStep(s, key)
		for i, n := int32(0), int32(1); i < n; i++ {
			state, elems, outcome := step.hash(c, i)
			if outcome == KindMissing || elems == 0 {
				return true
			}
			// If a claim has no hash (an object, say), a record of this shape in any slot can make the token Unknown,
			// so do not cache. Keeps (exemptions) cannot: they just do not apply.
			if outcome == KindUnusable && !s.Keep {
				return false
			}
			l.hashes++
			if l.hashes > MaxSlots {
				return false
			}
			n = elems
			if outcome == KindString {
				l.slots = append(l.slots, l.changes.slot(state.fingerprint().Lo))
			}
		}
	}
	return true
}
