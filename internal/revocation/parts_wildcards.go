package revocation

import (
	"math/bits"
	"slices"
)

// This file implements the wildcard index. A fingerprint needs the values of all claims of a shape, but a check may
// lack one: the token's value cannot be compared (it is an object, say), or a lookup by jti or user id omits the tenant
// that a scoped credential has added to the match. For these cases a write adds index entries. An index entry is a part
// (see parts.go) under the hash of the match with a wildcard in place of such claims. If a check finds no entry, its
// other claims rule out every record.
//
// For example, a credential that is scoped to tenant t logs out alice at time 200. With ? for a value that cannot be
// compared and - for a missing one, the write includes:
//
//	 iss  sub    tenant_id
//	{a,   alice, t}                                the cutoff, 200
//	{a,   alice, ?} --- pathWildcard               read by Pending.handleUncomparableClaim
//	{a,   ?,     t} --- pathWildcard
//	{a,   ?,     ?} --- pathWildcard
//	{a,   alice, -} --- pathStamps --- 0 [200]     read by Table.Narrowed
//
// A token of alice whose tenant_id is an object finds the first entry, and is checked by the values in that object: see
// check_readings.go. The same token of bob finds no entry, and is Active. A lookup of alice without a tenant finds the
// last entry, and learns that her tokens from before time 200 may be revoked.

// flagWildcardIndexed is set in a record that was written with wildcard index entries, for tokens whose claim is an
// object, a float or too long. Earlier releases write none, so a missing entry rules out only records with this flag.
const flagWildcardIndexed = 1 << 8

// wildcardMask returns a bit mask of the names that an index entry may replace by the wildcard for values that cannot
// be compared. It excludes the issuer, reserved claims, and token and session ids. Those ids are strings in practice,
// and their revocations are the most frequent.
func wildcardMask(names []string) (mask uint) {
	for i, name := range names {
		switch place := knownIndex(name); {
		case place == placeIssuer, place == placeJTI, place == placeSession, place >= placeKID:
		default:
			mask |= 1 << i
		}
	}
	return mask
}

// needsWildcardIndex reports whether records with these claim names get index entries for tokens in which one of the
// claims is an object, a float or too long.
func needsWildcardIndex(names []string) bool { return len(names) > 1 && wildcardMask(names) != 0 }

// withWildcards returns a copy of r in which the claims selected by the bit mask have the value wildcard.
func (r *Revocation) withWildcards(mask uint, wildcard Value) *Revocation {
	entry := *r
	entry.Match.claims = slices.Clone(r.Match.claims)
	for i := range entry.Match.claims {
		if mask&(1<<i) != 0 {
			entry.Match.claims[i].value = wildcard
		}
	}
	return &entry
}

// appendIndexEntries appends the wildcard index entries of rev. scope has the claims that the writer's credential is
// scoped to.
func (r *partReader) appendIndexEntries(list []Revocation, rev *Revocation, scope Match, wall int64) []Revocation {
	if rev.stored != nil { // only the hash is known; the existing entries last as long as the record
		return list
	}

	// Sets of claims are bit masks over names. No entry has wildcards for all claims, since it would match every token.
	names := rev.Shape.Names
	all := uint(1)<<len(names) - 1

	// Add an entry for each non-empty subset of the claims that a token may have in a form that cannot be compared.
	rev.hasIndexEntries = needsWildcardIndex(names) && rev.Class != ClassUnblock
	if rev.hasIndexEntries {
		allowed := wildcardMask(names)
		for subset := allowed; subset != 0; subset = (subset - 1) & allowed {
			if subset != all {
				list = append(list, rev.withWildcards(subset, unusableValue).partAt(pathWildcard, 0, false))
			}
		}
	}

	// Add an entry for each non-empty subset of the claims that a lookup by id may lack.
	var scoped uint
	for i, name := range names {
		_, inScope := scope.Get(name)
		switch {
		case knownIndex(name) >= placeKID: // a lookup by jti or user id never has a claim such as header.kid
			return list
		case name == "iss" && !r.check.snapshot.policy.Together: // every lookup has an issuer, so it is not counted
			all &^= 1 << i
		case inScope || name == "iss" || rev.Class == ClassUnblock: // an unblock cannot know its block's scope
			scoped |= 1 << i
		}
	}
	for subset := scoped; subset != 0; subset = (subset - 1) & scoped {
		if subset != all {
			list = r.appendScopeEntry(list, rev, subset, wall)
		}
	}
	return list
}

