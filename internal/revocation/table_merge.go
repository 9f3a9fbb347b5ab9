package revocation

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/revokd/revokd/ttlstore"
)

// Delta is the effect of a merge.
type Delta struct {
	// Changed reports that the merge has added or changed the stored record.
	Changed bool
	// Record is the stored record after the merge.
	Record Record
	// Joined reports that Record is a combination that differs from both the old record and the merged one. No node has
	// written it, so it has no Dot until it is merged again with one.
	Joined bool
	// Dot is the replication id of the stored record, or 0 if it has none.
	Dot uint64
	// Loose reports that the merge has added nothing to a stored record that had no Dot. Such a record is the result of
	// an earlier join (see Joined), and no node has written it yet.
	Loose bool

	mended Record // what [Table.Mend] stores; zero if the merge has lost nothing
}

// Merge joins a record into the table. Every check that begins after Merge has returned finds the record. A record past
// its retention changes nothing.
//
// dot is the record's replication id (see package node), which is stored with it; 0 means none. now is jump-filtered
// time in milliseconds. If limited is set, the store refuses a new record when only its reserved capacity is left.
// Errors match [ErrFull], [ErrUnknownShape], [ErrRecord] and [ErrKey].
func (t *Table) Merge(r Record, dot uint64, now int64, limited bool) (Delta, error) {
	if err := r.validate(); err != nil {
		return Delta{}, err
	}
	deadline := t.deadline(r.RetainUntil())
	sec := unixSeconds(now)
	if deadline < sec {
		return Delta{Record: r, Dot: dot}, nil
	}
	// Endless records and ended blocks do not keep their key from being dropped, so a peer's log may still have them.
	if (r.Flags&flagLong != 0 || r.Stamped()) && t.snapshot.Load().ring.Had(r.KeyNumber()) {
		return Delta{Record: r, Dot: dot}, nil
	}

	// Make checks look up the shape and class, and set the table's flags, before the record is stored. Otherwise a
	// concurrent check or write could skip a record that is there.
	var holdsKeyUntil uint32
	if r.Flags&flagLong == 0 || !Endless(r.ExpiresAt, now) { // now is 0 in a client that is starting
		holdsKeyUntil = t.deadline(r.ExpiresAt)
	}
	s, err := t.enableLookups(r, deadline, holdsKeyUntil)
	if err != nil {
		return Delta{}, err
	}
	if r.Flags&flagReopened != 0 {
		t.hasReopenedRecords.Store(true)
	}
	if r.wasProvisional() {
		defer t.provisionalMerges.Add(1) // afterwards, so that a scan which misses the record is followed by another
	}

	// Store the join of r and the current record, if there is one.
	var d Delta
	var mended Record
	var mismatch error
	key := ttlstore.Key{Hi: r.Fingerprint.Hi, Lo: r.Fingerprint.Lo}
	err = t.store.Update(key, sec, limited, func(old ttlstore.Item, ok bool) (ttlstore.Item, bool) {
		d = Delta{Changed: true, Record: r, Dot: dot}
		if ok {
			current := t.unpack(&old, s)
			if current.Class.group() != r.Class.group() || uint32(old.Data[2]>>32) != s.storeIndex ||
				current.KeyNumber() != r.KeyNumber() {
				// The fingerprint covers shape and class, so only a forged record gets here.
				mismatch = fmt.Errorf("%w: the fingerprint belongs to another class, shape or key", ErrRecord)
				return old, false
			}

			joined := Join(current, r)
			if m := mendJoin(joined, current, r); m != joined {
				mended = m
			}
			switch joined {
			case current: // r adds nothing
				d = Delta{Record: current, Dot: old.Data[1], Loose: old.Data[1] == 0}
				if d.Dot != 0 || r != current {
					return old, false
				}
				d.Dot = dot // the record is stored already, but had no dot
			case r: // r replaces the current record
			default: // the join is a new record that no node has written
				d.Record = joined
				d.Joined = true
				d.Dot = 0
			}
		}
		return t.pack(key, d.Record, d.Dot, s), true
	})
	switch {
	case errors.Is(err, ttlstore.ErrFull):
		return Delta{}, fmt.Errorf("%w: %w", ErrFull, err)
	case err == nil:
		err = mismatch
	}
	if err != nil {
		return Delta{}, err
	}
	d.mended = mended

	// Invalidate the cached verdicts that r may affect.
	if c := t.changes.Load(); c != nil {
		c.logMerge(&r, s)
	}
	return d, nil
}

