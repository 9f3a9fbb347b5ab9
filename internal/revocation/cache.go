package revocation

import (
	"slices"
	"time"
)

// Limits of a [Validity].
const (
	longestValidity = 5 * time.Minute // longest time for which a verdict may be cached
	maxSlots        = 64              // most slots ([Slot]) computed for one token; with more, it gets no validity
)

// Validity says how long a client library may cache a verdict. The library must drop it earlier if [Changes] reports
// [Everything] or one of the Slots. The zero Validity forbids caching.
type Validity struct {
	For   time.Duration // how long the verdict may be cached
	Slots []Slot        // the buckets of all records that could change the verdict
}

// Validity returns how long a verdict may be cached. The caller must have read the position of [Table.Changes] before
// the check, so that no later write goes unnoticed. wall is the wall clock and now the jump-filtered clock, in Unix
// milliseconds.
func (t *Table) Validity(c *Claims, verdict Status, wall, now int64) Validity {
	left := longestValidity.Milliseconds()
	if c.hasExp {
		left = min(left, c.exp-max(wall, now))
	}
	if left <= 0 || verdict == Unknown {
		return Validity{}
	}

	// Time alone changes a verdict in two ways. First, expiring records can flip it back and forth, so the validity
	// ends when the first of them expires.
	observer := expiryObserver{table: t, now: now, firstExpiry: now + left}
	if t.CheckWith(c, now, &observer).Status != verdict {
		return Validity{}
	}
	left = observer.firstExpiry - now

	// Second, the token can exceed the longest allowed age. That is final, so it is enough to check the last moment of
	// the validity, and to halve the validity until the verdict holds there.
	for left > 0 && t.Check(c, now+left-1).Status != verdict {
		left /= 2
	}

	slots, ok := t.slots(c)
	if !ok || left <= 0 {
		return Validity{}
	}
	return Validity{time.Duration(left) * time.Millisecond, slots}
}

// expiryObserver is a [Rest] that has no records and only observes a check, to learn when the first of the records that
// the check reads will expire.
type expiryObserver struct {
	table       *Table
	now         int64 // time of the check, in Unix milliseconds
	firstExpiry int64 // the earliest expiry so far, in Unix milliseconds; starts as the end of the validity
}

// Held notes when the table's record for f stops having an effect. It always reports the record as Absent.
func (e *expiryObserver) Held(f Fingerprint) (Record, Holding) {
	if !e.table.store.Filter().MayHave(f.Hi) {
		return Record{}, Absent
	}

	if r, ok := e.table.Get(f, e.now); ok {
		lastSecond := e.table.deadline(r.RetainUntil())
		if r.Class == ClassBlock && r.ExpiresAt >= unixSeconds(e.now) {
			lastSecond = r.ExpiresAt
		}
		e.firstExpiry = min(e.firstExpiry, (int64(lastSecond)+1)*1000)
	}
	return Record{}, Absent
}

// slots returns the [Slot] of each record that a check of the token could ever read. ok is false if there are too many,
// or if a record under another slot could change the verdict.
func (t *Table) slots(c *Claims) (slots []Slot, ok bool) {
	l := slotCollector{snapshot: t.snapshot.Load(), changes: t.Changes(), slots: make([]Slot, 0, 8)}
	ok = l.addToken(c)

	for _, actor := range c.actors() {
		issuerFrom := actor // an actor without iss has its token's issuer
		if actor.known[placeIssuer].kind == KindMissing {
			issuerFrom = c
		}
		ok = ok && l.addToken(actor.withRoleClaims(l.snapshot.policy.settings(issuerFrom.Issuer())))
	}

	slices.Sort(l.slots)
	return slices.Compact(l.slots), ok
}

// slotCollector collects the cache invalidation buckets ([Slot]) of one token and its actors.
type slotCollector struct {
	snapshot  *snapshot
	changes   *Changes
	hashCount int    // how many hashes were computed so far; limited by maxSlots
	slots     []Slot // unsorted, and may have duplicates
}

// addToken adds the slots of a token or an actor for every shape that has ever had a record. It returns false if the
// verdict must not be cached.
//
// It can skip other shapes, because the first record of a shape invalidates all verdicts. It cannot skip a shape whose
// records have expired, because the next record invalidates only its own slot.
func (l *slotCollector) addToken(c *Claims) bool {
	var lastNames []string // shapes with the same names are adjacent, and have the same slots
	for _, s := range l.snapshot.shapes {
		if s.Keep || len(s.classes) == 0 || c.enclosingToken() != nil && !c.needsActorLookup(s.names) {
			continue
		}
		if !slices.Equal(lastNames, s.Names) && !l.addShape(s, c) {
			return false
		}
		lastNames = s.Names

		for _, exemptionShape := range s.exemptionShapes {
			if !l.addShape(exemptionShape, c) {
				return false
			}
		}
	}
	return true
}

// addShape adds the slots for one shape under both fingerprint keys, because a withdrawal under one key can lift a
// record under the other. It returns false if the verdict must not be cached.
func (l *slotCollector) addShape(s *shape, c *Claims) bool {
	for key := range uint8(2) {
		if l.snapshot.ring.keys[key].key == (Key{}) {
			continue
		}

		// An array claim has one hash for each element. The first round learns how many there are.
		step := newStep(s, key)
		for i, n := int32(0), int32(1); i < n; i++ {
			state, elems, outcome := step.hash(c, i)
			if outcome == KindMissing || elems == 0 {
				return true
			}

			// If a claim has no hash (an object, say), a record of this shape in any slot can make the token Unknown,
			// so do not cache. An exemption cannot have that effect: it just does not apply.
			if outcome == KindUnusable && !s.Keep {
				return false
			}

			l.hashCount++
			if l.hashCount > maxSlots {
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
