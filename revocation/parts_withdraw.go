package revocation

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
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

// Withdrawable reports whether the rule is the deny of a signing key or a threshold, which [Withdraw] undoes in full.
func (r Rule) Withdrawable() bool { return r.Shape != nil && withdrawable(r.Shape, r.Class) }

func (r *Revocation) withdrawable() bool { return withdrawable(&r.Shape, r.Class) }

func withdrawable(s *Shape, c Class) bool {
	return c == ClassBelow ||
		c == ClassDeny && slices.Contains(s.Names, HeaderKID) && !slices.ContainsFunc(s.Names, namesToken)
}

// shadow reports whether r is a shadow: the token.nokid record that accompanies the revocation of a signing key, for
// checks that do not know their key id. All signing keys share one shadow, so its pathStamps trie has a number for
// each.
func (r *Revocation) shadow() bool { return shadow(&r.Shape, r.Class) }

func shadow(s *Shape, c Class) bool {
	return c.group() != ClassBlock && slices.Contains(s.Names, tokenNoKID)
}

// number returns the key of r in its pathStamps trie: the threshold, or 0 for other rules.
func (r *Revocation) number() uint64 {
	if r.Class != ClassBelow {
		return 0
	}
	return uint64(max(r.Value, 0))
}

// keyNumber returns the number of m's signing key in the pathStamps trie of a shadow (token.nokid record).
func keyNumber(m Match) uint64 {
	kid, _ := m.Get(HeaderKID)
	return idOf(Match{claims: []claim{{HeaderKID, kid}}})
}

// stamps returns the timestamps of the latest write and of the latest withdrawal of the rules. Each may be noPart.
func (r *partReader) stamps(rules []Revocation) (latest, lifted int64) {
	latest, lifted = noPart, noPart
	for i := range rules {
		if rule := &rules[i]; rule.withdrawable() && !rule.shadow() {
			of := r.check.snapshot.parents(rule)
			latest = max(latest, r.latest(of[0], pathStamps), r.latest(of[1], pathStamps))
			lifted = max(lifted, r.lifted(&of, 0))
		}
	}
	return latest, lifted
}

// stamp returns the timestamp for a new revocation. It is late enough that no known withdrawal lifts it, nor a
// concurrent withdrawal of the known writes on another node. An earlier write from a clock that ran far ahead causes an
// error only once it has been withdrawn.
func (r *partReader) stamp(rules []Revocation, wall int64) (int64, error) {
	latest, lifted := r.stamps(rules)
	limit := wall + MaxAheadAbsolute.Milliseconds()
	if lifted > limit {
		return 0, errStamp()
	}
	return max(wall, lifted, min(latest+1, limit)), nil
}

// appendStamp appends the parts (auxiliary records) that remember this write of a withdrawable rule.
func (r *partReader) appendStamp(list []Revocation, rule *Revocation, stamp int64) []Revocation {
	of := r.check.snapshot.parents(rule)
	// This write extends the TTL of the merged record, so extend that of any earlier withdrawal too.
	if lifted := r.lifted(&of, 0); lifted != noPart {
		list = append(list, rule.lift(r.check.table, 0, lifted, stamp))
		if earlier, ok := r.heldUnstamped(rule); ok { // an older release's write, which this one would hide
			list = earlier.appendNumber(list, pathStamps, earlier.number(), stamp)
		}
	}
	return rule.appendNumber(list, pathStamps, rule.number(), stamp)
}

// appendShadow appends the parts of a shadow (token.nokid record). The number 0 is for revocations that cannot be
// withdrawn.
func (r *partReader) appendShadow(list []Revocation, rule *Revocation, of *Request, stamp int64) []Revocation {
	if earlier, ok := r.heldUnstamped(rule); ok {
		list = earlier.appendNumber(list, pathStamps, 0, stamp)
	}
	if of.IssuedBefore != 0 || of.Cutoff || len(of.Keep) > 0 {
		return rule.appendNumber(list, pathStamps, 0, stamp)
	}
	return rule.appendNumber(list, pathStamps, keyNumber(of.Match), stamp)
}

// lift returns the tombstone part that withdraws the writes of number before stamp. It lasts as long as any record of t
// can, to outlive them.
func (r *Revocation) lift(t *Table, number uint64, stamp, wall int64) Revocation {
	p := r.partAt(pathLifted.to(number), stamp, false)
	p.ExpiresAt = seconds(wall + ceiling(t.flags()).Milliseconds())
	return p
}

// stampedUntil returns the latest expiry of the record's known writes and withdrawals under the key in slot, or 0.
func (r *partReader) stampedUntil(of *parents, slot uint8) (until uint32) {
	for digits := range uint64(maxDigits + 1) {
		_, expires := r.part(of[slot], pathStamps.to(digits))
		until = max(until, expires)
	}
	for _, under := range of {
		_, expires := r.part(under, pathWithdrawn)
		until = max(until, expires)
	}
	return until
}