// enableLookups makes checks look up the shape and class of r until deadline, and returns the shape. Merge calls it
// before it stores r, so that no check can miss the record. Until holdsKeyUntil, the key of r cannot be retired.
func (t *Table) enableLookups(r Record, deadline, holdsKeyUntil uint32) (*shape, error) {
	number := r.KeyNumber()
	unindexedUntil := uint32(0) // stays 0 if r has its entries in the wildcard index, or needs none
	if r.Flags&flagWildcardIndexed == 0 && r.Class != ClassUnblock {
		unindexedUntil = min(deadline, t.deadline(r.ExpiresAt))
	}

	// Usually checks look up this class already. Then only its horizon, the time until which they do so, must be
	// raised.
	t.mu.RLock()
	v := t.snapshot.Load()
	s := v.byID[r.Shape]
	active := s != nil && v.acceptsKey(number) && s.raiseHorizons(r.Class, number&1, deadline, unindexedUntil)
	if v.acceptsKey(number) {
		raiseTo(&t.finiteUntil[number&1], holdsKeyUntil)
	}
	t.mu.RUnlock()
	if active {
		return s, nil
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	s = old.byID[r.Shape]
	switch {
	case !old.acceptsKey(number):
		return nil, fmt.Errorf("%w: key number %d", ErrKey, number)
	case s == nil:
		return nil, ErrUnknownShape
	case !s.allowsClass(r.Class):
		return nil, fmt.Errorf("%w: class %s in shape %s", ErrRecord, r.Class, s.text)
	case s.raiseHorizons(r.Class, number&1, deadline, unindexedUntil): // another writer was faster
		return s, nil
	}

	// This is the first record of its class in this shape and under this key. Publish a snapshot that has the class.
	raiseTo(s.horizon, deadline)
	group := r.Class.group()
	updated := *s
	added := shapeClass{group, number & 1, tweak(s.Shape, group), t.newHorizon(deadline), new(atomic.Uint32)}
	added.unindexedUntil.Store(unindexedUntil)
	updated.classes = append(slices.Clone(s.classes), added)

	next := old.withShape(&updated)
	t.snapshot.Store(next)
	t.invalidateAll()
	return next.byID[r.Shape], nil
}

// MaxRun is the largest number of records that one call of [Table.Ahead] prefetches.
const MaxRun = ttlstore.MaxRun

// Ahead prefetches the memory for merging records with these fingerprints, which speeds up a batch of merges. It
// ignores fingerprints beyond [MaxRun].
func (t *Table) Ahead(list []Fingerprint) {
	var keys [MaxRun]ttlstore.Key
	n := min(len(list), len(keys))
	for i, f := range list[:n] {
		keys[i] = ttlstore.Key(f)
	}
	t.store.Ahead(keys[:n])
}

// Rename gives the record r a new dot (replication id), if the table holds exactly this record. It is for a record
// whose old dot may identify a different record on other nodes.
func (t *Table) Rename(r Record, dot uint64, now int64) {
	s, ok := t.snapshot.Load().byID[r.Shape]
	if !ok {
		return
	}

	key := r.Fingerprint.storeKey()
	// The update never adds an item, so it cannot fail for lack of room.
	_ = t.store.Update(key, unixSeconds(now), false, func(old ttlstore.Item, ok bool) (ttlstore.Item, bool) {
		if !ok || uint32(old.Data[2]>>32) != s.storeIndex || t.unpack(&old, s) != r {
			return old, false
		}
		old.Data[1] = dot
		return old, true
	})
}

// Get returns the live record with the fingerprint f, and reports whether there is one.
func (t *Table) Get(f Fingerprint, now int64) (Record, bool) {
	r, _, ok := t.Held(Record{Fingerprint: f}, now)
	return r, ok
}

// Held returns the live record that has the fingerprint of r, and its dot (replication id). ok is false if there is
// none.
func (t *Table) Held(r Record, now int64) (held Record, dot uint64, ok bool) {
	it, ok := t.store.Lookup(ttlstore.Key{Hi: r.Fingerprint.Hi, Lo: r.Fingerprint.Lo}, unixSeconds(now))
	if !ok {
		return Record{}, 0, false
	}
	s, ok := t.snapshot.Load().byIndex[uint32(it.Data[2]>>32)]
	if !ok {
		return Record{}, 0, false
	}
	return t.unpack(&it, s), it.Data[1], true
}

// pack encodes a record as a store item:
//
//	Deadline  RetainUntil plus the slack
//	Data[0]   Value
//	Data[1]   the dot
//	Data[2]   from the top: shape index (32 bits), Class (8), Reason (8), Flags (16)
//
// For most records RetainUntil is ExpiresAt, so unpack gets ExpiresAt back from Deadline. A block or unblock is instead
// retained for a fixed time after its timestamp, Value. Its Deadline therefore gives the timestamp to the second, and
// Data[0] has ExpiresAt in its upper half and the low 32 bits of the timestamp in its lower half.
func (t *Table) pack(key ttlstore.Key, r Record, dot uint64, s *shape) ttlstore.Item {
	value := uint64(r.Value)
	if r.Class.group() == ClassBlock {
		value = uint64(r.ExpiresAt)<<32 | uint64(uint32(r.Value))
	}
	return ttlstore.Item{Key: key, Deadline: t.deadline(r.RetainUntil()), Data: [3]uint64{
		value, dot, uint64(s.storeIndex)<<32 | uint64(r.Class)<<24 | uint64(r.Reason)<<16 | uint64(r.Flags),
	}}
}

// unpack is the inverse of [Table.pack]. s is the shape of the item.
func (t *Table) unpack(it *ttlstore.Item, s *shape) Record {
	meta := it.Data[2]
	r := Record{
		Fingerprint: Fingerprint{it.Key.Hi, it.Key.Lo}, Value: int64(it.Data[0]), Shape: s.id,
		ExpiresAt: it.Deadline - t.slack, Class: Class(meta >> 24), Reason: Reason(meta >> 16), Flags: uint16(meta),
	}
	if r.Class.group() == ClassBlock {
		// So far r.ExpiresAt holds RetainUntil. It gives the timestamp rounded up to a second, and the low 32 bits in
		// Data[0] say by how much it was rounded.
		roundedUp := int64(r.ExpiresAt)*1000 - r.blockRetention()
		r.Value = roundedUp - int64(uint32(roundedUp)-uint32(it.Data[0]))
		r.ExpiresAt = uint32(it.Data[0] >> 32)
	}
	return r
}
