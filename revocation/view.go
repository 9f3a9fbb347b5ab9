package revocation

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/revokd/revokd/internal/faults"
)

// view is an immutable list of the shapes that may have records. A check walks it. Only its horizons change. Readers load the view once, and a writer that
// needs another shape or class publishes a new view.
type view struct {
	steps   []step
	shapes  []*shape
	byID    map[ShapeID]*shape
	byIndex map[uint32]*shape
	parts   *shape // nil if there are none: see parts.go

	ring    Ring
	retired [2]bool // by slot: the key is about to be removed, and its records are refused

	policy *Policy
	routes *routes // by issuer
}

// accepts reports whether records under a key may be merged.
func (v *view) accepts(number uint8) bool { return v.ring.has(number) && !v.retired[number&1] }

// step is one lookup of a check: the records of a shape and a group of classes under one key.
type step struct {
	horizon *atomic.Uint32      // latest deadline of a record, with slack; after it there is nothing to find
	prefix  prefix              // state of the PRF after the names; in the route of an issuer also after the issuer, if that comes first
	places  [maxShapeNames]int8 // index in Claims.known of each claim that is still to be hashed, or -1
	n       int8                // number of these claims
	only    int8                // in a route: place of the one claim in which tokens differ, if it is hashed alone or shared; otherwise -1
	shared  *shared             // cache of hashes, in a route; may be nil
	tweak   Fingerprint
	names   []claimName
	shape   *shape
	class   Class
	slot    uint8 // of the key
}

// shape is a [Shape] with its state in a table. Each view has its own copies, which share their horizons.
type shape struct {
	Shape
	id       ShapeID
	by       Definer // who made it live
	text     string
	index    uint32         // identifies the shape in items
	starts   [2]sip         // state of the PRF after the names, by slot of the key
	horizon  *atomic.Uint32 // until when the shape must be known, for present and announced records, with slack
	classes  []shapeClass   // the classes that have records
	names    []claimName
	compared claimName
	unsure   bool     // a match can hit the wrong token: see tokenMaybe and tokenNoKID
	careful  bool     // a deny needs a judgement: the shape is unsure, or names a signing key
	openable uint     // see [openable]; 0 if the records have no markers
	inCutoff []bool   // for a keep: whether each name also belongs to its cutoff
	keeps    []*shape // for a cutoff: the shapes of its keeps
}

type shapeClass struct {
	class   Class // group
	slot    uint8 // of the key
	tweak   Fingerprint
	horizon *atomic.Uint32
	bare    *atomic.Uint32 // the horizon of the records that lack their markers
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

// otherLive returns the shapeClass of a class group under the other key, or nil if it has no live records.
func (s *shape) otherLive(class Class, slot uint8, now uint32) *shapeClass {
	if e := s.findClass(class, 1-slot); e != nil && e.horizon.Load() >= now {
		return e
	}
	return nil
}

// fingerprint returns the fingerprint that a record about the token would have. ok is false if there can be no such record.
func (s *shape) fingerprint(e *shapeClass, c *Claims, elem int32) (Fingerprint, bool) {
	var room [maxShapeNames]*Value
	values := s.values(c, elem, &room)
	for _, v := range values {
		if !v.scalar() {
			return Fingerprint{}, false // a keep that cannot be judged does not apply
		}
	}
	return s.starts[e.slot].hash(values).xor(e.tweak), true
}

// values returns the values of a token for the names of s. elem selects the elements of lists, as in [step.hash].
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

// raise makes checks look up a class until a deadline, and keeps s known as long. bare is the deadline of a record
// without markers, or 0. It returns false and does nothing if the class is not in the view yet.
func (s *shape) raise(class Class, slot uint8, deadline, bare uint32) bool {
	e := s.findClass(class.group(), slot)
	if e == nil {
		return false
	}
	raise(s.horizon, deadline)
	raise(e.horizon, deadline)
	if s.openable != 0 {
		raise(e.bare, bare)
	}
	return true
}

// find returns the shape with this definition, or nil. There are few shapes, and most differ in their first name.
func (v *view) find(s Shape) *shape {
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

// next returns the view that follows v, with copies of the given shapes. Readers of older views keep the old ones. The shapes alone determine the order of the
// steps, so every replica finds the same rule first.
func (v *view) next(ring Ring, shapes []*shape) *view {
	was := v
	v = &view{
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
					// A keep or a part is looked up only after its parent, and a mark only by a rotation.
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
	v.routes = newRoutes(v, was.routes)
	return v
}

func newStep(s *shape, slot uint8) step {
	made := step{only: -1, prefix: s.starts[slot].behind(), n: int8(len(s.names)), names: s.names, shape: s, slot: slot}
	for i, n := range s.names {
		made.places[i] = n.known
	}
	return made
}

// of returns the step for tokens of one issuer.
func (s step) of(issuer *Value) step {
	if s.n > 0 && s.places[0] == placeIssuer {
		s.prefix = s.prefix.with(issuer)
		copy(s.places[:], s.places[1:])
		s.names = s.names[1:]
		s.n--
	}
	if s.only = s.sharedPlace(); s.only >= 0 {
		s.shared = new(shared)
	} else if s.n == 1 {
		s.only = s.places[0]
	}
	return s
}

// hash returns the state of the PRF after the values in a token. If claims are lists, elems counts the combinations of their elements, and elem selects one.
// Otherwise elems is -1. outcome is KindMissing if a claim is missing, so that nothing can match. It is KindUnusable if a claim cannot be compared, and
// KindString otherwise.
func (s *step) hash(c *Claims, elem int32) (behind sip, elems int32, outcome Kind) {
	elems, outcome = -1, KindString
	p := &s.prefix
	var room prefix
	for i := range s.n {
		var v *Value
		if place := s.places[i]; place >= 0 {
			if v = &c.known[place]; v.kind == KindMissing {
				v = c.implied(place)
			}
			if place == placeIssuer && v.kind == KindString && faults.Mutant("no-issuer") {
				v = &anyIssuer
			}
		} else {
			v = c.value(&s.names[i])
		}
		switch {
		case v.kind == KindString:
		case v.kind == KindMissing:
			return behind, -1, KindMissing
		case v.kind == KindArray:
			list := c.elements(v)
			if len(list) == 0 {
				return behind, 0, KindString
			}
			elems = int32(min(int64(max(elems, 1))*int64(len(list)), maxCombinations+1))
			if v, elem = &list[elem%int32(len(list))], elem/int32(len(list)); !v.scalar() {
				outcome = KindUnusable
			}
		case v.kind == KindUnusable:
			outcome = KindUnusable
		}
		if i == s.n-1 {
			return p.last(v), elems, outcome
		}
		room = p.with(v)
		p = &room
	}
	return p.end(), elems, outcome
}

// with returns a view in which s replaces the shape with the same id.
func (v *view) with(s *shape) *view {
	shapes := slices.DeleteFunc(slices.Clone(v.shapes), func(held *shape) bool { return held.id == s.id })
	return v.next(v.ring, append(shapes, s))
}

// under returns the view with another policy.
func (v *view) under(p *Policy) *view {
	next := *v
	next.policy = p
	next.routes = newRoutes(&next, v.routes)
	return &next
}

// liveUntil returns the latest horizon of the key in a slot, or 0 if it has had no records.
func (v *view) liveUntil(slot uint8) (until uint32) {
	for _, s := range v.shapes {
		for _, e := range s.classes {
			if e.slot == slot {
				until = max(until, e.horizon.Load())
			}
		}
	}
	return until
}
