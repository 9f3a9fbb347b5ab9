package revocation

import (
	"math/bits"
	"slices"
)

// A fingerprint needs the values of all claims of a shape. A check may lack one, in two ways: the token has a value that
// cannot be compared, or the question names a token by its ids and does not say the tenant. A marker is a part of a
// match in which such claims are left open. If there is no marker, the other claims exclude the token.

// flagMarked is set in a record that has markers for claims that cannot be compared. Earlier releases write none.
const flagMarked = 1 << 8

// openable returns the set of names that a marker can leave open if they cannot be compared, as bits. The ids of tokens
// and sessions are left out. They are texts in practice, and their revocations are the most frequent.
func openable(names []string) (set uint) {
	for i, name := range names {
		switch place := knownIndex(name); {
		case place == placeIssuer, place == placeID, place == placeSession, place >= placeKey:
		default:
			set |= 1 << i
		}
	}
	return set
}

// markable reports whether records with these names have markers for claims that cannot be compared.
func markable(names []string) bool { return len(names) > 1 && openable(names) != 0 }

// leftOpen returns a revocation in which a set of claims has a placeholder.
func (r *Revocation) leftOpen(set uint, placeholder Value) *Revocation {
	open := *r
	open.Match.claims = slices.Clone(r.Match.claims)
	for i := range open.Match.claims {
		if set&(1<<i) != 0 {
			open.Match.claims[i].value = placeholder
		}
	}
	return &open
}

// appendMarkers appends the markers of a revocation. within is the grant of its writer.
func (r *partReader) appendMarkers(list []Revocation, rev *Revocation, within Match, wall int64) []Revocation {
	if rev.stored != nil { // markers need the values, and those of the record live as long as it does
		return list
	}
	names := rev.Shape.Names
	all := uint(1)<<len(names) - 1
	if rev.marked = markable(names) && rev.Class != ClassUnblock; rev.marked {
		may := openable(names)
		for set := may; set != 0; set = (set - 1) & may {
			if set != all {
				list = append(list, rev.leftOpen(set, unusable).partAt(pathMarker, 0, false))
			}
		}
	}
	var granted uint
	for i, name := range names {
		_, ok := within.Get(name)
		switch {
		case knownIndex(name) >= placeKey: // no question by ids has such a claim
			return list
		case name == "iss" && !r.check.view.policy.Together: // every question has an issuer
			all &^= 1 << i
		case ok || name == "iss" || rev.Class == ClassUnblock: // another writer may have made the block
			granted |= 1 << i
		}
	}
	for set := granted; set != 0; set = (set - 1) & granted {
		if set != all {
			list = r.appendNarrowed(list, rev, set, wall)
		}
	}
	return list
}

// appendNarrowed appends the marker for questions that lack a set of claims. Writers with other grants share it, so
// each block has a number that its unblock can lift.
func (r *partReader) appendNarrowed(list []Revocation, rev *Revocation, set uint, wall int64) []Revocation {
	open := rev.leftOpen(set, missing)
	switch rev.Class {
	case ClassIssuedBefore:
		return open.appendNumber(list, pathStamps, 0, rev.Value)
	case ClassBlock, ClassUnblock:
	default:
		return open.appendNumber(list, pathStamps, 0, 0)
	}
	of, id, stamp := r.check.view.parents(open), idOf(rev.Match), int64(noPart)
	at := open.appendNumber(nil, pathStamps, id, 0)[0].part.path
	for _, under := range of {
		stamp = max(stamp, r.time(under, at))
	}
	switch {
	case rev.Class == ClassBlock:
		stamp = max(wall, stamp+1, r.lifted(&of, id))
		list = append(list, open.partAt(pathBlock.to(id).to(uint64(stamp)), stamp, false))
		return open.appendNumber(list, pathStamps, id, stamp)
	case stamp != noPart:
		return append(list, open.lift(id, stamp+1, wall))
	}
	return list
}

// blocked reports whether the marker of a block has one that is neither lifted nor over.
func (r *partReader) blocked(of *parents, slot uint8) bool {
	for n := numbersOf(of[slot], pathStamps, 0); ; {
		id, stamp, ok := n.next(r)
		if !ok {
			return r.tired()
		}
		if stamp >= r.lifted(of, id) && r.time(of[slot], pathBlock.to(id).to(uint64(stamp))) != noPart {
			return true
		}
	}
}

// unclear is called for a probe with claims that cannot be compared. It notes a doubt, unless the other claims show
// that no record concerns the token.
func (p *Pending) unclear(s *step) {
	if p.cause == CauseClaim {
		return
	}
	var room [maxShapeNames]*Value
	values, open := s.shape.values(p.claims, p.elem, &room), uint(0)
	for i, v := range values {
		if !v.scalar() {
			values[i], open = &unusable, open|1<<i
		}
	}
	e := s.shape.findClass(s.class, s.slot)
	if open&^s.shape.openable != 0 || bits.OnesCount(open) == len(values) || e.bare.Load() >= p.now {
		p.cause = CauseClaim
		return
	}
	reader := partReader{check: p}
	switch found := reader.time(parent{s.shape.starts[s.slot].hash(values), s.tweak.Hi}, pathMarker) != noPart; {
	case reader.vague:
		p.doubt = true
	case found:
		p.cause = CauseClaim
	}
}

// Narrowed reports whether a writer with grants may have revoked a token of which only some claims are known. The
// revocation has the claims of the grant too, so [Table.Check] cannot find it. now is guarded time in milliseconds.
func (t *Table) Narrowed(c *Claims, now int64) bool {
	v, sec := t.view.Load(), unixSeconds(now)
	if v.parts == nil {
		return false
	}
	for i := range v.steps {
		s := &v.steps[i]
		if s.horizon.Load() < sec {
			continue
		}
		var room [maxShapeNames]*Value
		values, known, open := s.shape.values(c, 0, &room), 0, 0
		for j, value := range values {
			switch iss := s.shape.names[j].known == placeIssuer; {
			case !value.scalar(), iss && c.known[placeIssuer].kind == KindMissing:
				values[j] = &missing
				open++
			case !iss || v.policy.Together:
				known++
			}
		}
		if known == 0 || open == 0 {
			continue
		}
		p := Pending{table: t, view: v, filter: t.store.Filter(), now: sec}
		reader, of := partReader{check: &p}, v.parentsOf(&s.shape.starts, values, s.tweak)
		switch s.class {
		case ClassIssuedBefore:
			if reader.time(of[s.slot], pathStamps.to(0)) > max(v.policy.settings(c.Issuer()).issued(c), noPart) {
				return true
			}
		case ClassBlock:
			if reader.blocked(&of, s.slot) {
				return true
			}
		default:
			if reader.time(of[s.slot], pathStamps.to(0)) != noPart {
				return true
			}
		}
	}
	return false
}
