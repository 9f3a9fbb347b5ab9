package revocation

import (
	"slices"
	"strings"
	"sync/atomic"
)

// snapshot is a copy-on-write snapshot of a table's metadata: shapes, keys and policy. A check loads it once and walks
// its steps. A writer that needs another shape or class publishes a new snapshot.
//
// Apart from the caches in byIssuer, only the horizons change in place. A horizon is an atomic Unix second after which
// a shape or class has no live record, so that checks can skip it. Successive snapshots share their horizons.
type snapshot struct {
	steps     []step             // the lookups of a check, in the order of shapes
	shapes    []*shape           // all defined shapes, sorted by their claim names
	byID      map[ShapeID]*shape // the same shapes, by the id that records have
	byIndex   map[uint32]*shape  // the same shapes, by the index that store items have
	partShape *shape             // the shape of parts ([Record.IsPart]); nil if it is not defined

	ring       Ring    // the fingerprint keys
	keyRetired [2]bool // for each slot of the ring: its key is about to be removed, and its records are refused

	policy   *Policy
	byIssuer *issuerStepsCache // steps, specialized for each issuer; never nil in a published snapshot
}

// acceptsKey reports whether records under the key with this number may be merged.
func (v *snapshot) acceptsKey(number uint8) bool {
	return v.ring.hasKeyNumber(number) && !v.keyRetired[number&1]
}

// findShape returns the shape with this definition, or nil. A linear search is fast enough: there are few shapes, and
// most differ in their first name.
func (v *snapshot) findShape(s Shape) *shape {
	for _, candidate := range v.shapes {
		if candidate.equal(s) {
			return candidate
		}
	}
	return nil
}

// withShape returns a new snapshot that has s, in place of the shape with the same id if there is one.
func (v *snapshot) withShape(s *shape) *snapshot {
	shapes := slices.DeleteFunc(slices.Clone(v.shapes), func(other *shape) bool { return other.id == s.id })
	return v.successor(v.ring, append(shapes, s))
}

// withPolicy returns a copy of v with the policy p.
func (v *snapshot) withPolicy(p *Policy) *snapshot {
	next := *v
	next.policy = p
	next.byIssuer = newIssuerStepsCache(&next, v.byIssuer)
	return &next
}

// successor returns a new snapshot with the policy of v and the given ring and shapes. It copies the shapes, so that
// readers of v are not affected. The shapes alone determine the order of the steps, so every replica finds the same
// rule first.
func (v *snapshot) successor(ring Ring, shapes []*shape) *snapshot {
	old := v
	v = &snapshot{
		byID: make(map[ShapeID]*shape, len(shapes)), byIndex: make(map[uint32]*shape, len(shapes)),
		ring: ring, keyRetired: old.keyRetired, policy: old.policy,
	}

	for _, s := range shapes {
		clone := *s
		clone.exemptionShapes = nil
		v.shapes = append(v.shapes, &clone)
		v.byID[clone.id] = &clone
		v.byIndex[clone.storeIndex] = &clone
	}
	slices.SortFunc(v.shapes, func(a, b *shape) int {
		if d := slices.Compare(a.Names, b.Names); d != 0 {
			return d
		}
		return strings.Compare(a.text, b.text)
	})

	// Find the shape of parts, and link each cutoff to the shapes of its exemptions.
	for _, s := range v.shapes {
		if s.id == partShapeID {
			v.partShape = s
		} else if s.Keep {
			if cutoff := v.byID[s.cutoffShape().ID()]; cutoff != nil {
				cutoff.exemptionShapes = append(cutoff.exemptionShapes, s)
			}
		}
	}

	// Make the steps. Each turn takes rest[:n], the shapes that have the same claim names, and orders their steps by
	// fingerprint key.
	for rest := v.shapes; len(rest) > 0; {
		n := 1
		for n < len(rest) && slices.Equal(rest[n].Names, rest[0].Names) {
			n++
		}
		for slot := range uint8(2) {
			for _, s := range rest[:n] {
				for _, e := range s.classes {
					// Three kinds of record need no step. Exemptions and parts are read only after a hit on the record
					// that they belong to. A [Mark], the state of a family of refresh tokens, is read only when one of
					// them is rotated.
					if e.keySlot == slot && e.class != ClassKeep && s.id != markShapeID && s.id != partShapeID {
						st := newStep(s, slot)
						st.horizon = e.horizon
						st.tweak = e.tweak
						st.class = e.class
						v.steps = append(v.steps, st)
					}
				}
			}
		}
		rest = rest[n:]
	}

	v.byIssuer = newIssuerStepsCache(v, old.byIssuer)
	return v
}