// unstamped reports whether rec, stored under the key in slot, includes a write by an older release, which leaves no
// timestamp in pathStamps, that no withdrawal has seen.
func (r *partReader) unstamped(rec *Record, of *parents, slot uint8) bool {
	until := r.stampedUntil(of, slot)
	if until == 0 && r.lifted(of, 0) == 0 {
		// The withdrawal came from a node at commit cbd89d5, which wrote no pathWithdrawn. Its time is the tombstone's
		// expiry minus MaxCeiling, and a record written before then expires at most one token lifetime later.
		_, first := r.part(of[0], pathLifted.to(0))
		_, second := r.part(of[1], pathLifted.to(0))
		until = max(first, second) - uint32(max(0, MaxCeiling-r.check.snapshot.policy.shortestLifetime())/time.Second)
	}
	return rec.ExpiresAt > until
}

// heldUnstamped returns the stored record for rule if it is [partReader.unstamped].
func (r *partReader) heldUnstamped(rule *Revocation) (earlier Revocation, ok bool) {
	t, of := r.check.table, r.check.snapshot.parents(rule)
	held, ok := t.Get(t.Record(*rule).Fingerprint, int64(r.check.now)*1000)
	if !ok || !r.unstamped(&held, &of, held.KeyNumber()&1) {
		return earlier, false
	}
	earlier = *rule
	earlier.Value, earlier.ExpiresAt = held.Value, held.ExpiresAt
	return earlier, true
}

// inForce reports whether anything of rec, stored under the key in slot, is left after withdrawals. For a threshold it
// lowers rec.Value to the largest one that was not withdrawn.
func (r *partReader) inForce(rec *Record, of *parents, slot uint8) bool {
	if r.lifted(of, 0) == noPart || r.unstamped(rec, of, slot) && !r.uncertain {
		return true
	}
	for n := iterateTrie(of[slot], pathStamps, 0); ; {
		number, time, ok := n.next(r)
		switch {
		case !ok:
			return false
		case time < r.lifted(of, number):
		case r.uncertain: // keep walking, so that the [Rest] learns all needed records in one pass
		case rec.Class == ClassBelow:
			rec.Value = min(rec.Value, int64(number))
			return true
		default:
			return true
		}
	}
}

// withdrawn reports whether withdrawals keep r from revoking the token. If sure is false, the answer may be wrong.
func (p *Pending) withdrawn(r *Record, q *probe) (passes, sure bool) {
	s, undated := q.step.shape, p.issued == unknownTime && r.Flags&flagReopened != 0
	if p.snapshot.parts == nil || !s.slowDeny && r.Class != ClassBelow && !undated {
		return false, true
	}
	reader, of := partReader{check: p}, p.parents(q)
	switch {
	case undated:
		passes = reader.admitsUndated(of[q.step.slot], r)
	case shadow(&s.Shape, r.Class):
		passes = reader.allLifted(&of, q.step.slot) && !reader.unstamped(r, &of, q.step.slot)
	case withdrawable(&s.Shape, r.Class):
		passes = !reader.inForce(r, &of, q.step.slot) || effect(r, s, p.claims, p.issued, p.now) != revokes
	}
	return passes, !reader.uncertain && !reader.exhausted()
}

// planWithdrawal turns the plan of a revocation into that of its withdrawal. The plan repeats the stored records
// unchanged, so that the response and the audit log can name them.
func (t *Table) planWithdrawal(plan *Plan, r *Request, wall, now int64) error {
	switch main := plan.Main(); {
	case main.withdrawable():
	case r.Token != nil, reopenable(&main.Shape, main.Class), main.Class == ClassIssuedBefore:
		return t.planReopening(plan, r, wall, now)
	default:
		const limit = "a rule that rejects new logins, and not that of a single token"
		return &FieldError{Field: "match", Kind: "not_allowed", Limit: limit}
	}
	reader := t.reader(now)
	latest, lifted := reader.stamps(plan.Revocations)
	stamp := max(latest+1, lifted, 1) // 0 identifies withdrawals by an older release: see unstamped
	if stamp > wall+MaxAheadAbsolute.Milliseconds() {
		return errStamp()
	}
	var parts, rules []Revocation
	var thresholds []int64
	for _, rule := range plan.Revocations {
		if rule.shadow() {
			if r.Below == nil || r.Below.Value == NoThreshold {
				parts = append(parts, rule.lift(t, keyNumber(r.Match), stamp, wall))
			}
			continue
		}
		remains := rule.Value
		held, stamped := reader.held(&rule, remains)
		if len(held) > 0 && rule.Class == ClassBelow && remains != NoThreshold {
			rule.Value = min(remains, held[0]) // each spelling of an id has its own record, which may be lower
			parts = rule.appendNumber(parts, pathStamps, rule.number(), stamp)
		}
		if len(held) > 0 {
			rule.Value, thresholds = held[0], append(append(thresholds, held...), stamped...)
			for _, threshold := range stamped {
				parts = append(parts, rule.partAt(pathLifted.to(uint64(threshold)), stamp, false))
			}
			of := reader.check.snapshot.parents(&rule)
			if reader.stampedUntil(&of, t.Record(rule).KeyNumber()&1) < rule.ExpiresAt {
				parts = append(parts, rule.partAt(pathWithdrawn, stamp, false))
			}
			parts = reader.appendMarkers(parts, &rule, Match{}, wall)
			rules = append(rules, rule)
		}
		parts = append(parts, rule.lift(t, 0, stamp, wall))
	}
	if r.Below != nil {
		thresholds = slices.DeleteFunc(thresholds, func(n int64) bool { return n <= r.Below.Value })
	}
	switch {
	case reader.exhausted():
		return &FieldError{Field: "below", Kind: "too_large", Limit: "some dozen thresholds: state a larger one first"}
	case len(thresholds) == 0:
		return ErrNoRule
	}
	plan.Revocations, plan.Effect = append(parts, rules...), withdrawalEffect(r, thresholds)
	plan.Notes = append(plan.Notes, Note{NoteWithdrawn, plan.Effect})
	if r.Below == nil && reader.otherKeys(parts) {
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks without the token or its key_id stay unknown " +
			"for older tokens: another key is revoked, or an earlier release has revoked this one"})
	}
	return nil
}

