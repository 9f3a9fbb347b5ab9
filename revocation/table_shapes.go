package revocation

import (
	"fmt"
	"hash/fnv"
	"slices"
	"sync/atomic"
)

// Define registers a shape. It must be called before a record with that shape is merged. until is the latest
// [Record.RetainUntil] of the coming records. created reports that the shape is new, so that its definition must be
// stored and sent before the record. now is guarded time in milliseconds.
//
// A shape without live records counts against the quota of the writer by. If that quota is used up, the error matches
// [ErrShapes]. Other errors match [ErrRecord] for an invalid definition, and [ErrShapeConflict].
func (t *Table) Define(s Shape, until uint32, now int64, by Definer) (created bool, err error) {
	deadline, sec := t.deadline(until), unixSeconds(now)
	t.mu.RLock()
	held := t.snapshot.Load().find(s)
	known := held != nil && held.horizon.Load() >= sec
	if known {
		raise(held.horizon, deadline)
	}
	t.mu.RUnlock()
	if known {
		return false, nil
	}
	if !s.valid() {
		return false, fmt.Errorf("%w: shape", ErrRecord)
	}
	id := s.ID()

	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.snapshot.Load()
	held = old.byID[id]
	if held != nil && !held.equal(s) {
		return false, ErrShapeConflict
	}
	live := held != nil && held.horizon.Load() >= sec
	if id == partShapeID {
		by = Unbound
	} else if !live {
		if err := t.checkShapeQuota(by, sec); err != nil {
			return false, err
		}
	}
	if held != nil {
		raise(held.horizon, deadline)
		if !live && held.by != by {
			made := *held
			made.by = by
			t.snapshot.Store(old.with(&made))
		}
		return false, nil
	}
	t.nextIndex++
	made := &shape{
		Shape: s, id: id, by: by, text: s.String(), index: t.nextIndex, starts: old.ring.starts(s.Names), horizon: t.newHorizon(deadline),
		names: newClaimNames(s.Names), compared: newClaimName(s.Compared),
		ambiguous: ambiguous(s.Names), slowDeny: ambiguous(s.Names) || slices.Contains(s.Names, HeaderKID),
	}
	if markable(s.Names) {
		made.openable = openable(s.Names)
	}
	for _, n := range s.Names {
		made.inCutoff = append(made.inCutoff, slices.Contains(s.KeepOf, n))
	}
	t.snapshot.Store(old.with(made))
	return true, nil
}

// Withdraw undoes [Table.Define] after a failed write: the shape stays live only as long as it has records. Other
// writers of the shape define it again before they merge their records. For revokd's own packages only.
func (t *Table) Withdraw(s Shape, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	held := t.snapshot.Load().find(s)
	if held == nil {
		return
	}
	until := unixSeconds(now) - 1 // no longer live, but Sweep keeps the definition for a while
	for _, e := range held.classes {
		until = max(until, e.horizon.Load())
	}
	held.horizon.Store(min(until, held.horizon.Load()))
}

// Definer identifies the writer whose quota a live shape is charged to. For revokd's own packages only.
type Definer uint64

// Definers without a quota of their own. For all other writers, see [DefinerOf].
const (
	Unbound Definer = iota // shapes that the journal or another node has accepted already
	Admin                  // may use all [MaxLiveShapes]
)

// DefinerOf returns the definer for the name of a writer. A writer may make [WriterShapes] shapes live, and cannot use
// the last [AdminShapes]. For revokd's own packages only.
func DefinerOf(name string) Definer {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return max(Definer(h.Sum64()), Admin+1)
}

// checkShapeQuota returns an error if by may not make another shape live. Who defined a shape is neither stored nor
// replicated, so shapes from the journal or from other nodes count only towards the total.
func (t *Table) checkShapeQuota(by Definer, now uint32) error {
	all, own := 0, 0
	for _, s := range t.snapshot.Load().shapes {
		if s.horizon.Load() >= now && s.id != partShapeID {
			all++
			if s.by == by {
				own++
			}
		}
	}
	switch {
	case by == Unbound:
	case by == Admin && all < MaxLiveShapes:
	case by == Admin || all >= MaxLiveShapes-AdminShapes:
		return ErrShapes
	case own >= WriterShapes:
		return ErrWriterShapes
	}
	return nil
}

// Admits reports whether s may have live records. If it has none and the writer by has no quota left, the error is that
// of [Table.Define]. For revokd's own packages only.
func (t *Table) Admits(s Shape, now int64, by Definer) (live bool, err error) {
	sec := unixSeconds(now)
	if held := t.snapshot.Load().find(s); held != nil && held.horizon.Load() >= sec {
		return true, nil
	}
	if !s.valid() {
		return false, fmt.Errorf("%w: shape", ErrRecord)
	}
	if s.ofParts() {
		return false, nil
	}
	return false, t.checkShapeQuota(by, sec)
}

// newHorizon allocates a horizon, the atomic deadline until which a shape or class may have live records. The caller
// holds t.mu.
func (t *Table) newHorizon(until uint32) *atomic.Uint32 {
	if len(t.horizons) == 0 {
		t.horizons = make([]atomic.Uint32, 16) // a cache line
	}
	h := &t.horizons[0]
	t.horizons = t.horizons[1:]
	h.Store(until)
	return h
}

// liveShapes counts shapes that have, or may have, live records.
func (t *Table) liveShapes(now uint32) int {
	n := 0
	for _, s := range t.snapshot.Load().shapes {
		if s.horizon.Load() >= now && s.id != partShapeID {
			n++
		}
	}
	return n
}

// Shape returns the definition with this id.
func (t *Table) Shape(id ShapeID) (Shape, bool) {
	s, ok := t.snapshot.Load().byID[id]
	if !ok {
		return Shape{}, false
	}
	return s.Shape, true
}

// Shapes returns the definitions of all shapes that may have live records, in the order of their names.
func (t *Table) Shapes() []Shape {
	v := t.snapshot.Load()
	list := make([]Shape, len(v.shapes))
	for i, s := range v.shapes {
		list[i] = s.Shape
	}
	return list
}
