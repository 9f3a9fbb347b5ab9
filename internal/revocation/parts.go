package revocation

import (
	"math/bits"
	"slices"
)

// Parts remember what merging forgets. For example, alice logs out everywhere at 10:00. At 10:05 she does it again, but
// exempts her session s. Both cutoffs merge into one record, which keeps only the later time. By that record alone, a
// token of s from 9:00 would be exempt, although the first logout has revoked it. So each write also stores a few small
// records beside the cutoff, its parts:
//
//	the record   {sub: alice}, issued before 10:05
//	its parts    the latest cutoff without exemptions was at 10:00
//	             the latest cutoff that exempts s was at 10:05
//
// A check that hits the record reads its parts, finds that the cutoff of 10:00 does not exempt s, and answers Revoked.
// Parts serve three purposes, and docs/contributing/adr/0015-parts.md has the reasons:
//
//   - exemptions, as in the example (parts_exemptions.go);
//   - withdrawals of rules (parts_withdraw.go, parts_reopen.go);
//   - the wildcard index, for checks that lack the value of a claim (parts_wildcards.go).
//
// # How a part is stored
//
// The record that a part belongs to is its parent. Except for the wildcard index, a check reads parts only after a hit
// on the parent. The fingerprint of a part is the hash of the parent's match, XORed with a path. Its value is a time,
// and a merge keeps the later one; only attachments store other data in parts. All parts have one [Shape], that of an
// exemption which matches no token.
//
// # Tries of parts
//
// The table offers only point lookups, so a map from numbers to times is stored as a trie with one part for each node.
// The first level is the count of the number's hexadecimal digits, and each digit is one more level; the number 0 has
// no digits. Merging gives every node the latest time in its subtree.
//
// For example, alice's tokens are revoked below version 3 at time 100, below 18 (0x12) at 200, and by mistake below 31
// (0x1f) at 300. The parent keeps only the maximum, 31. Its parts, with their times in brackets, are:
//
//	pathStamps
//	 +-- 1 digit [100]
//	 |    +-- 3 [100]           threshold 3
//	 +-- 2 digits [300]
//	      +-- 1 [300]
//	           +-- 2 [200]      threshold 18
//	           +-- f [300]      threshold 31, at pathStamps.to(2).to(1).to(0xf)
//
// A withdrawal back to 18 deletes nothing. It inserts 18 again at time 301, and adds two tombstones:
//
//	pathWithdrawn
//	 +-- 31 [301]               writes of 31 before time 301 no longer count
//	 +-- 0 [301]                there is a withdrawal, so checks must read the trie
//
// A check of a token with version 20 hits the parent, which says "below 31", and then finds the tombstone for 0. It
// walks the trie from the largest number down, trying every possible child of a node. 31 was written at 300, before its
// tombstone, and is skipped. 18 counts, so the token is Active. If a partitioned node has written 31 again at time 305,
// that write is later than the tombstone, and the token is Revoked once the nodes have synced.

// addParts prepends the parts ([Record.IsPart]) that the plan's revocations need. It also makes the revocations outlast
// earlier withdrawals of the same rules. wall and now are the two clocks of [Table.Plan].
func (t *Table) addParts(plan *Plan, r *Request, wall, now int64) error {
	t.overrideWithdrawals(plan, r.Token, now)

	together := t.Policy().Together
	if !slices.ContainsFunc(plan.Revocations, func(rev Revocation) bool { return rev.mayNeedParts(r, together) }) {
		return nil
	}

	reader := t.newPartReader(now)
	stamp, err := reader.nextStamp(plan.Revocations, wall)
	if err != nil {
		return err
	}
	reader.addWithdrawableNotes(plan)

	var parts []Revocation
	exemptions := 0 // how many exemptions come right before rev; they belong to the cutoff that follows them
	for i := range plan.Revocations {
		rev := &plan.Revocations[i]
		switch {
		case rev.Class == ClassKeep:
			exemptions++
			continue
		case rev.isNoKIDRule():
			parts = reader.appendNoKIDParts(parts, rev, r, stamp)
		case rev.Class == ClassIssuedBefore:
			parts = reader.appendCutoffParts(parts, rev, plan.Revocations[i-exemptions:i])
		case rev.withdrawable():
			parts = reader.appendStampParts(parts, rev, stamp)
		}
		parts = reader.appendIndexEntries(parts, rev, r.Within, wall)
		exemptions = 0
	}

	plan.Revocations = append(parts, plan.Revocations...)
	return nil
}

