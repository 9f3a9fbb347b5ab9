package revocation

import (
	"fmt"
	"hash/fnv"
	"slices"
	"sync/atomic"
)

// Define registers a [Shape]. It must be called before a record with that shape is merged. until is the latest
// [Record.RetainUntil] of the coming records, and now is jump-filtered time in milliseconds. created reports that the
// shape is new, so that its definition must be stored and sent before the record.
//
// If the shape is not live yet, it is charged to the quota of by, the writer. If that quota is used up, the error
// matches [ErrShapes]. Other errors match [ErrRecord] for an invalid definition, and [ErrShapeConflict].
func (t *Table) Define(s Shape, until uint32, now int64, by Definer) (created bool, err error) {
	deadline := t.deadline(until)
	sec := unixSeconds(now)

	// Usually the shape is live already. Then only its horizon, the time until which it stays live, must be raised.
	t.mu.RLock()
	existing := t.snapshot.Load().findShape(s)
	alreadyLive := existing != nil && existing.horizon.Load() >= sec
	if alreadyLive {
		raiseTo(existing.horizon, deadline)
	}
	t.mu.RUnlock()
	if alreadyLive {
		return false, nil
	}

	if !s.valid() {
		return false, fmt.Errorf("%w: shape", ErrRecord)
	}
	id := s.ID()

	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	existing = old.byID[id]
	if existing != nil && !existing.equal(s) {
		return false, ErrShapeConflict
	}

	// Making a shape live needs quota, except for the one shape that all parts ([Record.IsPart]) have.
	live := existing != nil && existing.horizon.Load() >= sec
	if id == partShapeID {
		by = Unbound
	} else if !live {
		if err := t.checkShapeQuota(by, sec); err != nil {
			return false, err
		}
	}

	// A known shape that becomes live again is charged to this writer from now on.
	if existing != nil {
		raiseTo(existing.horizon, deadline)
		if !live && existing.definer != by {
			updated := *existing
			updated.definer = by
			t.snapshot.Store(old.withShape(&updated))
		}
		return false, nil
	}

	// The shape is new.
	t.lastShapeIndex++
	added := &shape{
		Shape:              s,
		id:                 id,
		definer:            by,
		text:               s.String(),
		storeIndex:         t.lastShapeIndex,
		statesAfterNames:   old.ring.statesAfterNames(s.Names),
		horizon:            t.newHorizon(deadline),
		names:              newClaimNames(s.Names),
		comparedName:       newClaimName(s.Compared),
		mayMatchWrongToken: hasAmbiguousClaim(s.Names),
		denyMayNotRevoke:   hasAmbiguousClaim(s.Names) || slices.Contains(s.Names, HeaderKID),
	}
	if needsWildcardIndex(s.Names) {
		added.wildcardMask = wildcardMask(s.Names)
	}
	for _, n := range s.Names {
		added.nameInCutoff = append(added.nameInCutoff, slices.Contains(s.KeepOf, n))
	}
	t.snapshot.Store(old.withShape(added))
	return true, nil
}

// Withdraw withdraws no rule: it undoes [Table.Define] after a failed write, so that the shape s stays live, and uses
// up quota, only as long as it has records. To withdraw a rule, plan a [Request] with the action [Withdraw].
//
// Other writers of the shape are not affected, because they define it again before they merge their records.
func (t *Table) Withdraw(s Shape, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	existing := t.snapshot.Load().findShape(s)
	if existing == nil {
		return
	}

	until := unixSeconds(now) - 1 // no longer live, but Sweep keeps the definition for a while
	for _, e := range existing.classes {
		until = max(until, e.horizon.Load())
	}
	existing.horizon.Store(min(until, existing.horizon.Load()))
}

// Admits is a dry run of [Table.Define]. live reports whether s is live already. If it is not, err says whether Define
// would refuse it, because it is invalid or the writer (by) has no quota left.
func (t *Table) Admits(s Shape, now int64, by Definer) (live bool, err error) {
	sec := unixSeconds(now)
	if existing := t.snapshot.Load().findShape(s); existing != nil && existing.horizon.Load() >= sec {
		return true, nil
	}
	if !s.valid() {
		return false, fmt.Errorf("%w: shape", ErrRecord)
	}
	if s.isPartShape() {
		return false, nil
	}
	return false, t.checkShapeQuota(by, sec)
}

// Shape returns the shape with this id, and reports whether it is defined.
func (t *Table) Shape(id ShapeID) (Shape, bool) {
	s, ok := t.snapshot.Load().byID[id]
	if !ok {
		return Shape{}, false
	}
	return s.Shape, true
}

// Shapes returns all defined shapes, in the order of their names. They include every shape that may have live records.
func (t *Table) Shapes() []Shape {
	v := t.snapshot.Load()
	list := make([]Shape, len(v.shapes))
	for i, s := range v.shapes {
		list[i] = s.Shape
	}
	return list
}

// Definer identifies the writer whose quota a live shape is charged to.
type Definer uint64

// Definers without a quota of their own. For all other writers, see [DefinerOf].
const (
	Unbound Definer = iota // has no limit: for shapes that the journal or another node has accepted already
	Admin                  // may use all [MaxLiveShapes]
)

// DefinerOf returns the definer for the name of a writer. A writer may make [WriterShapes] shapes live, and cannot use
// the last [AdminShapes] of the table's [MaxLiveShapes].
func DefinerOf(name string) Definer {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return max(Definer(h.Sum64()), Admin+1)
}

// checkShapeQuota returns an error if the writer (by) may not make another shape live. Who defined a shape is neither
// stored nor replicated, so shapes from the journal or from other nodes count only towards the total.
func (t *Table) checkShapeQuota(by Definer, now uint32) error {
	total, own := 0, 0
	for _, s := range t.snapshot.Load().shapes {
		if s.horizon.Load() >= now && s.id != partShapeID {
			total++
			if s.definer == by {
				own++
			}
		}
	}

	switch {
	case by == Unbound: // has no limit
	case by == Admin && total < MaxLiveShapes:
	case by == Admin || total >= MaxLiveShapes-AdminShapes:
		return ErrShapes
	case own >= WriterShapes:
		return ErrWriterShapes
	}
	return nil
}

// countLiveShapes counts the shapes that may have live records, except for the one of parts ([Record.IsPart]).
func (t *Table) countLiveShapes(now uint32) int {
	n := 0
	for _, s := range t.snapshot.Load().shapes {
		if s.horizon.Load() >= now && s.id != partShapeID {
			n++
		}
	}
	return n
}

// newHorizon allocates a horizon, the Unix second until which a shape or class may have records, and sets it to until.
// Horizons are packed into cache lines, because every check reads them all. The caller holds t.mu exclusively.
func (t *Table) newHorizon(until uint32) *atomic.Uint32 {
	if len(t.spareHorizons) == 0 {
		t.spareHorizons = make([]atomic.Uint32, 16) // a cache line
	}
	h := &t.spareHorizons[0]
	t.spareHorizons = t.spareHorizons[1:]
	h.Store(until)
	return h
}
