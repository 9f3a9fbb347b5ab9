package revocation

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Two rules also refuse tokens that are issued later: a deny of a signing key, and a threshold. They can be withdrawn.
// Their records stay, because no join weakens a record. Each revocation puts its threshold, or 0 for a key, into the
// set pathStamps. A withdrawal lifts the stamps that it has seen, so another threshold, or a later revocation, still
// counts. It always lifts the number 0, which tells a check to go by the stamps and not by the record.

// NoThreshold is the value of [Below] in a withdrawal after which no threshold remains.
const NoThreshold = math.MinInt64

// ErrNoRule: no rule in force is the one that a withdrawal names.
var ErrNoRule = errors.New("there is no such rule to withdraw")

// Withdrawable reports whether the rule also refuses later tokens, so that [Withdraw] applies to it.
func (r Rule) Withdrawable() bool { return r.Shape != nil && withdrawable(r.Shape, r.Class) }

func (r *Revocation) withdrawable() bool { return withdrawable(&r.Shape, r.Class) }

func withdrawable(s *Shape, c Class) bool {
	return c == ClassBelow ||
		c == ClassDeny && slices.Contains(s.Names, HeaderKID) && !slices.ContainsFunc(s.Names, namesToken)
}

// shadow reports whether a record stands for revocations of signing keys in checks that do not know the key. All keys
// share it, so its stamps have a number for each key.
func (r *Revocation) shadow() bool { return shadow(&r.Shape, r.Class) }

func shadow(s *Shape, c Class) bool {
	return c.group() != ClassBlock && slices.Contains(s.Names, tokenNoKID)
}

// number returns the number of a rule among its stamps.
func (r *Revocation) number() uint64 {
	if r.Class != ClassBelow {
		return 0
	}
	return uint64(max(r.Value, 0))
}

// keyNumber returns the number of a request among the stamps of a shadow.
func keyNumber(m Match) uint64 {
	kid, _ := m.Get(HeaderKID)
	return idOf(Match{claims: []claim{{HeaderKID, kid}}})
}

// stamps returns the latest stamp of the rules, and that of their latest withdrawal. Each may be noPart.
func (r *partReader) stamps(rules []Revocation) (latest, lifted int64) {
	latest, lifted = noPart, noPart
	for i := range rules {
		if rule := &rules[i]; rule.withdrawable() && !rule.shadow() {
			of := r.check.view.parents(rule)
			latest = max(latest, r.latest(of[0], pathStamps), r.latest(of[1], pathStamps))
			lifted = max(lifted, r.lifted(&of, 0))
		}
	}
	return latest, lifted
}

// stamp returns the stamp for a revocation. No known withdrawal lifts it, nor does a withdrawal of the known stamps
// on another node. A stamp from a clock that was far ahead is no reason to refuse a revocation, until it is withdrawn.
func (r *partReader) stamp(rules []Revocation, wall int64) (int64, error) {
	latest, lifted := r.stamps(rules)
	limit := wall + MaxAheadAbsolute.Milliseconds()
	if lifted > limit {
		return 0, errStamp()
	}
	return max(wall, lifted, min(latest+1, limit)), nil
}

// appendStamp appends the parts of a rule that can be withdrawn.
func (r *partReader) appendStamp(list []Revocation, rule *Revocation, stamp int64) []Revocation {
	of := r.check.view.parents(rule)
	if lifted := r.lifted(&of, 0); lifted != noPart { // the join lengthens the life of the withdrawn threshold too
		list = append(list, rule.lift(0, lifted, stamp))
	}
	return rule.appendNumber(list, pathStamps, rule.number(), stamp)
}

// appendShadow appends the parts of a shadow. The number 0 stands for revocations that cannot be withdrawn.
func (r *partReader) appendShadow(list []Revocation, rule *Revocation, of *Request, stamp int64) []Revocation {
	if earlier, ok := r.withoutParts(rule, pathStamps); ok {
		list = earlier.appendNumber(list, pathStamps, 0, stamp)
	}
	if of.IssuedBefore != 0 || of.Cutoff || len(of.Keep) > 0 {
		return rule.appendNumber(list, pathStamps, 0, stamp)
	}
	return rule.appendNumber(list, pathStamps, keyNumber(of.Match), stamp)
}

// lift returns the part that lifts the earlier stamps of a number. The part outlives all that it lifts.
func (r *Revocation) lift(number uint64, stamp, wall int64) Revocation {
	p := r.partAt(pathLifted.to(number), stamp, false)
	p.ExpiresAt = seconds(wall + MaxCeiling.Milliseconds())
	return p
}

// inForce applies the withdrawals to a record under the key in a slot. It returns false if nothing is left of the
// record. Otherwise a threshold becomes the largest one that counts.
func (r *partReader) inForce(rec *Record, of *parents, slot uint8) bool {
	if r.lifted(of, 0) == noPart {
		return true
	}
	for n := numbersOf(of[slot], pathStamps, 0); ; {
		number, time, ok := n.next(r)
		switch {
		case !ok:
			return false
		case time < r.lifted(of, number):
		case r.vague: // the reader goes on, to ask all its questions at once
		case rec.Class == ClassBelow:
			rec.Value = min(rec.Value, int64(number))
			return true
		default:
			return true
		}
	}
}

