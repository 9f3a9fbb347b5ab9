package revocation

import (
	"slices"
	"strings"
)

// This file withdraws the deny of a session or a jti. Such a deny rejects new logins if the issuer uses the id again.
// Its withdrawal reopens the id: the deny then acts as a cutoff at the time of the withdrawal.
//
// These denies are the bulk of all records, so a write of one stores no part with its timestamp. The expiry serves as
// their version, because a merge keeps the latest one (and the earliest time). The part pathReopened has the cutoff,
// and the expiry that the deny had when it was withdrawn. If the deny now expires later, it was written again and
// counts in full.
//
// A cutoff, too, rejects new tokens if they are undated: they have no time of issue, like personal keys without iat.
// New undated tokens cannot be told from old ones, so the part pathUndatedAdmitted admits them all, and leaves the rule
// as it is for dated tokens. It has the value and the expiry that the rule had when it was withdrawn. A later write
// raises one of them, and so ends the withdrawal.

// flagReopened is set in a deny or cutoff that has been withdrawn at some time. Only for such a record does a check
// look for the parts pathReopened and pathUndatedAdmitted.
const flagReopened = 1 << 9

// DeniesID reports whether the rule denies a session or a jti that later logins can have too. [Withdraw] turns it into
// a cutoff.
func DeniesID(r Rule) bool { return r.Shape != nil && isReopenable(r.Shape, r.Class) }

// isReopenable reports whether rules of this shape and class deny an id that a later login can have too. That excludes
// signing keys, and rules that pin one token by its hash or its times.
func isReopenable(s *Shape, c Class) bool {
	return c == ClassDeny && !withdrawable(s, c) && !slices.ContainsFunc(s.Names, func(name string) bool {
		return name != "jti" && isTokenIDClaim(name) || name == IAT || name == "exp"
	})
}

// planReopening plans the withdrawal of all rules that reject a new login with the claims of r.Token, or else with
// those of the request. It searches all live shapes, because the shape of such a rule depends on the release, the
// credential and the kind of logout that wrote it.
func (t *Table) planReopening(plan *Plan, r *Request, wall, now int64) error {
	p := t.Policy()
	reader := t.newPartReader(now)
	l := p.rejectedLoginOf(r, plan.Main())

	// The cutoff that replaces the denies is at the current time, and must still revoke the token of the request.
	cutoff := wall + p.maxSkew(r.Match).Milliseconds()
	issued := l.settings.issuedAt(l.claims)
	if issued > max(cutoff, wall+MaxAhead.Milliseconds()) {
		return &FieldError{Field: "token", Kind: "not_allowed", Limit: "one with an iat in the past, " +
			"or new logins cannot be told from old ones. If the tokens have no iat, " + setLifetimeAdvice}
	}
	cutoff = max(cutoff, issued+1)

	// Find the rules to withdraw, shape by shape.
	var parts, rules []Revocation
	var shapes []string
	for _, s := range reader.check.snapshot.shapes {
		i := slices.IndexFunc(s.classes, func(e shapeClass) bool {
			return l.shouldWithdraw(&s.Shape, e.class) && e.horizon.Load() >= unixSeconds(now)
		})
		if i < 0 {
			continue
		}

		// If the request lacks a claim of this shape, such as the tenant, its rules cannot be looked up. Refuse the
		// request if one of them may still reject the login.
		matches, lacking := l.matchesForShape(s)
		if lacking != nil && r.Token == nil && l.hasAllIDsOf(s, lacking) &&
			!t.RulesOut(claimsFromMatches(matches[0]), s.Names, s.classes[i].class, now) {
			return &FieldError{Field: "match." + lacking[0], Kind: "missing", Limit: "this id may be denied together " +
				"with this claim: name it too (--user, --tenant, --issuer or --match), or pass a rejected token"}
		}
		if lacking != nil {
			continue
		}

		for _, rule := range reader.rulesToReopen(matches, s.Shape, s.classes[i].class, l.undated) {
			parts = reader.appendReopening(parts, &rule, cutoff)
			rules = append(rules, rule)
			if l.undated {
				parts = append(parts, rule.partAt(pathUndatedAdmitted, rule.Value, false))
			}
			shapes = append(shapes, describeShape(&s.Shape))
		}
	}
	if rules == nil {
		return ErrNoRule
	}

	// The last rule becomes Plan.Main, which the response reports. So far the last ones are auxiliary rules with
	// reserved claims, such as token.times, so reverse the order.
	slices.Reverse(rules)
	plan.Revocations = append(parts, rules...)
	plan.UsableAfter = UsableAfter(cutoff)

	// Tell the caller which tokens are accepted again.
	accepted := "that match the rule for " + strings.Join(slices.Compact(shapes), " or ") +
		" are accepted again, unless another rule refuses them. "
	plan.Effect = "new tokens " + accepted + "Older tokens stay revoked, but a lookup by id alone counts as a new token"
	if l.undated {
		plan.UsableAfter = 0
		plan.Effect = "all tokens without iat " + accepted +
			"That includes the old ones, which cannot be told from new ones: revoke those one by one first. " +
			"An iat in milliseconds, as a string or out of range counts as none. " +
			"Older tokens with iat in seconds stay revoked, except in a check by claims that leaves iat out"
	}
	// If a rule was written because a refresh token was reused, warn that it will come back. The stored rotation state
	// ([Mark]) outlasts the withdrawal, so a new login with the same id looks like another reuse.
	if slices.ContainsFunc(rules, func(r Revocation) bool { return r.Reason == ReasonTokenReused }) {
		plan.Effect += ". Rotate takes a new login with the same id for a reuse and revokes it again: use unique ids"
	}
	plan.Notes = append(plan.Notes, Note{NoteWithdrawn, plan.Effect})
	return nil
}

