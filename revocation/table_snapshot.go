package revocation

import (
	"slices"
	"strings"
	"sync/atomic"
)

// snapshot is a copy-on-write snapshot of a table's metadata: shapes, keys and policy. A check loads it once and walks its
// steps. A writer that needs another shape or class publishes a new view. Only the horizons change in place: the atomic
// deadlines after which a shape or class has no live record.
type snapshot struct {
	steps   []step
	shapes  []*shape
	byID    map[ShapeID]*shape
	byIndex map[uint32]*shape
	parts   *shape // the shape of auxiliary records (see parts.go); nil if there are none

	ring    Ring
	retired [2]bool // by key slot: the key is about to be removed, and its records are refused

	policy   *Policy
	byIssuer *issuerStepsCache // by issuer
}

// accepts reports whether records under a key may be merged.
func (v *snapshot) accepts(number uint8) bool { return v.ring.has(number) && !v.retired[number&1] }

// shape is a [Shape] with its state in a table. Each view has its own copies, which share their horizons.
type shape struct {
	Shape
	id        ShapeID
	by        Definer // whose quota the shape is charged to
	text      string
	index     uint32         // identifies the shape in store items
	starts    [2]sip         // SipHash state after the names, by key slot
	horizon   *atomic.Uint32 // Unix second after which all its records, stored or about to be, are gone
	classes   []shapeClass   // the classes that have records
	names     []claimName
	compared  claimName
	ambiguous bool     // a match can hit the wrong token: see tokenMaybe and tokenNoKID
	slowDeny  bool     // a deny may not be final: the shape is ambiguous or has header.kid
	openable  uint     // bit mask of the names that may be wildcards: see [openable]
	inCutoff  []bool   // for an exemption: whether each name also belongs to its cutoff
	keeps     []*shape // for a cutoff: the shapes of its exemptions
}

// shapeClass is the state of one class group within a shape, under one fingerprint key.
type shapeClass struct {
	class    Class // the result of Class.group
	slot     uint8 // slot of the fingerprint key in the ring
	tweak    Fingerprint
	horizon  *atomic.Uint32
	unmarked *atomic.Uint32 // latest deadline of the records written without wildcard entries
}

// findClass returns the shapeClass of a class group under a key, or nil if there never was such a record.
func (s *shape) findClass(class Class, slot uint8) *shapeClass {
	for i := range s.classes {
		if s.classes[i].class == class && s.classes[i].slot == slot {
			return &s.classes[i]
		}
	}
	return nil
}

// otherLive is findClass for the key that is not in slot. It returns nil if that key has no live records.
func (s *shape) otherLive(class Class, slot uint8, now uint32) *shapeClass {
	if e := s.findClass(class, 1-slot); e != nil && e.horizon.Load() >= now {
		return e
	}
	return nil
}

// fingerprint returns the fingerprint that a record about the token would have. ok is false if there can be no such
// record.
func (s *shape) fingerprint(e *shapeClass, c *Claims, elem int32) (Fingerprint, bool) {
	var room [maxShapeNames]*Value
	values := s.values(c, elem, &room)
	for _, v := range values {
		if !v.scalar() {
			return Fingerprint{}, false // a claim is missing or cannot be compared
		}
	}
	return s.starts[e.slot].hash(values).xor(e.tweak), true
}

// values returns the token's values for the claim names of s, using room as the buffer. elem selects the elements of
// arrays, as in [step.hash].
func (s *shape) values(c *Claims, elem int32, room *[maxShapeNames]*Value) []*Value {
	values := room[:len(s.names)]
	for i := range values {
		v := c.value(&s.names[i])
		if v.kind == KindArray && (!s.Keep || s.inCutoff[i]) {
			if list := c.elements(v); len(list) > 0 {
				v, elem = &list[elem%int32(len(list))], elem/int32(len(list))
			}
		}
		values[i] = v
	}
	return values
}

// raise extends the horizons of s and of one of its classes to deadline, so that checks look the class up until then.
// unmarked is the deadline of a record without markers, or 0. It returns false and does nothing if the class is not in
// the view yet.
func (s *shape) raise(class Class, slot uint8, deadline, unmarked uint32) bool {
	e := s.findClass(class.group(), slot)
	if e == nil {
		return false
	}
	raise(s.horizon, deadline)
	raise(e.horizon, deadline)
	if s.openable != 0 {
		raise(e.unmarked, unmarked)
	}
	return true
}

// find returns the shape with this definition, or nil. There are few shapes, and most differ in their first name.
func (v *snapshot) find(s Shape) *shape {
	for _, held := range v.shapes {
		if held.equal(s) {
			return held
		}
	}
	return nil
}

func (s *shape) equal(o Shape) bool {
	return slices.Equal(s.Names, o.Names) && s.Compared == o.Compared && s.Keep == o.Keep && slices.Equal(s.KeepOf, o.KeepOf)
}

func raise(a *atomic.Uint32, to uint32) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}

// next returns the successor of v, with copies of the given shapes, so that readers of v are not affected. The shapes
// alone determine the order of the steps, so every replica finds the same rule first.
func (v *snapshot) next(ring Ring, shapes []*shape) *snapshot {
	was := v
	v = &snapshot{
		byID: make(map[ShapeID]*shape, len(shapes)), byIndex: make(map[uint32]*shape, len(shapes)),
		ring: ring, retired: was.retired, policy: was.policy,
	}
	for _, s := range shapes {
		c := *s
		c.keeps = nil
		v.shapes = append(v.shapes, &c)
		v.byID[c.id], v.byIndex[c.index] = &c, &c
	}
	slices.SortFunc(v.shapes, func(a, b *shape) int {
		if d := slices.Compare(a.Names, b.Names); d != 0 {
			return d
		}
		return strings.Compare(a.text, b.text)
	})
	for _, s := range v.shapes {
		if s.id == partShapeID {
			v.parts = s
		} else if s.Keep {
			if cutoff := v.byID[s.cutoff().ID()]; cutoff != nil {
				cutoff.keeps = append(cutoff.keeps, s)
			}
		}
	}
	for rest := v.shapes; len(rest) > 0; {
		n := 1
		for n < len(rest) && slices.Equal(rest[n].Names, rest[0].Names) {
			n++
		}
		for slot := range uint8(2) {
			for _, s := range rest[:n] {
				for _, c := range s.classes {
					// These need no step: exemptions and auxiliary records are read only after a hit on their parent
					// record, and a [Mark] only when a refresh token is rotated.
					if c.slot == slot && c.class != ClassKeep && s.id != markShapeID && s.id != partShapeID {
						made := newStep(s, slot)
						made.horizon, made.tweak, made.class = c.horizon, c.tweak, c.class
						v.steps = append(v.steps, made)
					}
				}
			}
		}
		rest = rest[n:]
	}
	v.byIssuer = newIssuerStepsCache(v, was.byIssuer)
	return v
}

// with returns a view in which s replaces the shape with the same id.
func (v *snapshot) with(s *shape) *snapshot {
	shapes := slices.DeleteFunc(slices.Clone(v.shapes), func(held *shape) bool { return held.id == s.id })
	return v.next(v.ring, append(shapes, s))
}

// under returns a copy of v with the policy p.
func (v *snapshot) under(p *Policy) *snapshot {
	next := *v
	next.policy = p
	next.byIssuer = newIssuerStepsCache(&next, v.byIssuer)
	return &next
}
