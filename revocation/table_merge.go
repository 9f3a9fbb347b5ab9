package revocation

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/revokd/revokd/ttlstore"
)

// Delta is the effect of a merge. For revokd's own packages only.
type Delta struct {
	Changed bool
	// Record is the stored record after the merge. Joined is set if it differs from both the old record and the new
	// one. It then has no dot (replication id) until it is merged again with one.
	Record Record
	Joined bool
	Dot    uint64 // replication id of the stored record; 0: none
	// Loose is set if the stored record already covered the new one but had no dot, because it is the result of a join
	// that no node has written yet.
	Loose bool
}

// Merge joins a record into the table. dot is the record's replication id (writing node and sequence number), which is
// stored with it; 0 is none. Every check that begins after Merge has returned finds the record. A record past its
// retention changes nothing. If limited is set, the store refuses the record when only its reserved capacity is left.
// Errors match [ErrFull], [ErrUnknownShape], [ErrRecord] and [ErrKey]. now is guarded time in milliseconds.
func (t *Table) Merge(r Record, dot uint64, now int64, limited bool) (Delta, error) {
	if err := r.valid(); err != nil {
		return Delta{}, err
	}
	deadline, sec := t.deadline(r.RetainUntil()), unixSeconds(now)
	if deadline < sec {
		return Delta{Record: r, Dot: dot}, nil
	}
	s, err := t.activate(r, deadline)
	if err != nil {
		return Delta{}, err
	}
	if r.Flags&flagReopened != 0 {
		t.reopened.Store(true)
	}
	if r.Flags&flagLong != 0 && !t.long.Load() {
		t.long.Store(true)
	}
	var d Delta
	var refused error
	key := ttlstore.Key{Hi: r.Fingerprint.Hi, Lo: r.Fingerprint.Lo}
	err = t.store.Update(key, sec, limited, func(old ttlstore.Item, ok bool) (ttlstore.Item, bool) {
		d = Delta{Changed: true, Record: r, Dot: dot}
		if ok {
			held := t.unpack(&old, s)
			if held.Class.group() != r.Class.group() || uint32(old.Data[2]>>32) != s.index || held.KeyNumber() != r.KeyNumber() {
				// The fingerprint covers shape and class, so only a forged record gets here.
				refused = fmt.Errorf("%w: the fingerprint belongs to another class, shape or key", ErrRecord)
				return old, false
			}
			joined := Join(held, r)
			switch joined {
			case held:
				d = Delta{Record: held, Dot: old.Data[1], Loose: old.Data[1] == 0}
				if d.Dot != 0 || r != held {
					return old, false
				}
				d.Dot = dot // the record is stored already, but had no replication id
			case r:
			default:
				d.Record, d.Joined, d.Dot = joined, true, 0
			}
		}
		return t.pack(key, d.Record, d.Dot, s), true
	})
	switch {
	case errors.Is(err, ttlstore.ErrFull):
		return Delta{}, fmt.Errorf("%w: %w", ErrFull, err)
	case err == nil:
		err = refused
	}
	if err != nil {
		return Delta{}, err
	}
	if c := t.changes.Load(); c != nil {
		c.merged(&r, s)
	}
	return d, nil
}

