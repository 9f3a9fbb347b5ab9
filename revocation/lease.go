package revocation

import (
	"slices"
	"time"

	"github.com/revokd/revokd/internal/faults"
)

// Limits of a [Lease].
const (
	LongestLease = 5 * time.Minute
	MaxSlots     = 64 // hashes of one token
)

// Lease says how long a verdict may be remembered, unless [Everything] or one of the slots changes. The zero Lease
// forbids it.
type Lease struct {
	For   time.Duration
	Slots []Slot
}

// Lease returns the lease of a verdict. The caller must have taken the position of [Table.Changes] before it got the
// verdict. wall and now are the wall clock and guarded time, in milliseconds.
func (t *Table) Lease(c *Claims, verdict Status, wall, now int64) Lease {
	left := LongestLease.Milliseconds()
	if c.hasExp && !faults.Mutant("sync-past-exp") {
		left = min(left, c.exp-max(wall, now))
	}
	if left <= 0 || verdict == Unknown {
		return Lease{}
	}
	// A token that ages out never becomes Active again, so its verdicts at both ends tell all. The ends of records can
	// change a verdict back and forth, so the lease stops at the first of them.
	ends := firstEnd{table: t, now: now, at: now + left}
	if t.CheckWith(c, now, &ends).Status != verdict {
		return Lease{}
	}
	if !faults.Mutant("sync-record-ends") {
		left = ends.at - now
	}
	for left > 0 && t.Check(c, now+left-1).Status != verdict && !faults.Mutant("sync-ages-out") {
		left /= 2
	}
	slots, ok := t.slots(c, unixSeconds(now))
	if !ok || left <= 0 {
		return Lease{}
	}
	return Lease{time.Duration(left) * time.Millisecond, slots}
}

// firstEnd is a [Rest] without records. It notes when the first of the records that a check reads loses its effect.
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

// slots returns the slots of all records that a check of the token could read, now or later. ok is false if there are
// too many, or if a record under another slot could change the verdict.
func (t *Table) slots(c *Claims, now uint32) (slots []Slot, ok bool) {
	l := slotList{view: t.view.Load(), changes: t.Changes(), now: now, slots: make([]Slot, 0, 8)}
	ok = l.addAll(c)
	for _, a := range c.actors() {
		named := a // as in [Pending.follow]
		if a.known[placeIssuer].kind == KindMissing {
			named = c
		}
		ok = ok && (faults.Mutant("sync-no-actors") || l.addAll(a.under(l.view.policy.settings(named.Issuer()))))
	}
	slices.Sort(l.slots)
	return slices.Compact(l.slots), ok
}

type slotList struct {
	view    *view
	changes *Changes
	now     uint32
	hashes  int
	slots   []Slot
}

// addAll adds the slots of a token or an actor. A shape counts from its first record on, which voids everything. It
// also counts while it has no live records, because the next one voids only its own slot.
func (l *slotList) addAll(c *Claims) bool {
	var last []string // shapes with the same names follow each other, and have the same bases
	for _, s := range l.view.shapes {
		if s.Keep || len(s.classes) == 0 || c.token() != nil && !c.concerned(s.names) ||
			faults.Mutant("sync-live-only") && s.horizon.Load() < l.now {
			continue
		}
		if !slices.Equal(last, s.Names) && !l.add(s, c) {
			return false
		}
		last = s.Names
		for _, k := range s.keeps {
			if !faults.Mutant("sync-no-keeps") && !l.add(k, c) {
				return false
			}
		}
	}
	return true
}

// add adds the slots for one shape. It uses every key, because a part under one key can lift a record under the other.
func (l *slotList) add(s *shape, c *Claims) bool {
	for key := range uint8(2) {
		if l.view.ring.keys[key].key == (Key{}) || key != l.view.ring.primary&1 && faults.Mutant("sync-one-key") {
			continue
		}
		step := newStep(s, key)
		for i, n := int32(0), int32(1); i < n; i++ {
			behind, elems, outcome := step.hash(c, i)
			if outcome == KindMissing || elems == 0 {
				return true
			}
			// Any record of the shape can make a token Unknown that has a claim which cannot be compared. A keep
			// just does not apply.
			if outcome == KindUnusable && !s.Keep && !faults.Mutant("sync-unusable") {
				return false
			}
			if l.hashes++; l.hashes > MaxSlots {
				return faults.Mutant("sync-cut-slots")
			}
			if n = elems; outcome == KindString {
				l.slots = append(l.slots, l.changes.slot(behind.fingerprint().Lo))
			}
		}
	}
	return true
}
