package revocation

import (
	"slices"
)

// This file lists the [Standing] rules, and lifts them by fingerprint. The table does not store claim values, so the
// fingerprint is the only name that a listed rule has.

// Standing is a live rule that keeps rejecting tokens, even those of later logins: a block, the deny of a signing key,
// or a threshold (a below rule). A logout is not one.
type Standing struct {
	Rule
	// Fingerprint identifies the rule's record. Pass it in Request.Records to lift the rule.
	Fingerprint Fingerprint
	// Written is the time of the latest write, in Unix milliseconds. It is 0 for a threshold that an earlier release
	// wrote.
	Written int64
	// KeyNumber is the number, in the [Ring], of the record's fingerprint key.
	KeyNumber uint8
}

// Stands reports whether r is a [Standing] rule, one that also rejects later logins. Records with a [NodeClaim] are
// internal bookkeeping and never count.
func (r Rule) Stands() bool { return r.Shape != nil && isStanding(r.Shape, r.Class) }

// isStanding reports whether a record of this shape and class is a [Standing] rule.
func isStanding(s *Shape, c Class) bool {
	return (c == ClassBlock || withdrawable(s, c)) && !slices.ContainsFunc(s.Names, NodeClaim)
}

// Stands reports whether r creates a [Standing] rule, one that also rejects later logins.
func (r *Revocation) Stands() bool { return isStanding(&r.Shape, r.Class) }

// Standing returns the standing rule with the fingerprint f, and reports whether there is one. now is jump-filtered
// time in milliseconds.
func (t *Table) Standing(f Fingerprint, now int64) (Standing, bool) {
	if r, ok := t.Get(f, now); ok {
		return t.standing(r, now)
	}
	return Standing{}, false
}

// EachStanding calls fn for the standing rules in any order, until fn returns false. It reads all records, as
// [Table.Census] does. While the ring has two keys, a rule may have been lifted under the other one: see
// [Table.Overruled].
func (t *Table) EachStanding(now int64, fn func(Standing) bool) {
	var candidates []Record
	for from, more := (Fingerprint{}), true; more; candidates = candidates[:0] {
		// The callback of Each must not call the table, so it only collects the candidates of one batch.
		v := t.snapshot.Load()
		from, more = t.Each(from, recordsPerScanBatch, now, func(r Record, _ uint64) {
			if r.Class == ClassBlock || r.Class == ClassBelow {
				candidates = append(candidates, r)
			} else if s := v.byID[r.Shape]; r.Class == ClassDeny && (s == nil || s.denyMayNotRevoke) {
				candidates = append(candidates, r)
			}
		})

		for _, r := range candidates {
			if s, ok := t.standing(r, now); ok && !fn(s) {
				return
			}
		}
	}
}

// standing returns r as a [Standing] rule. ok is false if it is of another kind, has expired or was withdrawn. now is
// jump-filtered time in milliseconds.
func (t *Table) standing(r Record, now int64) (_ Standing, ok bool) {
	s := t.snapshot.Load().byID[r.Shape]
	slot := r.KeyNumber() & 1
	if s == nil || r.ExpiresAt < unixSeconds(now) ||
		!isStanding(&s.Shape, r.Class) || s.findClass(r.Class, slot) == nil {
		return Standing{}, false
	}

	// The deny of a key and a threshold can be withdrawn. Their parts ([Record.IsPart]) say whether they were, and when
	// they were last written. If there are too many parts to read (exhausted), the rule counts as in force.
	written := r.Value
	if r.Class != ClassBlock {
		var locations parents
		base, classTweak := s.splitFingerprint(&r)
		locations[slot] = parent{base, classTweak.Hi}
		reader := t.newPartReader(now)
		if !reader.inForce(&r, &locations, slot) && !reader.overLookupLimit() {
			return Standing{}, false
		}
		if r.Class == ClassBelow {
			written = 0 // r.Value is a threshold, not a time
		}
		written = max(written, reader.latestInTrie(locations[slot], pathStamps))
	}
	return Standing{r.rule(s), r.Fingerprint, written, r.KeyNumber()}, true
}

// splitFingerprint splits a record's fingerprint into the two values whose XOR it is: the hash of its match, and the
// [Tweak] for its shape and class.
func (s *shape) splitFingerprint(r *Record) (base, classTweak Fingerprint) {
	classTweak = s.findClass(r.Class.group(), r.KeyNumber()&1).tweak
	return r.Fingerprint.Xor(classTweak), classTweak
}

