package revocation

import (
	"fmt"
	"slices"
)

// Ring returns the current ring of fingerprint keys.
func (t *Table) Ring() Ring { return t.snapshot.Load().ring }

// SetRing installs a ring. It retires the keys that the ring lacks and accepts records under the others. Errors are
// those of [Table.Retire]. Checks in progress continue with the former ring.
func (t *Table) SetRing(next Ring, now int64) error {
	if err := t.Retire(next, now); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	shapes := slices.Clone(old.shapes)
	for i, s := range shapes {
		made := *s
		made.starts = next.starts(s.Names)
		made.classes = slices.DeleteFunc(slices.Clone(s.classes), func(e shapeClass) bool { return next.keys[e.slot] != old.ring.keys[e.slot] })
		shapes[i] = &made
	}
	v := old.next(next, shapes)
	v.retired = [2]bool{}
	t.snapshot.Store(v)
	t.invalidateAll()
	return nil
}

// Retire prepares the removal of the keys that next lacks. Once it returns, records under these keys are refused with
// [ErrKey], until [Table.SetRing] installs next. If there may be live records under such a key, or next is no successor
// of the current ring, the error matches [ErrKey] and nothing changes. now is guarded time in milliseconds.
//
// A caller that stores the ring writes it between Retire and SetRing. If it wrote it earlier, records under a removed
// key could still be stored. If it wrote it later, records under a new key could be stored without it. For revokd's own
// packages only.
func (t *Table) Retire(next Ring, now int64) error {
	sec := unixSeconds(now)
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	if next.name != old.ring.name || next.Compare(old.ring) <= 0 {
		return fmt.Errorf("%w: %s does not follow %s", ErrKey, next, old.ring)
	}
	retired := old.retired
	for _, k := range old.ring.Keys() {
		if next.Has(k.Number, k.ID) {
			continue
		}
		if until := old.liveUntil(k.Number & 1); until != 0 && until >= sec {
			return fmt.Errorf("%w: there are records of key %s for %d s", ErrKey, k.ID, until-sec+1)
		}
		retired[k.Number&1] = true
	}
	if retired != old.retired {
		v := *old
		v.retired = retired
		t.snapshot.Store(&v)
	}
	return nil
}

// Leaving reports whether the primary key is retired (see [Table.Retire]). Until [Table.SetRing] is called, new records
// would be made under that key and refused. For revokd's own packages only.
func (t *Table) Leaving() bool {
	v := t.snapshot.Load()
	return !v.accepts(v.ring.primary)
}

// LiveUntil returns the last Unix second in which there may be records under a key. It returns 0 if there have been
// none.
func (t *Table) LiveUntil(number uint8) uint32 {
	v := t.snapshot.Load()
	if !v.ring.has(number) {
		return 0
	}
	return v.liveUntil(number & 1)
}

// liveUntil returns the latest deadline of any record under the key in a slot, or 0 if the key has had no records.
func (v *snapshot) liveUntil(slot uint8) (until uint32) {
	for _, s := range v.shapes {
		for _, e := range s.classes {
			if e.slot == slot {
				until = max(until, e.horizon.Load())
			}
		}
	}
	return until
}
