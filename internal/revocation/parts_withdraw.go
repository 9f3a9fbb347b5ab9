package revocation

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file implements withdrawals. Two rules also reject tokens that are issued later, and so can be withdrawn: the
// deny of a signing key, and a threshold. Their records stay, because a merge never weakens a record. Instead, as in an
// observed-remove set, each revocation adds its threshold (0 for a key) with a timestamp, its stamp, to the trie
// pathStamps: see parts.go. A withdrawal lifts only the stamps that it has seen, so a concurrent or later revocation
// still counts. It always lifts the number 0 too, which tells a check to go by the trie and not by the record.
//
// Releases without parts write no stamp. Their write shows only in the record's ExpiresAt, which is then later than
// that of all stamps, and their threshold is lost in the merge. In that case the whole record counts again.
//
// The deny of a session or a jti, and a cutoff, are withdrawn in another way: see parts_reopen.go.

// NoThreshold is the value of [Below] in a withdrawal after which no threshold remains.
const NoThreshold = math.MinInt64

// ErrNoRule is returned for a withdrawal that names no rule in force.
var ErrNoRule = errors.New("there is no such rule to withdraw")

// Withdrawable reports whether [Withdraw] can undo the rule in full: it is a threshold, or a signing key's deny.
func (r Rule) Withdrawable() bool { return r.Shape != nil && withdrawable(r.Shape, r.Class) }

// withdrawable reports whether r is a threshold or the deny of a signing key.
func (r *Revocation) withdrawable() bool { return withdrawable(&r.Shape, r.Class) }

// withdrawable reports whether a rule of this shape and class can be withdrawn in full. Two kinds can: any threshold,
// and a deny that names a signing key without naming a single token.
func withdrawable(s *Shape, c Class) bool {
	return c == ClassBelow ||
		c == ClassDeny && slices.Contains(s.Names, HeaderKID) && !slices.ContainsFunc(s.Names, isTokenIDClaim)
}

// planWithdrawal turns the plan of a revocation into that of its withdrawal. The plan repeats the stored records
// unchanged, so that the response and the audit log can name them.
func (t *Table) planWithdrawal(plan *Plan, r *Request, wall, now int64) error {
	switch main := plan.Main(); {
	case main.withdrawable():
	case r.Token != nil, isReopenable(&main.Shape, main.Class), main.Class == ClassIssuedBefore:
		return t.planReopening(plan, r, wall, now)
	default:
		const limit = "a rule that rejects new logins, and not that of a single token"
		return &FieldError{Field: "match", Kind: "not_allowed", Limit: limit}
	}

	// The withdrawal must be later than all writes that this node has seen.
	reader := t.newPartReader(now)
	latest, lifted := reader.latestStamps(plan.Revocations)
	// The timestamp is never 0, because that time identifies the withdrawals of an older release.
	stamp := max(latest+1, lifted, 1)
	if stamp > wall+MaxAheadAbsolute.Milliseconds() {
		return errStampTooFarAhead()
	}

	var parts, rules []Revocation
	var thresholds []int64
	for _, rule := range plan.Revocations {
		// All signing keys share the rule for checks without a key id. Lift only this key's entry in it, and only if no
		// threshold remains for the key.
		if rule.isNoKIDRule() {
			if r.Below == nil || r.Below.Value == NoThreshold {
				parts = append(parts, rule.tombstone(t, signingKeyTrieNumber(r.Match), stamp, wall))
			}
			continue
		}

		// If a threshold is to remain, write it again with the new timestamp, so that it counts.
		remaining := rule.Value
		inForce, stamped := reader.valuesInForce(&rule, remaining)
		if len(inForce) > 0 && rule.Class == ClassBelow && remaining != NoThreshold {
			// Each equivalent form of an id has its own record, whose threshold may be lower.
			rule.Value = min(remaining, inForce[0])
			parts = rule.appendTrieEntry(parts, pathStamps, rule.trieNumber(), stamp)
		}

		// Add a tombstone for each larger threshold. If a release without parts wrote the record, there is no timestamp
		// to lift, so remember the record's expiry in pathExpiryAtWithdrawal.
		if len(inForce) > 0 {
			rule.Value = inForce[0]
			thresholds = append(append(thresholds, inForce...), stamped...)
			for _, threshold := range stamped {
				parts = append(parts, rule.partAt(pathWithdrawn.to(uint64(threshold)), stamp, false))
			}
			of := reader.check.snapshot.parents(&rule)
			if reader.latestKnownExpiry(&of, t.Record(rule).KeyNumber()&1) < rule.ExpiresAt {
				parts = append(parts, rule.partAt(pathExpiryAtWithdrawal, stamp, false))
			}
			parts = reader.appendIndexEntries(parts, &rule, Match{}, wall)
			rules = append(rules, rule)
		}

		// Always add the tombstone for the number 0. It tells checks that the rule has a withdrawal, so that they must
		// read its trie.
		parts = append(parts, rule.tombstone(t, 0, stamp, wall))
	}

	// Only the thresholds above the remaining one are taken back.
	if r.Below != nil {
		thresholds = slices.DeleteFunc(thresholds, func(n int64) bool { return n <= r.Below.Value })
	}
	switch {
	case reader.overLookupLimit():
		return &FieldError{Field: "below", Kind: "too_large", Limit: "some dozen thresholds: state a larger one first"}
	case len(thresholds) == 0:
		return ErrNoRule
	}

	plan.Revocations = append(parts, rules...)
	plan.Effect = withdrawalEffect(r, thresholds)
	plan.Notes = append(plan.Notes, Note{NoteWithdrawn, plan.Effect})
	if r.Below == nil && reader.noKIDRuleRemains(parts) {
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks without the token or its key_id stay unknown " +
			"for older tokens: another key is revoked, or an earlier release has revoked this one"})
	}
	return nil
}