// Overruled reports whether a write under the other fingerprint key has lifted or replaced the rule s. It needs the
// rule's match, m, to compute the fingerprint under that key.
func (t *Table) Overruled(s Standing, m Match, now int64) bool {
	r, ok := t.Get(s.Fingerprint, now)
	rev := Revocation{Match: m, Shape: *s.Shape, Class: s.Class}
	if !ok || s.Class != ClassBlock {
		if again, _ := t.Get(t.Record(rev).Fingerprint, now); again.Fingerprint != r.Fingerprint &&
			again.ExpiresAt >= r.ExpiresAt && again.Value >= r.Value {
			return true // the rule was repeated under the primary key
		}
		locations := t.snapshot.Load().parents(&rev)
		reader := t.newPartReader(now)
		return !ok || !reader.inForce(&r, &locations, r.KeyNumber()&1) && !reader.overLookupLimit()
	}

	// A block is overruled by a block or unblock with a later timestamp, under either key.
	twin, _ := t.twin(rev, now)
	return slices.ContainsFunc([]Record{t.Record(rev), twin}, func(other Record) bool {
		current, ok := t.Get(other.Fingerprint, now)
		return ok && current.Value > r.Value
	})
}

// MaxRecords is the largest number of rules that one request may lift by fingerprint, in Request.Records.
const MaxRecords = 256

// planRecords plans an unblock or a withdrawal by fingerprint (Request.Records). Records that are no longer in force
// are skipped, so the request can be repeated.
func (t *Table) planRecords(r *Request, wall, now int64) (plan Plan, err error) {
	if len(r.Records) > MaxRecords {
		return plan, &FieldError{Field: "records", Kind: "too_large", ValueKind: "array", Limit: "at most 256"}
	}

	for _, f := range slices.Backward(r.Records) { // Plan.Main, the last revocation, must be r.Records[0]
		current, _ := t.Get(f, now)
		s, ok := t.standing(current, now)
		if !ok {
			continue
		}

		rev := Revocation{
			Shape: *s.Shape, Class: s.Class, Reason: r.Reason,
			stored: &storedRecordRef{f.Xor(Tweak(*s.Shape, s.Class)), uint16(current.KeyNumber())},
		}
		switch {
		case r.Action == Unblock && s.Class == ClassBlock:
			rev.Class = ClassUnblock
			rev.Value = wall
			rev.ExpiresAt = unblockExpiry(wall)
			rev.follow(current)
		case r.Action == Withdraw && s.Class == ClassDeny && r.Below == nil: // rev is complete
		case r.Action == Withdraw && s.Class == ClassBelow && r.Below != nil && r.Below.Claim == s.Shape.Compared:
			rev.Value = r.Below.Value
		default:
			return Plan{}, &FieldError{Field: "records", Kind: "conflict", Limit: "blocks for an unblock; for a " +
				"withdrawal signing keys, or thresholds with their claim and the threshold that remains"}
		}
		rev.hasIndexEntries = r.Action == Withdraw && current.Flags&flagWildcardIndexed != 0
		plan.Revocations = append(plan.Revocations, rev)
	}
	if len(plan.Revocations) == 0 {
		return plan, ErrNoRule
	}

	// The revocation of a signing key has a second record, for checks without a key id. It cannot be found from the
	// fingerprint of the first, so it stays in force.
	if slices.Contains(plan.Main().Shape.Names, HeaderKID) {
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks without the token or its key_id stay unknown " +
			"for older tokens. To fix that too, name the key by its id and not by its record"})
	}
	if r.Action == Withdraw {
		err = t.planWithdrawal(&plan, r, wall, now)
		plan.markLong(wall)
	}
	return plan, err
}

// record returns the record of r, a revocation that names the stored record s instead of claim values.
func (s *storedRecordRef) record(r *Revocation) Record {
	if r.IsPart() {
		return partRecord(r, s.parents(r.part.parentShape, r.part.parentClass)[s.flags&1], uint8(s.flags))
	}
	return Record{
		Fingerprint: s.base.Xor(Tweak(r.Shape, r.Class)), Value: r.Value, Shape: r.Shape.ID(), ExpiresAt: r.ExpiresAt,
		Class: r.Class, Reason: r.Reason, Flags: r.flags() | s.flags,
	}
}

// parents returns the hashes under which the parts ([Record.IsPart]) of a record are stored, one for each of the two
// fingerprint keys. The record has the match of s, and this shape and class. Only the hash for the key of s is set: the
// other would take the claim values, which s does not have.
func (s *storedRecordRef) parents(of Shape, class Class) (list parents) {
	list[s.flags&1] = parent{s.base, tweak(of, class.group()).Hi}
	return list
}
