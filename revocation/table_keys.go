package revocation

import (
	"fmt"
	"slices"
)

// Ring returns the current ring of fingerprint keys.
func (t *Table) Ring() Ring { return t.snapshot.Load().ring }

// SetRing installs the ring next. It retires the keys that next lacks, and accepts records under the others. Errors are
// those of [Table.Retire]. Checks in progress continue with the former ring.
func (t *Table) SetRing(next Ring, now int64) error {
	if err := t.Retire(next, now); err != nil {
		return err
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

	v := old.successor(next, shapes)
	v.keyRetired = [2]bool{}
	t.snapshot.Store(v)
	t.invalidateAll()
	return nil
}

// Retire prepares the removal of the keys that next lacks. Once it returns, records under these keys are refused with
// [ErrKey], until [Table.SetRing] installs next. If there may be live records under such a key, or next is not a
// successor of the current ring, the error matches [ErrKey] and nothing changes. now is jump-filtered time in
// milliseconds.
//
// A caller that persists the ring must do so between Retire and SetRing. If it did so earlier, records could still be
// stored under a key that the persisted ring has dropped. If it did so later, records could be stored under a key that
// the persisted ring does not have yet. For revokd's own packages only.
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
		if until := old.keyLiveUntil(k.Number & 1); until != 0 && until >= sec {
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
// For revokd's own packages only.
func (t *Table) Leaving() bool {
	v := t.snapshot.Load()
	return !v.acceptsKey(v.ring.primary)
}

// LiveUntil returns the last Unix second in which there may be records under the fingerprint key with this number. It
// returns 0 if there have been none.
func (t *Table) LiveUntil(number uint8) uint32 {
	v := t.snapshot.Load()
	if !v.ring.hasKeyNumber(number) {
		return 0
	}
	return v.keyLiveUntil(number & 1)
}

// keyLiveUntil returns the latest deadline of any record under the key in a slot, or 0 if the key has had no records.
func (v *snapshot) keyLiveUntil(slot uint8) (until uint32) {
	for _, s := range v.shapes {
		for _, e := range s.classes {
			if e.keySlot == slot {
				until = max(until, e.horizon.Load())
			}
		}
	}
	return until
}