// withdrawn reports whether a withdrawal lets the token pass a record. If sure is false, the answer may be wrong.
func (p *Pending) withdrawn(r *Record, q *asked) (passes, sure bool) {
	s := q.step.shape
	if p.view.parts == nil || !s.careful && r.Class != ClassBelow {
		return false, true
	}
	reader, of := partReader{check: p}, p.parents(q)
	switch {
	case shadow(&s.Shape, r.Class):
		passes = reader.allLifted(&of, q.step.slot)
	case withdrawable(&s.Shape, r.Class):
		passes = !reader.inForce(r, &of, q.step.slot) || effect(r, s, p.claims, p.issued, p.now) != revokes
	}
	return passes, !reader.vague && !reader.tired()
}

// planWithdrawal turns the plan of a revocation into that of its withdrawal. The plan has the held records as they are,
// so that the answer and the audit can name them.
func (t *Table) planWithdrawal(plan *Plan, r *Request, wall, now int64) error {
	if !plan.Revocations[len(plan.Revocations)-1].withdrawable() {
		return &FieldError{Field: "match", Kind: "not_allowed", Limit: "a signing key (header.kid), or a match with below"}
	}
	reader := t.reader(now)
	latest, lifted := reader.stamps(plan.Revocations)
	stamp := max(latest+1, lifted)
	if stamp > wall+MaxAheadAbsolute.Milliseconds() {
		return errStamp()
	}
	var parts, rules []Revocation
	var thresholds []int64
	for _, rule := range plan.Revocations {
		if rule.shadow() {
			if r.Below == nil || r.Below.Value == NoThreshold {
				parts = append(parts, rule.lift(keyNumber(r.Match), stamp, wall))
			}
			continue
		}
		remains := rule.Value
		held, stamped := reader.held(&rule, remains)
		if len(held) > 0 && rule.Class == ClassBelow && remains != NoThreshold {
			rule.Value = min(remains, held[0]) // another spelling may have a lower threshold
			parts = rule.appendNumber(parts, pathStamps, rule.number(), stamp)
		}
		if len(held) > 0 {
			rule.Value, thresholds = held[0], append(append(thresholds, held...), stamped...)
			for _, threshold := range stamped {
				parts = append(parts, rule.partAt(pathLifted.to(uint64(threshold)), stamp, false))
			}
			parts = reader.appendMarkers(parts, &rule, Match{}, wall)
			rules = append(rules, rule)
		}
		parts = append(parts, rule.lift(0, stamp, wall))
	}
	if r.Below != nil {
		thresholds = slices.DeleteFunc(thresholds, func(n int64) bool { return n <= r.Below.Value })
	}
	switch {
	case reader.tired():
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

// held returns the values of the records in force for a rule, the largest first, and the stamped thresholds above a
// given one. The rule gets the end and the reason of these records.
func (r *partReader) held(rule *Revocation, above int64) (values, stamped []int64) {
	t, now, of := r.check.table, int64(r.check.now)*1000, r.check.view.parents(rule)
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
		for n := numbersOf(of[slot], pathStamps, 0); rec.Class == ClassBelow; {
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

// warn adds the notes for a rule that can be withdrawn.
func (r *partReader) warn(plan *Plan) {
	rule := plan.Main()
	if !rule.withdrawable() {
		return
	}
	if rule.Class == ClassDeny {
		plan.Notes = append(plan.Notes, Note{NoteKeyIDNeeded, "checks by claims must now send key_id: without it older " +
			"tokens of all keys are unknown, and new tokens of this key pass. revokd withdraw takes a mistake back"})
	} else if held, _ := r.held(&rule, math.MaxInt64); len(held) > 0 && held[0] > rule.Value {
		plan.Notes = append(plan.Notes, Note{NoteHigherThreshold, fmt.Sprintf(
			"the threshold %d stays in force. If it is a mistake, revokd withdraw takes it back", held[0])})
	}
}

// otherKeys reports whether a shadow stays in force after these parts of a withdrawal.
func (r *partReader) otherKeys(parts []Revocation) bool {
	for i := range parts {
		lift := &parts[i]
		if !shadow(&lift.part.of, lift.part.class) {
			continue
		}
		of := r.check.view.parents(lift)
		rule := Revocation{Match: lift.Match, Shape: lift.part.of, Class: lift.part.class}
		if _, ok := r.withoutParts(&rule, pathStamps); ok {
			return true
		}
		for slot := range of {
			for n := numbersOf(of[slot], pathStamps, 0); ; {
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

// withdrawalEffect says which tokens pass again.
func withdrawalEffect(r *Request, thresholds []int64) string {
	const unless = ", unless another rule refuses them"
	if r.Below == nil {
		return "tokens that are signed with this key pass again, old and new ones" + unless
	}
	slices.Sort(thresholds)
	thresholds = slices.Compact(thresholds)
	top := thresholds[len(thresholds)-1]
	text := fmt.Sprintf("matching tokens whose claim %s is below %d, missing or not an integer pass again%s",
		r.Below.Claim, top, unless)
	if r.Below.Value != NoThreshold {
		text = fmt.Sprintf("matching tokens whose claim %s is from %d to %d pass again%s; those below %[2]d stay revoked",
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