// activate makes checks look up the shape and class of r until deadline. Merge calls it before it stores r, so that no
// check can miss the record.
func (t *Table) activate(r Record, deadline uint32) (*shape, error) {
	number, unmarked := r.KeyNumber(), uint32(0)
	if r.Flags&flagMarked == 0 && r.Class != ClassUnblock {
		unmarked = min(deadline, t.deadline(r.ExpiresAt))
	}
	t.mu.RLock()
	v := t.snapshot.Load()
	s := v.byID[r.Shape]
	active := s != nil && v.accepts(number) && s.raise(r.Class, number&1, deadline, unmarked)
	t.mu.RUnlock()
	if active {
		return s, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	s = old.byID[r.Shape]
	switch {
	case !old.accepts(number):
		return nil, fmt.Errorf("%w: key number %d", ErrKey, number)
	case s == nil:
		return nil, ErrUnknownShape
	case !s.fits(r.Class):
		return nil, fmt.Errorf("%w: class %s in shape %s", ErrRecord, r.Class, s.text)
	case s.raise(r.Class, number&1, deadline, unmarked): // another writer was faster
		return s, nil
	}
	raise(s.horizon, deadline)
	group := r.Class.group()
	made := *s
	added := shapeClass{group, number & 1, tweak(s.Shape, group), t.newHorizon(deadline), new(atomic.Uint32)}
	added.unmarked.Store(unmarked)
	made.classes = append(slices.Clone(s.classes), added)
	next := old.with(&made)
	t.snapshot.Store(next)
	t.invalidateAll()
	return next.byID[r.Shape], nil
}

// MaxRun is the largest number of fingerprints for [Table.Ahead].
const MaxRun = ttlstore.MaxRun

// Ahead prefetches the memory for merging records with these fingerprints, which speeds up a batch of merges. It
// ignores fingerprints beyond [MaxRun]. For revokd's own packages only.
func (t *Table) Ahead(list []Fingerprint) {
	var keys [MaxRun]ttlstore.Key
	n := min(len(list), len(keys))
	for i, f := range list[:n] {
		keys[i] = ttlstore.Key(f)
	}
	t.store.Ahead(keys[:n])
}

// Rename replaces the dot (replication id) of r, if the table holds exactly this record. It is for a record whose old
// dot may identify a different record on other nodes. For revokd's own packages only.
func (t *Table) Rename(r Record, dot uint64, now int64) {
	s, ok := t.snapshot.Load().byID[r.Shape]
	if !ok {
		return
	}
	// The item exists and takes no more room, so the update cannot fail.
	_ = t.store.Update(r.Fingerprint.key(), unixSeconds(now), false, func(old ttlstore.Item, ok bool) (ttlstore.Item, bool) {
		if !ok || uint32(old.Data[2]>>32) != s.index || t.unpack(&old, s) != r {
			return old, false
		}
		old.Data[1] = dot
		return old, true
	})
}

// Get returns the record held under a fingerprint.
func (t *Table) Get(f Fingerprint, now int64) (Record, bool) {
	r, _, ok := t.Held(Record{Fingerprint: f}, now)
	return r, ok
}

// Held returns the stored record with the fingerprint of r, and its dot (replication id).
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

// pack encodes a record as a store item: Data[0] is the value, Data[1] the dot, and Data[2] has the shape index, class,
// reason and flags. Deadline normally encodes ExpiresAt. A block or unblock is retained until a time that follows from
// its timestamp, so there Deadline encodes the timestamp to the second, and Data[0] has ExpiresAt in its upper half and
// the timestamp's low 32 bits.
func (t *Table) pack(key ttlstore.Key, r Record, dot uint64, s *shape) ttlstore.Item {
	value := uint64(r.Value)
	if r.Class.group() == ClassBlock {
		value = uint64(r.ExpiresAt)<<32 | uint64(uint32(r.Value))
	}
	return ttlstore.Item{Key: key, Deadline: t.deadline(r.RetainUntil()), Data: [3]uint64{
		value, dot, uint64(s.index)<<32 | uint64(r.Class)<<24 | uint64(r.Reason)<<16 | uint64(r.Flags),
	}}
}

func (t *Table) unpack(it *ttlstore.Item, s *shape) Record {
	meta := it.Data[2]
	r := Record{
		Fingerprint: Fingerprint{it.Key.Hi, it.Key.Lo}, Value: int64(it.Data[0]), Shape: s.id,
		ExpiresAt: it.Deadline - t.slack, Class: Class(meta >> 24), Reason: Reason(meta >> 16), Flags: uint16(meta),
	}
	if r.Class.group() == ClassBlock {
		latest := int64(r.ExpiresAt)*1000 - r.blockRetention() // the block's timestamp, rounded up to a second
		r.Value = latest - int64(uint32(latest)-uint32(it.Data[0]))
		r.ExpiresAt = uint32(it.Data[0] >> 32)
	}
	return r
}