// valuesInForce reads the stored records of rule under both fingerprint keys. values has the values of those that are
// still in force, the largest first. stamped has the thresholds in their tries that exceed above and are not withdrawn.
// It also copies the records' expiry and reason to *rule.
func (r *partReader) valuesInForce(rule *Revocation, above int64) (values, stamped []int64) {
	t := r.check.table
	now := int64(r.check.now) * 1000
	of := r.check.snapshot.parents(rule)
	twin, _ := t.twin(*rule, now)

	rule.ExpiresAt = 0
	for _, underKey := range [...]Record{t.Record(*rule), twin} {
		rec, ok := t.Get(underKey.Fingerprint, now)
		keySlot := rec.KeyNumber() & 1
		if !ok || !r.inForce(&rec, &of, keySlot) {
			continue
		}

		values = append(values, rec.Value)
		rule.ExpiresAt = max(rule.ExpiresAt, rec.ExpiresAt)
		rule.Reason = rec.Reason

		// Only a threshold has numbers to collect.
		for it := iterateTrie(of[keySlot], pathStamps, 0); rec.Class == ClassBelow; {
			number, time, ok := it.next(r)
			if !ok || int64(number) <= above {
				break
			}
			if time >= r.withdrawnAt(&of, number) {
				stamped = append(stamped, int64(number))
			}
		}
	}

	slices.Sort(values)
	slices.Reverse(values)
	return values, stamped
}

// noKIDRuleRemains reports whether the rule for checks without a key id (token.nokid) stays in force after the
// withdrawal in parts, because another signing key is revoked or an earlier release wrote the rule.
func (r *partReader) noKIDRuleRemains(parts []Revocation) bool {
	for i := range parts {
		tombstone := &parts[i]
		if !isNoKIDRule(&tombstone.part.parentShape, tombstone.part.parentClass) {
			continue
		}

		of := r.check.snapshot.parents(tombstone)
		rule := Revocation{Match: tombstone.Match, Shape: tombstone.part.parentShape, Class: tombstone.part.parentClass}
		if _, ok := r.storedByOlderRelease(&rule); ok {
			return true
		}

		// Look for a key that neither this withdrawal nor an earlier one has lifted.
		for keySlot := range of {
			for it := iterateTrie(of[keySlot], pathStamps, 0); ; {
				number, time, ok := it.next(r)
				if !ok {
					break
				}
				if pathWithdrawn.to(number) != tombstone.part.path && time >= r.withdrawnAt(&of, number) {
					return true
				}
			}
		}
	}
	return false
}

// maxListedThresholds is the number of thresholds that the effect of a withdrawal lists.
const maxListedThresholds = 8