// appendScopeEntry appends the wildcard index entry by which [Table.Narrowed] finds rev, for lookups that lack the
// claims selected by the bit mask.
func (r *partReader) appendScopeEntry(list []Revocation, rev *Revocation, mask uint, wall int64) []Revocation {
	entry := rev.withWildcards(mask, missingValue)
	switch rev.Class {
	case ClassIssuedBefore:
		return entry.appendTrieEntry(list, pathStamps, 0, rev.Value)
	case ClassBlock, ClassUnblock: // handled below
	default:
		r.outliveWithdrawal(entry)
		return entry.appendTrieEntry(list, pathStamps, 0, 0)
	}

	// Writers with different scopes share the entry, so each block has its own id in it, which only the matching
	// unblock lifts. Find the time at which this block was last written.
	of := r.check.snapshot.parents(entry)
	id := matchSetID(rev.Match)
	stamp := int64(noPart)
	at := entry.appendTrieEntry(nil, pathStamps, id, 0)[0].part.path // the leaf for id
	for _, underKey := range of {
		stamp = max(stamp, r.timeAt(underKey, at))
	}

	switch {
	case rev.Class == ClassBlock:
		stamp = max(wall, stamp+1, r.withdrawnAt(&of, id))
		list = append(list, entry.partAt(pathBlockExpiry.to(id).to(uint64(stamp)), stamp, false))
		return entry.appendTrieEntry(list, pathStamps, id, stamp)
	case stamp != noPart: // an unblock, and there is a block to lift
		return append(list, entry.tombstone(r.check.table, id, stamp+1, wall))
	}
	return list
}

// hasBlockInForce reports whether an index entry lists a block that is neither lifted nor expired. It also returns true
// if the lookup limit is reached.
func (r *partReader) hasBlockInForce(of *parents, keySlot uint8) bool {
	for it := iterateTrie(of[keySlot], pathStamps, 0); ; {
		id, stamp, ok := it.next(r)
		if !ok {
			return r.overLookupLimit()
		}
		if stamp >= r.withdrawnAt(of, id) && r.timeAt(of[keySlot], pathBlockExpiry.to(id).to(uint64(stamp))) != noPart {
			return true
		}
	}
}

// handleUncomparableClaim handles the lookup s if the token has a claim that cannot be hashed, such as an object. If
// the wildcard index shows that no record matches the token's other claims, it does nothing. Otherwise it sets p.cause
// to CauseClaim, so that [Pending.recheckWithReadings] repeats the check with the values that the claim may stand for.
func (p *Pending) handleUncomparableClaim(s *step) {
	if p.unknownCause == CauseClaim {
		return
	}

	var buf [maxShapeNames]*Value
	values := s.shape.values(p.claims, p.combination, &buf)
	wildcards := uint(0)
	for i, v := range values {
		if !v.isScalar() {
			values[i] = &unusableValue
			wildcards |= 1 << i
		}
	}

	// The index proves nothing if it has no entries for this set of wildcards, or if some live record was written
	// without entries.
	e := s.shape.findClass(s.class, s.keySlot)
	if wildcards&^s.shape.wildcardMask != 0 || bits.OnesCount(wildcards) == len(values) ||
		e.unindexedUntil.Load() >= p.now {
		p.unknownCause = CauseClaim
		return
	}

	reader := partReader{check: p}
	if reader.timeAt(parent{s.shape.statesAfterNames[s.keySlot].hash(values), s.tweak.Hi}, pathWildcard) != noPart {
		p.unknownCause = CauseClaim
		p.undecided = p.undecided || reader.uncertain
	}
}

// Narrowed reports whether a token of which only some claims are known may be revoked by a narrower rule: one that a
// scoped credential has written, and that also has the claims of the scope, such as the tenant. [Table.Check] cannot
// find such a rule without those claims. now is the jump-filtered time in Unix milliseconds.
func (t *Table) Narrowed(c *Claims, now int64) bool {
	snap := t.snapshot.Load()
	nowSeconds := unixSeconds(now)
	if snap.partShape == nil {
		return false
	}

	for i := range snap.steps {
		s := &snap.steps[i]
		if s.horizon.Load() < nowSeconds {
			continue
		}

		// Put a wildcard in place of each claim that c lacks. Skip the shape if c lacks none, because Check then finds
		// the record itself, or if it lacks all, because no index entry has only wildcards.
		var buf [maxShapeNames]*Value
		values := s.shape.values(c, 0, &buf)
		known, wildcards := 0, 0
		for j, value := range values {
			switch iss := s.shape.names[j].place == placeIssuer; {
			case !value.isScalar(), iss && c.known[placeIssuer].kind == KindMissing:
				values[j] = &missingValue
				wildcards++
			case !iss || snap.policy.Together:
				known++
			}
		}
		if known == 0 || wildcards == 0 {
			continue
		}

		// Read the entry that appendScopeEntry writes for this class.
		p := Pending{table: t, snapshot: snap, filter: t.store.Filter(), now: nowSeconds}
		reader := partReader{check: &p}
		of := snap.parentsOf(&s.shape.statesAfterNames, values, s.tweak)
		switch s.class {
		case ClassIssuedBefore:
			if reader.timeAt(of[s.keySlot], pathStamps.to(0)) >
				max(snap.policy.settings(c.Issuer()).issuedAt(c), noPart) {
				return true
			}
		case ClassBlock:
			if reader.hasBlockInForce(&of, s.keySlot) {
				return true
			}
		default:
			time, expires := reader.read(of[s.keySlot], pathStamps.to(0))
			if time == noPart {
				continue
			}
			cutoff, ok := reader.reopenedCutoff(of[s.keySlot], expires)
			if !ok || snap.policy.settings(c.Issuer()).issuedAt(c) < cutoff {
				return true
			}
		}
	}
	return false
}