// mayNeedParts reports whether r, which was planned for req, may need parts. The most frequent revocations, those of
// one token or session, usually need none. together is [Policy.Together].
func (r *Revocation) mayNeedParts(req *Request, together bool) bool {
	return r.Class == ClassIssuedBefore || r.withdrawable() || needsWildcardIndex(r.Shape.Names) ||
		len(req.Within.claims) > 0 || together && slices.Contains(r.Shape.Names, "iss")
}

// IsPart reports whether r is a part: an auxiliary record that stores history or data for another record, such as the
// earlier cutoffs that a merge has overwritten. The low half of its fingerprint is that of the hash of the other
// record's match, so that [Names] can tell which tokens it concerns.
func (r Record) IsPart() bool { return r.Shape == partShapeID }

// IsPart reports whether r is a part of another revocation in its plan: see [Record.IsPart].
func (r *Revocation) IsPart() bool { return r.part.path != 0 }

// Incidental reports whether r is a part ([Record.IsPart]) that quotas need not count, because it cannot pile up: a
// record has a bounded number of such parts, however often it is written.
func (r *Revocation) Incidental() bool { return r.IsPart() && !r.part.unboundedCount }

// partShape is the shape of all parts ([Record.IsPart]). It looks like that of an exemption which matches no token.
// It does not count towards MaxLiveShapes.
var (
	partShape   = Shape{Names: []string{"token.part"}, Compared: IAT, Keep: true}
	partShapeID = partShape.ID()
)

// isPartShape reports whether s equals partShape.
func (s *Shape) isPartShape() bool {
	return s.Keep && len(s.KeepOf) == 0 && slices.Equal(s.Names, partShape.Names)
}

// The root paths of a record's parts. They and [partPath.to] are part of the on-disk format.
const (
	// pathCutoffs is the trie of a cutoff record. It maps the id of each list of exemptions to the latest cutoff that
	// was written with that list.
	pathCutoffs partPath = 1 + iota
	// pathListMember, followed by the id of a list of exemptions, is a part of each exemption in that list. It holds
	// the cutoff that the list was written with.
	pathListMember
	// pathStamps is the trie of a rule that can be withdrawn, or of a wildcard index entry. It maps each number, such
	// as a threshold, to the time of its last write.
	pathStamps
	// pathWithdrawn, followed by a number in pathStamps, holds its withdrawal: writes before that time no longer count.
	pathWithdrawn
	// pathWildcard is an entry of the wildcard index (parts_wildcards.go). Its presence says that some record of the
	// shape has the entry's values in all claims that are not wildcards.
	pathWildcard
	// pathBlockExpiry, followed by a block's id within a wildcard index entry and by its timestamp, is a part that
	// expires with that block. It tells whether the block is still in force, since other blocks can keep the entry
	// alive.
	pathBlockExpiry
	// pathExpiryAtWithdrawal is a part whose expiry is the one that its parent had when it was withdrawn. It is written
	// only if that exceeds all expiries in pathStamps. If the parent expires later still, a release without parts has
	// written it again ([partReader.hasWriteByOlderRelease]).
	pathExpiryAtWithdrawal
	// pathReopened holds the cutoff that replaces the withdrawn deny of a session or jti, or that deny's wildcard index
	// entry (parts_reopen.go).
	pathReopened
	// pathUndatedAdmitted says that a deny or a cutoff was withdrawn for tokens without a time of issue. It holds the
	// value and the expiry that the rule had then (parts_reopen.go).
	pathUndatedAdmitted
)

// to returns the path of p's child with the number step.
func (p partPath) to(step uint64) partPath { return partPath(mix(mix(uint64(p)) + step)) }

// mix is a 64-bit hash finaliser in the style of SplitMix64: a bijection with good avalanche.
func mix(x uint64) uint64 {
	for _, odd := range [...]uint64{0xbf58476d1ce4e5b9, 0x94d049bb133111eb} {
		x = (x ^ x>>31) * odd
	}
	return x ^ x>>31
}

// A trie of parts has one level for each hexadecimal digit of a number; see the example at the top of this file.
const (
	trieDigitBits    = 4                  // bits in a digit
	maxTrieDigits    = 64 / trieDigitBits // digits in the largest number
	matchSetIDDigits = 5                  // digits in the result of matchSetID
)

