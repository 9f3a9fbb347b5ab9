package revocation

import (
	"math/bits"
	"slices"
)

// A fingerprint needs the values of all claims of a shape, but a check may lack one: the token's value cannot be
// compared (it is an object, say), or a lookup by jti or user id omits the tenant that a scoped credential has added to
// the match. A marker is a wildcard entry for these cases: a part (see parts.go) under the hash of the match with a
// placeholder for such claims. If there is no marker, the other claims rule out every record.
//
// For example, a credential that is scoped to tenant t logs out alice at time 200. With ? for a value that cannot be
// compared and - for a missing one, the write includes:
//
//	 iss  sub    tenant_id
//	{a,   alice, t}                                the cutoff, 200
//	{a,   alice, ?} --- pathMarker                 read by Pending.noteUncomparable
//	{a,   ?,     t} --- pathMarker
//	{a,   ?,     ?} --- pathMarker
//	{a,   alice, -} --- pathStamps --- 0 [200]     read by Table.Narrowed
//
// A token of alice whose tenant_id is an object finds the first marker, and is checked by the values in that object:
// see check_readings.go. The same token of bob finds no marker, and is Active. A lookup of alice without a tenant finds
// the last marker, and learns that her tokens from before time 200 may be revoked.

// flagMarked is set in a record that was written with markers (wildcard entries) for tokens whose claim is an object, a
// float or too long. Earlier releases write no markers.
const flagMarked = 1 << 8

// openable returns a bit mask of the names that a marker may replace by a wildcard for claims that cannot be compared.
// It excludes the issuer, reserved claims, and token and session ids. Those ids are strings in practice, and their
// revocations are the most frequent.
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

// markable reports whether records with these claim names get markers (wildcard entries) for tokens in which one of the
// claims is an object, a float or too long.
func markable(names []string) bool { return len(names) > 1 && openable(names) != 0 }

// leftOpen returns a copy of r in which the claims in the bit mask set have the wildcard value placeholder.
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

// appendMarkers appends the markers (wildcard entries) of rev. within has the claims that the writer's credential is
// scoped to.
func (r *partReader) appendMarkers(list []Revocation, rev *Revocation, within Match, wall int64) []Revocation {
	if rev.stored != nil { // only the hash is known; the existing markers last as long as the record
		return list
	}
	names := rev.Shape.Names
	all := uint(1)<<len(names) - 1
	rev.marked = markable(names) && rev.Class != ClassUnblock
	if rev.marked {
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
		case knownIndex(name) >= placeKey: // a lookup by jti or user id never has a claim such as header.kid
			return list
		case name == "iss" && !r.check.snapshot.policy.Together: // every lookup has an issuer, so it is not counted
			all &^= 1 << i
		case ok || name == "iss" || rev.Class == ClassUnblock: // an unblock cannot know its block's scope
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

// appendNarrowed appends the marker for lookups that lack the claims in the bit mask set. Writers with different scopes
// share the marker, so each block has its own id in it, which only the matching unblock lifts.
func (r *partReader) appendNarrowed(list []Revocation, rev *Revocation, set uint, wall int64) []Revocation {
	open := rev.leftOpen(set, missing)
	switch rev.Class {
	case ClassIssuedBefore:
		return open.appendNumber(list, pathStamps, 0, rev.Value)
	case ClassBlock, ClassUnblock:
	default:
		r.outliveWithdrawal(open)
		return open.appendNumber(list, pathStamps, 0, 0)
	}
	of, id, stamp := r.check.snapshot.parents(open), idOf(rev.Match), int64(noPart)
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
		return append(list, open.lift(r.check.table, id, stamp+1, wall))
	}
	return list
}

// blocked reports whether a marker lists a block that is neither lifted nor expired. It also returns true if the lookup
// limit is reached.
func (r *partReader) blocked(of *parents, slot uint8) bool {
	for n := iterateTrie(of[slot], pathStamps, 0); ; {
		id, stamp, ok := n.next(r)
		if !ok {
			return r.exhausted()
		}
		if stamp >= r.lifted(of, id) && r.time(of[slot], pathBlock.to(id).to(uint64(stamp))) != noPart {
			return true
		}
	}
}

// noteUncomparable handles a step whose claim has no hash in this token, such as an object. It sets p.cause, so that
// [Pending.reread] decides, unless there is no marker (wildcard entry) and hence no record for the other claims.
func (p *Pending) noteUncomparable(s *step) {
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
	if open&^s.shape.openable != 0 || bits.OnesCount(open) == len(values) || e.unmarked.Load() >= p.now {
		p.cause = CauseClaim
		return
	}
	reader := partReader{check: p}
	if reader.time(parent{s.shape.starts[s.slot].hash(values), s.tweak.Hi}, pathMarker) != noPart {
		p.cause, p.undecided = CauseClaim, p.undecided || reader.uncertain
	}
}

// Narrowed reports whether a scoped credential may have revoked a token of which only some claims are known. Such a
// revocation also has the claims of the scope, such as the tenant, so [Table.Check] cannot find it. now is guarded time
// in milliseconds. For revokd's own packages only.
func (t *Table) Narrowed(c *Claims, now int64) bool {
	v, sec := t.snapshot.Load(), unixSeconds(now)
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
		p := Pending{table: t, snapshot: v, filter: t.store.Filter(), now: sec}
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
			time, expires := reader.part(of[s.slot], pathStamps.to(0))
			if time == noPart {
				continue
			}
			cutoff, ok := reader.reopened(of[s.slot], expires)
			if !ok || v.policy.settings(c.Issuer()).issued(c) < cutoff {
				return true
			}
		}
	}
	return false
}