// withdrawalEffect returns the sentence for Plan.Effect, which says which tokens are accepted again.
func withdrawalEffect(r *Request, thresholds []int64) string {
	const unless = ", unless another rule refuses them"
	if r.Below == nil {
		return "tokens that are signed with this key are accepted again, old and new ones" + unless
	}

	slices.Sort(thresholds)
	thresholds = slices.Compact(thresholds)
	top := thresholds[len(thresholds)-1]
	text := fmt.Sprintf("matching tokens whose claim %s is below %d, missing or not an integer are accepted again%s",
		r.Below.Claim, top, unless)
	if r.Below.Value != NoThreshold {
		text = fmt.Sprintf(
			"matching tokens whose claim %s is from %d to %d are accepted again%s; those below %[2]d stay revoked",
			r.Below.Claim, r.Below.Value, top-1, unless)
	}
	if len(thresholds) == 1 {
		return text
	}

	var shown []string
	for _, n := range thresholds[max(0, len(thresholds)-maxListedThresholds):] {
		shown = append(shown, strconv.FormatInt(n, 10))
	}
	return text + ". This takes back several revocations, with the thresholds " + strings.Join(shown, ", ")
}

// addWithdrawableNotes adds the warnings for a rule that can be withdrawn: that checks need key ids once a signing key
// is revoked, or that a higher threshold stays in force.
func (r *partReader) addWithdrawableNotes(plan *Plan) {
	rule := plan.Main()
	if !rule.withdrawable() {
		return
	}

	if rule.Class == ClassDeny {
		consequence := "older tokens of all keys are unknown, and new tokens of this key are accepted"
		if !slices.ContainsFunc(plan.Revocations, func(r Revocation) bool { return r.isNoKIDRule() }) {
			consequence = "all tokens of this key are accepted, because the revocation names no issuer"
		}
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks by claims must now send key_id: without it " +
			consequence + ". revokd withdraw takes a mistake back"})
	} else if inForce, _ := r.valuesInForce(&rule, math.MaxInt64); len(inForce) > 0 && inForce[0] > rule.Value {
		plan.Notes = append(plan.Notes, Note{NoteHigherThreshold, fmt.Sprintf(
			"the threshold %d stays in force. If it is a mistake, revokd withdraw takes it back", inForce[0])})
	}
}

// isWithdrawn reports whether the token is accepted in spite of r, because r was withdrawn in full or down to a
// threshold that the token reaches. If sure is false, the result may be wrong.
func (p *Pending) isWithdrawn(r *Record, q *probe) (accepted, sure bool) {
	s := q.step.shape
	undated := p.issuedAt == unknownTime && r.Flags&flagReopened != 0
	if p.snapshot.partShape == nil || !s.denyMayNotRevoke && r.Class != ClassBelow && !undated {
		return false, true
	}

	reader := partReader{check: p}
	of := p.parents(q)
	switch {
	case undated:
		accepted = reader.admitsUndated(of[q.step.keySlot], r)
	case isNoKIDRule(&s.Shape, r.Class):
		accepted = reader.allWithdrawn(&of, q.step.keySlot) && !reader.hasWriteByOlderRelease(r, &of, q.step.keySlot)
	case withdrawable(&s.Shape, r.Class):
		accepted = !reader.inForce(r, &of, q.step.keySlot) || ruleEffect(r, s, p.claims, p.issuedAt, p.now) != revokes
	}
	return accepted, !reader.uncertain && !reader.overLookupLimit()
}

// inForce reports whether anything of rec, stored under the key in keySlot, is left after withdrawals. For a threshold
// it lowers rec.Value to the largest one that was not withdrawn.
func (r *partReader) inForce(rec *Record, of *parents, keySlot uint8) bool {
	if r.withdrawnAt(of, 0) == noPart || r.hasWriteByOlderRelease(rec, of, keySlot) && !r.uncertain {
		return true
	}

	// The first number that was written after its last withdrawal is the largest one in force.
	for it := iterateTrie(of[keySlot], pathStamps, 0); ; {
		number, time, ok := it.next(r)
		switch {
		case !ok:
			return false
		case time < r.withdrawnAt(of, number): // withdrawn
		case r.uncertain: // keep walking, so that a client can fetch all needed records in one round
		case rec.Class == ClassBelow:
			rec.Value = min(rec.Value, int64(number))
			return true
		default:
			return true
		}
	}
}

// isNoKIDRule reports whether r is the token.nokid rule that accompanies the revocation of a signing key, for checks
// that do not know their key id. All signing keys share that one record, so its pathStamps trie has a number for each
// key.
func (r *Revocation) isNoKIDRule() bool { return isNoKIDRule(&r.Shape, r.Class) }

// isNoKIDRule is [Revocation.isNoKIDRule] for a shape and a class.
func isNoKIDRule(s *Shape, c Class) bool {
	return c.group() != ClassBlock && slices.Contains(s.Names, tokenNoKID)
}