// rulesToReopen returns the stored rules for all equivalent forms of the matches, each under the fingerprint key that
// it is stored with. It leaves out rules that are withdrawn already. If undated is set, a rule counts as withdrawn only
// if it also admits undated tokens.
func (r *partReader) rulesToReopen(matches []Match, shape Shape, class Class, undated bool) (list []Revocation) {
	for _, m := range matches {
		for _, m := range r.check.snapshot.policy.equivalentMatches(nil, m) {
			for _, of := range r.check.snapshot.parents(&Revocation{Match: m, Shape: shape, Class: class}) {
				rec, found := r.check.table.Get(of.matchHash.Xor(Tweak(shape, class)), int64(r.check.now)*1000)
				_, isWithdrawn := r.reopenedCutoff(of, rec.ExpiresAt)
				isWithdrawn = isWithdrawn && (!undated || r.admitsUndated(of, &rec))

				// List each record once. A withdrawal counts only if the record has flagReopened, since checks ignore
				// it otherwise.
				listed := slices.ContainsFunc(list, func(o Revocation) bool { return o.stored.base == of.matchHash })
				if found && !listed && (!isWithdrawn || rec.Flags&flagReopened == 0) {
					list = append(list, Revocation{
						Match: m, Shape: shape, Class: class, Value: rec.Value, ExpiresAt: rec.ExpiresAt,
						Reason: rec.Reason, stored: &storedRecordRef{of.matchHash, rec.Flags | flagReopened},
					})
				}
			}
		}
	}
	return list
}

// appendReopening appends the part that withdraws rule, and one for each wildcard index entry that a scoped credential
// has written for it.
func (r *partReader) appendReopening(list []Revocation, rule *Revocation, cutoff int64) []Revocation {
	key := uint8(rule.stored.flags)
	cutoff = max(cutoff, rule.Value+1) // the deny may come from a node whose clock is ahead

	// The scope of the credential that wrote the rule is not known, so look for an index entry with wildcards in every
	// subset of the claims.
	for subset := uint(1); subset < 1<<len(rule.Shape.Names); subset++ {
		entry := rule.withWildcards(subset, missingValue)
		entry.stored = nil
		of := r.check.snapshot.parents(entry)[key&1]
		if time, expires := r.read(of, pathStamps.to(0)); time != noPart {
			entry.stored = &storedRecordRef{of.matchHash, uint16(key)}
			entry.ExpiresAt = expires
			list = append(list, entry.partAt(pathReopened, cutoff, false))
		}
	}
	return append(list, rule.partAt(pathReopened, cutoff, false))
}