// shape is a [Shape] with its state in a table. Each snapshot has its own copies, which share their horizons.
type shape struct {
	Shape
	id               ShapeID        // the result of Shape.ID
	definer          Definer        // whose quota the shape is charged to
	text             string         // the result of Shape.String
	storeIndex       uint32         // identifies the shape in store items
	statesAfterNames [2]sip         // SipHash state after the claim names, by key slot
	horizon          *atomic.Uint32 // Unix second after which all its records, stored or about to be, are gone
	classes          []shapeClass   // the classes that have had records
	names            []claimName    // Shape.Names, prepared for reading the claims of a token
	comparedName     claimName      // Shape.Compared, prepared likewise

	// mayMatchWrongToken reports that a record can match the wrong token, so that a hit means Unknown. Such a record
	// identifies a token by its times alone (tokenAmbiguousTimes), or matches every check that lacks a key id
	// (tokenNoKID).
	mayMatchWrongToken bool
	// denyMayNotRevoke reports that finding a deny does not settle the verdict, because mayMatchWrongToken is set, or
	// the shape has header.kid and the deny may have been withdrawn.
	denyMayNotRevoke bool
	// wildcardMask is for the wildcard index (parts_wildcards.go), which rules out records when a token's claim cannot
	// be compared. Bit i is set if an index entry may have a wildcard in place of Names[i]. The mask is 0 if the
	// records of this shape get no such entries.
	wildcardMask uint
	// nameInCutoff is for the shape of an exemption. nameInCutoff[i] reports that Names[i] is also a claim of the
	// cutoff, such as sub, and not one that picks the exempt token or session, such as sid.
	nameInCutoff []bool
	// exemptionShapes lists, in the shape of a cutoff, the shapes of its exemptions in the same snapshot.
	exemptionShapes []*shape
}

// shapeClass is the state of one class within a shape, under one fingerprint key. Blocks and unblocks share one.
type shapeClass struct {
	class   Class          // ClassBlock also stands for unblocks: see [Class.group]
	keySlot uint8          // which of the ring's two fingerprint keys: 0 or 1
	tweak   Fingerprint    // XORed with the hash of a match to give the record's fingerprint
	horizon *atomic.Uint32 // Unix second after which all records of this class are gone; at most the shape's horizon
	// unindexedUntil is the Unix second until which there may be records without entries in the wildcard index
	// (parts_wildcards.go), such as those of earlier releases. Until then, the lack of an entry proves nothing.
	unindexedUntil *atomic.Uint32
}

// equal reports whether s has the definition o.
func (s *shape) equal(o Shape) bool {
	return slices.Equal(s.Names, o.Names) && s.Compared == o.Compared &&
		s.Keep == o.Keep && slices.Equal(s.KeepOf, o.KeepOf)
}

// findClass returns the shapeClass of a class group under a key, or nil if there never was such a record.
func (s *shape) findClass(class Class, slot uint8) *shapeClass {
	for i := range s.classes {
		if s.classes[i].class == class && s.classes[i].keySlot == slot {
			return &s.classes[i]
		}
	}
	return nil
}

// liveUnderOtherKey is findClass for the key that is not in slot. It returns nil if the class has no live records under
// that key.
func (s *shape) liveUnderOtherKey(class Class, slot uint8, now uint32) *shapeClass {
	if e := s.findClass(class, 1-slot); e != nil && e.horizon.Load() >= now {
		return e
	}
	return nil
}

// fingerprint returns the fingerprint that a record of the class e would have if it matched the token c. It returns
// false if no record can match. elem selects the elements of arrays, as in [step.hash].
func (s *shape) fingerprint(e *shapeClass, c *Claims, elem int32) (Fingerprint, bool) {
	var buf [maxShapeNames]*Value
	values := s.values(c, elem, &buf)
	for _, v := range values {
		if !v.isScalar() {
			return Fingerprint{}, false // a claim is missing or cannot be compared
		}
	}
	return s.statesAfterNames[e.keySlot].hash(values).Xor(e.tweak), true
}

// values returns the token's values for the claim names of s, in a slice of buf. elem selects one element of each
// array, as in [step.hash]. The exception is the claim by which an exemption picks its token or session: an array there
// is returned whole, so that it is never exempt.
func (s *shape) values(c *Claims, elem int32, buf *[maxShapeNames]*Value) []*Value {
	values := buf[:len(s.names)]
	for i := range values {
		v := c.value(&s.names[i])
		if v.kind == KindArray && (!s.Keep || s.nameInCutoff[i]) {
			if list := c.elements(v); len(list) > 0 {
				v = &list[elem%int32(len(list))]
				elem /= int32(len(list))
			}
		}
		values[i] = v
	}
	return values
}

// raiseHorizons extends the horizons of s and of one of its classes to deadline, so that checks look the class up until
// then. unindexedUntil is the deadline of a record without entries in the wildcard index, or 0. It returns false and
// does nothing if s does not have the class yet.
func (s *shape) raiseHorizons(class Class, slot uint8, deadline, unindexedUntil uint32) bool {
	e := s.findClass(class.group(), slot)
	if e == nil {
		return false
	}
	raiseTo(s.horizon, deadline)
	raiseTo(e.horizon, deadline)
	if s.wildcardMask != 0 {
		raiseTo(e.unindexedUntil, unindexedUntil)
	}
	return true
}

// raiseTo atomically sets *a to the maximum of its value and to.
func raiseTo(a *atomic.Uint32, to uint32) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}