// matchSetID hashes a set of matches to an id of exactly matchSetIDDigits hexadecimal digits. Order and duplicates do
// not matter. Two sets collide with a chance of one in a million.
func matchSetID(list ...Match) uint64 {
	hashes := make([]uint64, len(list))
	for i, m := range list {
		hashes[i] = Key{}.stateAfterNames(m.Names()).hash(m.values()).Hi
	}

	slices.Sort(hashes)
	var h uint64
	for _, next := range slices.Compact(hashes) {
		h = mix(h ^ next)
	}

	const smallestID = 1 << (trieDigitBits * (matchSetIDDigits - 1))
	return smallestID + h%(smallestID<<trieDigitBits-smallestID)
}

// partAt returns the part of r at a path, with the value time. It expires with r. unbounded says that repeated writes
// can give r any number of such parts: see [Revocation.Incidental].
func (r *Revocation) partAt(at partPath, time int64, unbounded bool) Revocation {
	return Revocation{
		Match: r.Match, Shape: partShape, Class: ClassKeep, Value: time, ExpiresAt: r.ExpiresAt,
		part:   partRef{parentShape: r.Shape, parentClass: r.Class.group(), path: at, unboundedCount: unbounded},
		stored: r.stored,
	}
}

// appendTrieEntry appends the parts that insert number, with its time, into one of r's tries. The leaf comes first and
// the root last, so that a concurrent check sees the whole branch or nothing.
func (r *Revocation) appendTrieEntry(list []Revocation, trie partPath, number uint64, time int64) []Revocation {
	digits := (bits.Len64(number) + trieDigitBits - 1) / trieDigitBits
	at := trie.to(uint64(digits))
	first := len(list)

	list = append(list, r.partAt(at, time, digits > 0))
	for ; digits > 0; digits-- {
		at = at.to(number >> ((digits - 1) * trieDigitBits) % (1 << trieDigitBits))
		list = append(list, r.partAt(at, time, true))
	}

	slices.Reverse(list[first:])
	return list
}

// parent is the record that parts belong to, reduced to the hashes from which their fingerprints are derived under one
// fingerprint key.
type parent struct {
	matchHash Fingerprint // the hash of the match
	tweak     uint64      // high half of the record's tweak, the constant for its shape and class
}

// partFingerprint returns the fingerprint of the part at a path.
func (p parent) partFingerprint(to partPath) Fingerprint {
	return Fingerprint{p.matchHash.Hi ^ p.tweak ^ uint64(to), p.matchHash.Lo}
}

// parents has a record's [parent] for each of the ring's two key slots. It is zero for an empty slot.
type parents [2]parent

// parentsOf returns the [parents] of the record with these claim values. starts has the hash state after the shape's
// claim names, for each key slot, and tweak is the record's [Tweak].
func (v *snapshot) parentsOf(starts *[2]sip, values []*Value, tweak Fingerprint) (list parents) {
	for keySlot := range list {
		if v.ring.keys[keySlot].key != (Key{}) {
			list[keySlot] = parent{starts[keySlot].hash(values), tweak.Hi}
		}
	}
	return list
}

// parents returns the [parents] of r's record or, if r is a part, of the record that r belongs to.
func (v *snapshot) parents(r *Revocation) parents {
	of, class := r.Shape, r.Class.group()
	if r.IsPart() {
		of, class = r.part.parentShape, r.part.parentClass
	}
	if r.stored != nil {
		return r.stored.parents(of, class)
	}

	if s := v.findShape(of); s != nil { // a known shape saves two SHA-256 computations
		for i := range s.classes {
			if s.classes[i].class == class {
				return v.parentsOf(&s.statesAfterNames, r.Match.values(), s.classes[i].tweak)
			}
		}
	}

	starts := v.ring.statesAfterNames(of.Names)
	return v.parentsOf(&starts, r.Match.values(), tweak(of, class))
}

// partRecord encodes r, a part of the parent of, as a record under the fingerprint key with the number key. A part of
// an attachment has no parent and brings its own fingerprint.
func partRecord(r *Revocation, of parent, key uint8) Record {
	fingerprint := r.part.fingerprint
	if r.Class != classAttachment {
		fingerprint = of.partFingerprint(r.part.path)
	}
	return Record{
		Fingerprint: fingerprint, Value: r.Value, Shape: partShapeID, ExpiresAt: r.ExpiresAt, Class: r.Class,
		Flags: r.flags() | uint16(key),
	}
}