// describeShape lists the claims of s in a message for an administrator. It leaves out the reserved claims that only
// nodes write.
func describeShape(s *Shape) string {
	switch names := slices.DeleteFunc(slices.Clone(s.Names), NodeClaim); {
	case len(names) > 0:
		return "{" + strings.Join(names, ", ") + "}"
	case len(s.Names) > 0:
		return "this token"
	}
	return "everything"
}

// evaluateReopened returns the effect on the token of r, a deny of a session or jti that may have been withdrawn
// (flagReopened). If the deny is withdrawn but the token is older than the withdrawal, it changes r into that cutoff,
// for the verdict to report.
func (p *Pending) evaluateReopened(r *Record, holding Holding, q *probe) lookupResult {
	reader := partReader{check: p}
	cutoff, ok := reader.reopenedCutoff(p.parents(q)[q.step.keySlot], r.ExpiresAt)
	switch {
	case reader.uncertain, ok && p.issuedAt >= cutoff && holding == Doubtful:
		p.undecided = true
		return mayRevoke
	case ok && p.issuedAt >= cutoff:
		return withdrawn
	case ok:
		r.Class, r.Value = ClassIssuedBefore, cutoff
	}
	return revokes
}

// reopenedCutoff returns the cutoff that has replaced a deny, or its wildcard index entry, whose expiry is expires. ok
// is false if the deny was never withdrawn, or was written again afterwards.
func (r *partReader) reopenedCutoff(of parent, expires uint32) (cutoff int64, ok bool) {
	cutoff, withdrawnExpiry := r.read(of, pathReopened)
	return cutoff, expires <= withdrawnExpiry
}

// admitsUndated reports whether rec has been withdrawn for undated tokens, and not been written again.
func (r *partReader) admitsUndated(of parent, rec *Record) bool {
	withdrawnValue, withdrawnExpiry := r.read(of, pathUndatedAdmitted)
	return rec.Value <= withdrawnValue && rec.ExpiresAt <= withdrawnExpiry
}

// overrideWithdrawals raises the expiry of the plan's denies and cutoffs, so that they count in spite of earlier
// withdrawals: a withdrawal applies only to a rule whose expiry has not grown since. token is that of the request, or
// nil.
func (t *Table) overrideWithdrawals(plan *Plan, token *Claims, now int64) {
	for i := range plan.Revocations {
		rev := &plan.Revocations[i]
		if t.hasReopenedRecords.Load() && (rev.Class == ClassDeny || rev.Class == ClassIssuedBefore) {
			t.newPartReader(now).outliveWithdrawal(rev)
		}
		if token == nil || !isReopenable(&rev.Shape, rev.Class) {
			continue
		}

		// If the token is newer than its stored deny, another node may have withdrawn that deny without this node
		// knowing yet. Outlive the stored deny, and with it any such withdrawal.
		existing, _, _ := t.Covering(*rev, t.Record(*rev), now)
		if existing.ExpiresAt > rev.ExpiresAt &&
			t.Policy().settings(token.Issuer()).issuedAt(token) > existing.Value {
			rev.ExpiresAt = existing.ExpiresAt + 1
		}
	}
}

// outliveWithdrawal makes a new deny, cutoff or wildcard index entry expire later than the one that was withdrawn, so
// that the withdrawal does not apply to it.
func (r *partReader) outliveWithdrawal(rev *Revocation) {
	for _, of := range r.check.snapshot.parents(rev) {
		_, withdrawnExpiry := r.read(of, pathReopened)
		rev.ExpiresAt = max(rev.ExpiresAt, withdrawnExpiry+1)
	}
}
