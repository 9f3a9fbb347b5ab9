package revocation

import (
	"fmt"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Ring returns the current ring of fingerprint keys.
func (t *Table) Ring() Ring { return t.snapshot.Load().ring }

// SetRing installs the ring next. It retires the keys that next lacks, evicts their remaining records, and accepts
// records under the others. Errors are those of [Table.Retire]. Checks in progress continue with the former ring.
func (t *Table) SetRing(next Ring, now int64) error {
	if err := t.Retire(next, now); err != nil {
		return err
	}
	for _, k := range t.Ring().Keys() {
		if !next.Has(k.Number, k.ID) && t.UsesKey(k.Number, now) {
			t.evictKey(k.Number, now)
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()

	// Recompute each shape's hash states, and drop its classes under the keys that are gone.
	shapes := slices.Clone(old.shapes)
	for i, s := range shapes {
		updated := *s
		updated.statesAfterNames = next.statesAfterNames(s.Names)
		updated.classes = slices.DeleteFunc(slices.Clone(s.classes), func(e shapeClass) bool {
			return next.keys[e.keySlot] != old.ring.keys[e.keySlot]
		})
		shapes[i] = &updated
	}

	for slot := range next.keys {
		if next.keys[slot] != old.ring.keys[slot] {
			t.finiteUntil[slot].Store(0)
		}
	}

	v := old.successor(next, shapes)
	v.keyRetired = [2]bool{}
	t.snapshot.Store(v)
	t.invalidateAll()
	return nil
}

// evictKey evicts all records under the key with this number, which must be retired.
func (t *Table) evictKey(number uint8, now int64) {
	expire := func(it ttlstore.Item, ok bool) (ttlstore.Item, bool) {
		it.Deadline = 1
		return it, ok
	}

	var found []Fingerprint
	for from, more := (Fingerprint{}), true; more; found = found[:0] {
		from, more = t.Each(from, recordsPerScanBatch, now, func(r Record, _ uint64) {
			if r.KeyNumber() == number {
				found = append(found, r.Fingerprint)
			}
		})
		for _, f := range found {
			// The update never adds an item, so it cannot fail for lack of room.
			_ = t.store.Update(f.storeKey(), unixSeconds(now), false, expire)
		}
	}
}

// Retire prepares the removal of the keys that next lacks. Once it returns, records under these keys are refused with
// [ErrKey], until [Table.SetRing] installs next. If [Table.LiveUntil] has not passed for such a key, or next is not a
// successor of the current ring, the error matches [ErrKey] and nothing changes. now is jump-filtered time in
// milliseconds.
//
// A caller that persists the ring must do so between Retire and SetRing. If it did so earlier, records could still be
// stored under a key that the persisted ring has dropped. If it did so later, records could be stored under a key that
// the persisted ring does not have yet.
func (t *Table) Retire(next Ring, now int64) error {
	sec := unixSeconds(now)
	t.mu.Lock()
	defer t.mu.Unlock()

	old := t.snapshot.Load()
	if next.name != old.ring.name || next.Compare(old.ring) <= 0 {
		return fmt.Errorf("%w: %s does not follow %s", ErrKey, next, old.ring)
	}

	retired := old.keyRetired
	for _, k := range old.ring.Keys() {
		if next.Has(k.Number, k.ID) {
			continue
		}
		if until := t.finiteUntil[k.Number&1].Load(); until != 0 && until >= sec {
			return fmt.Errorf("%w: there are records of key %s for %d s", ErrKey, k.ID, until-sec+1)
		}
		retired[k.Number&1] = true
	}

	if retired != old.keyRetired {
		v := *old
		v.keyRetired = retired
		t.snapshot.Store(&v)
	}
	return nil
}

// Leaving reports whether the primary fingerprint key is about to leave the ring: [Table.Retire] has retired it, and
// [Table.SetRing] has not yet installed the next ring. Meanwhile new records would be made under that key and refused.
func (t *Table) Leaving() bool {
	v := t.snapshot.Load()
	return !v.acceptsKey(v.ring.primary)
}

// LiveUntil returns the last Unix second in which a record under the fingerprint key with this number may be in force,
// not counting [Endless] ones. It returns 0 if there have been none.
func (t *Table) LiveUntil(number uint8) uint32 {
	if !t.snapshot.Load().ring.hasKeyNumber(number) {
		return 0
	}
	return t.finiteUntil[number&1].Load()
}

// UsesKey reports whether the table may still have any record under the fingerprint key with this number, such as an
// [Endless] one. now is jump-filtered time in milliseconds.
func (t *Table) UsesKey(number uint8, now int64) bool {
	return slices.ContainsFunc(t.snapshot.Load().shapes, func(s *shape) bool {
		return slices.ContainsFunc(s.classes, func(e shapeClass) bool {
			return e.keySlot == number&1 && e.horizon.Load() >= unixSeconds(now)
		})
	})
}