// held returns the values of the rule's records that are still in force, the largest first, and the thresholds in its
// trie that exceed above and are not withdrawn. It copies the records' expiry and reason to *rule.
func (r *partReader) held(rule *Revocation, above int64) (values, stamped []int64) {
	t, now, of := r.check.table, int64(r.check.now)*1000, r.check.snapshot.parents(rule)
	twin, _ := t.Twin(*rule, now)
	rule.ExpiresAt = 0
	for _, under := range [...]Record{t.Record(*rule), twin} {
		rec, ok := t.Get(under.Fingerprint, now)
		slot := rec.KeyNumber() & 1
		if !ok || !r.inForce(&rec, &of, slot) {
			continue
		}
		values, rule.ExpiresAt = append(values, rec.Value), max(rule.ExpiresAt, rec.ExpiresAt)
		rule.Reason = rec.Reason
		for n := iterateTrie(of[slot], pathStamps, 0); rec.Class == ClassBelow; {
			number, time, ok := n.next(r)
			if !ok || int64(number) <= above {
				break
			}
			if time >= r.lifted(&of, number) {
				stamped = append(stamped, int64(number))
			}
		}
	}
	slices.Sort(values)
	slices.Reverse(values)
	return values, stamped
}

// warn adds the warnings for a withdrawable rule to plan.
func (r *partReader) warn(plan *Plan) {
	rule := plan.Main()
	if !rule.withdrawable() {
		return
	}
	if rule.Class == ClassDeny {
		without := "older tokens of all keys are unknown, and new tokens of this key are accepted"
		if !slices.ContainsFunc(plan.Revocations, func(r Revocation) bool { return r.shadow() }) {
			without = "all tokens of this key are accepted, because the revocation names no issuer"
		}
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks by claims must now send key_id: without it " +
			without + ". revokd withdraw takes a mistake back"})
	} else if held, _ := r.held(&rule, math.MaxInt64); len(held) > 0 && held[0] > rule.Value {
		plan.Notes = append(plan.Notes, Note{NoteHigherThreshold, fmt.Sprintf(
			"the threshold %d stays in force. If it is a mistake, revokd withdraw takes it back", held[0])})
	}
}

// otherKeys reports whether a shadow (token.nokid record) stays in force after the withdrawal in parts, because another
// signing key is revoked or an earlier release wrote the shadow.
func (r *partReader) otherKeys(parts []Revocation) bool {
	for i := range parts {
		lift := &parts[i]
		if !shadow(&lift.part.of, lift.part.class) {
			continue
		}
		of := r.check.snapshot.parents(lift)
		rule := Revocation{Match: lift.Match, Shape: lift.part.of, Class: lift.part.class}
		if _, ok := r.heldUnstamped(&rule); ok {
			return true
		}
		for slot := range of {
			for n := iterateTrie(of[slot], pathStamps, 0); ; {
				number, time, ok := n.next(r)
				if !ok {
					break
				}
				if pathLifted.to(number) != lift.part.path && time >= r.lifted(&of, number) {
					return true
				}
			}
		}
	}
	return false
}

// maxShown is the number of thresholds that the effect of a withdrawal lists.
const maxShown = 8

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
		text = fmt.Sprintf("matching tokens whose claim %s is from %d to %d are accepted again%s; those below %[2]d stay revoked",
			r.Below.Claim, r.Below.Value, top-1, unless)
	}
	if len(thresholds) == 1 {
		return text
	}
	var shown []string
	for _, n := range thresholds[max(0, len(thresholds)-maxShown):] {
		shown = append(shown, strconv.FormatInt(n, 10))
	}
	return text + ". This takes back several revocations, with the thresholds " + strings.Join(shown, ", ")
}
