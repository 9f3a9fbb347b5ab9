package revocation

import (
	"slices"
	"time"
)

// This file is the start of the write path, which turns a Request into the records to store:
//
//  1. Table.Plan makes a Plan. It finds all matches that the request stands for (plan_equivalents.go), and chooses a
//     rule and an expiry for each (Policy.planMatch, below). It then extends the expiry if tokens would outlive it
//     (plan_retention.go), and adds parts (parts.go) and the attachment.
//  2. Table.Record encodes each Revocation of the plan as a Record.
//  3. Table.StampPlan orders a block or unblock after the stored one, and Table.Covering finds the records that the
//     table has already (plan_stamp.go).
//  4. Table.Merge stores the records. The earlier steps store nothing, so a dry run can take them (plan_dryrun.go).

// PlanOptions are the options of [Table.Plan].
type PlanOptions struct {
	// Wall is the wall clock and Filtered the jump-filtered clock (see Time in the package comment), in Unix
	// milliseconds. They differ after a jump of the wall clock, and neither is right for every purpose:
	//
	//   - Cutoffs and the timestamps of blocks and denies come from Wall, because issuers take iat from a wall clock. A
	//     time that the caller states may be ahead of Wall by a limit. The jump-filtered clock can lag behind a
	//     corrected wall clock for the life of the process. A cutoff at that time would then miss the latest tokens,
	//     and a stated cutoff would seem too far ahead.
	//   - A request counts as already expired only if both clocks agree and [TableConfig.Slack] has passed too.
	//     Verifiers accept tokens for minutes after their exp, and a clock can run ahead unnoticed. Otherwise a wall
	//     clock that has jumped ahead would make the node forget tokens that are alive.
	//   - A record that is kept for a duration counts from the later of both clocks, so that neither ends it early.
	//
	// The caller decides whether Wall can be trusted, before it plans a request without times of its own.
	Wall, Filtered int64

	// Stats, if not nil, describes the tokens checked so far. The plan warns if such tokens outlive the revocation.
	Stats *TokenStats
}

// Plan turns a [Request] into everything that a write stores. It stores nothing itself.
//
// It plans Request.Match and Request.Also, and every equivalent form of their values: the number 1 and the string "1"
// are the same user, a UUID can be in upper case, and an issuer can have several names. It then adds the parts (see
// [Record.IsPart]), the attachment and the notes. The last revocation in the plan is the requested one.
func (t *Table) Plan(r Request, o PlanOptions) (Plan, error) {
	wall, filtered := o.Wall, o.Filtered

	// A request that selects stored records by fingerprint has no match to plan.
	if len(r.Records) > 0 {
		return t.planRecords(&r, wall, filtered)
	}

	p := t.Policy()
	now := clocks{wall, filtered, int64(t.slack) * 1000}

	// Step 1: correct, validate and complete the request.
	var notes []Note
	var err error
	r.Match, notes, err = p.correctIssuer(r.Match)
	if err != nil {
		return Plan{}, err
	}
	if _, scopedToIssuer := r.Within.Get("iss"); scopedToIssuer && p.Together {
		notes = nil // they advise against naming iss, which this credential must do
	}
	if len(r.Keep) > 3*MaxKeeps { // exempting one token can take three matches
		return Plan{}, &FieldError{Field: "keep", Kind: "too_large", ValueKind: "array", Limit: "at most 8"}
	}

	// A withdrawal is first planned as the revocation that it takes back. Step 4 converts that plan.
	isWithdrawal := r.Action == Withdraw
	if isWithdrawal {
		if r.IssuedBefore != 0 || r.Cutoff || r.ExpiresAt != 0 || len(r.Keep) > 0 {
			return Plan{}, &FieldError{
				Field: "match", Kind: "conflict",
				Limit: "a withdrawal takes a match and below only",
			}
		}
		r.Action = Revoke
	}

	if r.Endless && r.ExpiresAt == 0 {
		r.ExpiresAt = now.deadlineAfter(Unlimited)
	}
	if r.Attachment != nil && r.IssuedBefore != 0 {
		r.ExpiresAt = p.attachmentExpiry(&r, now)
	} else if r.Attachment != nil && r.Attachment.Provisional && r.ExpiresAt == 0 {
		r.ExpiresAt = wall / 1000 * 1000
	}

	// r.Within, the scope of the credential, tells the wildcard index (parts_wildcards.go) which claims a lookup may
	// lack. If the issuer has aliases, those claims may have other names there, so add these names too.
	iss, _ := r.Match.Get("iss")
	if scope := r.Within; len(scope.claims) > 0 && iss.kind == KindString {
		for _, name := range p.OtherNames(iss.s) {
			r.Within = r.Within.merged(p.translateMatch(scope, iss.s, name))
		}
	}

	// Step 2: plan each match. addMatch plans the request for m alone, and appends the result to plan.
	var plan Plan
	exemptionUsed := make([]bool, len(r.Keep))
	addMatch := func(m Match, forceCutoff bool) error {
		matchIssuer, _ := m.Get("iss")
		if _, byID := m.Get("jti"); byID && r.Token != nil && matchIssuer != iss {
			return nil // the token's own iss is known, so a deny under an alias is needless
		}

		single := r
		single.Match = m
		single.Keep = nil
		// The rule for checks that lack a key id (tokenNoKID) is shared by all signing keys. It gets no exemptions,
		// because the exempt token may be signed by another revoked key.
		if _, shared := m.Get(tokenNoKID); !shared {
			single.Keep = p.applicableExemptions(m, r.Keep, exemptionUsed)
		}
		single.Cutoff = r.Cutoff || forceCutoff || len(r.Keep) > 0 && r.Below == nil && r.Action == Revoke

		planned, err := p.planMatch(single, now)
		if err != nil {
			return err
		}

		if plan.Revocations == nil {
			plan.Revocations = planned.Revocations
		} else {
			plan.Revocations = append(plan.Revocations, planned.Revocations...)
		}
		plan.UsableAfter = max(plan.UsableAfter, planned.UsableAfter)
		plan.AlreadyExpired = planned.AlreadyExpired
		return nil
	}

	// A rule for a signing key needs a second rule, for checks that do not know the key id of their token.
	if noKeyID, ok := p.noKeyIDMatch(r); ok {
		for _, m := range append(p.matchesForOtherNames(noKeyID), noKeyID) {
			if err := addMatch(m, r.Action == Revoke && r.Below == nil); err != nil {
				return Plan{}, err
			}
		}
		plan.UsableAfter = 0 // promise no time for new logins: a revoked key's later tokens are rejected too
	}

	for _, m := range r.Also {
		for _, equivalent := range p.equivalentMatches(nil, m) {
			if err := addMatch(equivalent, false); err != nil {
				return Plan{}, err
			}
		}
	}

	// The requested match comes last, where Plan.Main expects it.
	var buf [2]Match // avoids an allocation: a match rarely has more than two equivalent forms
	for _, equivalent := range p.equivalentMatches(buf[:], r.Match) {
		if err := addMatch(equivalent, false); err != nil {
			return Plan{}, err
		}
	}

	// Step 3: warn if the request does less than its caller may expect.
	if slices.Contains(exemptionUsed, false) {
		notes = append(notes,
			Note{NoteKeepIgnored, "an exemption names a token that this revocation does not concern"})
	}
	if r.Action == Unblock && t.isBlockedForAllIssuers(r.Match, filtered) {
		notes = append(notes, Note{
			NoteStillBlocked, "a block for all issuers is still in force: to lift it, unblock without an issuer",
		})
	} else if r.Action == Unblock &&
		!slices.ContainsFunc(plan.Revocations, func(r Revocation) bool { return t.isBlocked(r.Match, filtered) }) {
		notes = append(notes, Note{NoteNotBlocked, "there was no such block. Tokens that were revoked stay revoked"})
	}
	plan.Notes = append(notes, r.Notes...)

	// Step 4: add what depends on the whole plan and on the records that are stored already.
	switch {
	case plan.AlreadyExpired: // the equivalent forms have expired too
		plan.Revocations = nil
	case isWithdrawal:
		err = t.planWithdrawal(&plan, &r, wall, filtered)
	case r.Action != Revoke && t.followStoredBlocks(&plan, r.Stale, filtered):
		plan.keepsStamps = true // the stored blocks have their parts
	default:
		if r.Action == Revoke {
			p.extendRetention(&plan, &r, o.Stats, now)
		}
		err = t.addParts(&plan, &r, wall, filtered)
		if err == nil && r.Attachment != nil {
			err = t.attach(&plan, &r, wall, filtered)
		}
		t.planProvisional(&plan, r.Attachment, filtered)
	}
	if err != nil {
		return Plan{}, err
	}
	plan.markLong(wall)
	return plan, nil
}

// clocks is the time at which a request is planned. [PlanOptions] explains why there are two clocks.
type clocks struct {
	wall     int64 // the wall clock, in Unix milliseconds
	filtered int64 // the jump-filtered clock, in Unix milliseconds
	slack    int64 // [TableConfig.Slack], in milliseconds
}

// expired reports whether both clocks agree that the expiry ms, in Unix milliseconds, and the slack after it are past.
func (c clocks) expired(ms int64) bool { return ms+c.slack <= min(c.wall, c.filtered) }

// deadlineAfter returns the time, in Unix milliseconds, at which d will have passed on both clocks.
func (c clocks) deadlineAfter(d time.Duration) int64 {
	return max(c.wall, c.filtered) + d.Milliseconds()
}

// earliestPlausibleTime is 2000-01-01 in Unix milliseconds. A smaller time was most likely given in seconds by mistake.
const earliestPlausibleTime = 946_684_800_000

// planMatch validates r, chooses the rule for r.Match and plans it.
func (p *Policy) planMatch(r Request, now clocks) (Plan, error) {
	if r.ExpiresAt == 0 && p.lastsUntilLifted(&r) {
		r.Endless, r.ExpiresAt = true, now.wall+Unlimited.Milliseconds()
	}
	ceiling := p.Ceiling
	if r.Endless {
		ceiling = longCeiling
	}

	switch _, namesFamily := r.Match.Get(tokenFamily); {
	case namesFamily:
		return Plan{}, &FieldError{
			Field: "match." + tokenFamily, Kind: "not_allowed",
			Limit: "only Rotate writes this claim",
		}
	case min(now.wall, now.filtered) < 0,
		now.deadlineAfter(max(MaxCeiling, ceiling)+2*MaxAheadAbsolute) > int64(maxExpiresAt)*1000:
		return Plan{}, &FieldError{
			Field: "now", Kind: "out_of_range", ValueKind: "time",
			Limit: "1970 to 2104: the clock of this node is wrong",
		}
	case r.Reason >= reasonCount:
		return Plan{}, &FieldError{
			Field: "reason", Kind: "out_of_range", ValueKind: "integer",
			Limit: "a reason of the closed list",
		}
	case r.ExpiresAt != 0 && r.ExpiresAt < earliestPlausibleTime:
		// A time in seconds would look long past. The result AlreadyExpired would hide that nothing was revoked.
		return Plan{}, &FieldError{
			Field: "expires_at", Kind: "out_of_range", ValueKind: "seconds",
			Limit: "not before 2000; this looks like seconds where milliseconds belong",
		}
	case r.ExpiresAt >= maxNumericDate*1000:
		return Plan{}, &FieldError{
			Field: "expires_at", Kind: "out_of_range", ValueKind: "milliseconds",
			Limit: "a time before the year 5138; this looks like milliseconds where seconds belong",
		}
	case r.ExpiresAt > now.wall+ceiling.Milliseconds():
		return Plan{}, &FieldError{
			Field: "expires_at", Kind: "out_of_range", ValueKind: "time",
			Limit: "at most the ceiling of " + ceiling.String() + " ahead",
		}
	}

	switch r.Action {
	case Revoke: // planned below
	case Block, Unblock:
		return p.planBlock(r, now)
	default:
		return Plan{}, &FieldError{
			Field: "action", Kind: "out_of_range", ValueKind: "integer",
			Limit: "revoke, block or unblock",
		}
	}

	// If the request states its rule, use that.
	switch {
	case r.Below != nil && (r.IssuedBefore != 0 || r.Cutoff):
		return Plan{}, &FieldError{Field: "below", Kind: "conflict", Limit: "either below or issued_before"}
	case r.Below != nil:
		return p.planBelow(r, now)
	case r.IssuedBefore != 0 || r.Cutoff || len(r.Keep) > 0:
		return p.planCutoff(r, now)
	}

	// Otherwise the match decides. A plain deny is for things that a later login does not reuse: a token, a session, a
	// signing key. A plain deny of anything wider, such as a user, would also reject future logins, so that becomes a
	// cutoff.
	var hasToken, hasSession, hasKey bool
	for _, c := range r.Match.claims {
		hasToken = hasToken || isTokenIDClaim(c.name)
		hasSession = hasSession || p.isSessionIDClaim(r.Match, c.name)
		hasKey = hasKey || c.name == HeaderKID
	}

	defaultExpiry := now.deadlineAfter(p.maxTokenLifetime(r.Match))
	switch {
	case hasToken:
		return planDeny(r, now, defaultExpiry)
	case hasSession:
		return planDeny(r, now, now.deadlineAfter(p.maxSessionLifetime(r.Match)))
	case !hasKey:
		return p.planCutoff(r, now)
	}

	// The match names a signing key. Its deny must outlive the newest token that the key has signed.
	var err error
	r.ExpiresAt, err = p.thresholdExpiry(&r, defaultExpiry)
	if err != nil {
		return Plan{}, err
	}
	return planDeny(r, now, defaultExpiry)
}

// planDeny plans a plain deny. It expires at r.ExpiresAt or, if that is not set, at defaultExpiry (Unix milliseconds).
func planDeny(r Request, now clocks, defaultExpiry int64) (Plan, error) {
	expires := r.ExpiresAt
	if expires == 0 {
		expires = defaultExpiry
	}
	if now.expired(expires) {
		return Plan{AlreadyExpired: true}, nil
	}

	return Plan{Revocations: []Revocation{{
		Match: r.Match, Shape: Shape{Names: r.Match.Names()}, Class: denyClass(r.Match),
		Value: now.wall, ExpiresAt: ceilSeconds(expires), Reason: r.Reason,
	}}}, nil
}

// planCutoff plans an issued-before cutoff, preceded by one revocation for each of its exemptions.
func (p *Policy) planCutoff(r Request, now clocks) (Plan, error) {
	cutoff := r.IssuedBefore
	lifetime := p.maxTokenLifetime(r.Match)
	defaultExpiry := cutoff + lifetime.Milliseconds()
	switch {
	case cutoff == 0: // cut off now, allowing for an issuer whose clock is ahead
		skew := p.maxSkew(r.Match)
		cutoff = now.wall + skew.Milliseconds()
		defaultExpiry = now.deadlineAfter(skew + lifetime)
	case cutoff > now.wall+MaxAhead.Milliseconds() &&
		(!r.Reported || cutoff > now.wall+MaxAheadReported.Milliseconds()):
		return Plan{}, &FieldError{
			Field: "issued_before", Kind: "out_of_range", ValueKind: "time",
			Limit: "at most 5 s ahead",
		}
	case cutoff < earliestPlausibleTime:
		return Plan{}, &FieldError{
			Field: "issued_before", Kind: "out_of_range", ValueKind: "seconds",
			Limit: "not before 2000; this looks like seconds where milliseconds belong",
		}
	}

	expires, err := p.thresholdExpiry(&r, defaultExpiry)
	if err != nil {
		return Plan{}, err
	}

	shape := Shape{Names: r.Match.Names(), Compared: IAT}
	plan := Plan{UsableAfter: UsableAfter(cutoff)}
	for _, exempted := range r.Keep {
		m, err := p.exemptionMatch(r.Match, exempted)
		if err != nil {
			return Plan{}, err
		}
		plan.Revocations = append(plan.Revocations, Revocation{
			Match: m, Shape: Shape{Names: m.Names(), Compared: IAT, Keep: true, KeepOf: shape.Names},
			Class: ClassKeep, Value: cutoff, ExpiresAt: ceilSeconds(expires), Reason: r.Reason,
		})
	}

	if now.expired(expires) {
		return Plan{AlreadyExpired: true}, nil
	}
	plan.Revocations = append(plan.Revocations, Revocation{
		Match: r.Match, Shape: shape, Class: ClassIssuedBefore,
		Value: cutoff, ExpiresAt: ceilSeconds(expires), Reason: r.Reason,
	})
	return plan, nil
}

// exemptionMatch returns the match of an exemption. It combines the match of the cutoff with exempted, which must name
// exactly one token or session among those that the cutoff revokes.
func (p *Policy) exemptionMatch(cutoff, exempted Match) (Match, error) {
	refuse := func(limit string) (Match, error) {
		return Match{}, &FieldError{Field: "keep", Kind: "not_allowed", Limit: limit}
	}

	joined := cutoff.merged(exempted)
	_, byTimes := exempted.Get(tokenTimes)
	ids := 0 // how many claims of exempted identify a token or session
	for _, c := range exempted.claims {
		cutoffValue, inCutoff := cutoff.Get(c.name)
		// The cases without a body accept claims that may accompany the id, and do not count as one.
		switch {
		case inCutoff && cutoffValue != c.value:
			return refuse("must match the tokens that are revoked")
		case c.name == "iss", byTimes && (c.name == "sub" || c.name == DefaultSessionClaim):
		case c.name == IAT, c.name == origIAT, c.name == "exp", c.name == tokenGivenInput: // narrow the id to one token
		case c.name == authTime: // narrows a session id to one login
		case !isTokenIDClaim(c.name) && !p.isSessionIDClaim(joined, c.name):
			return refuse("must have one of jti, token.sha256 or the session claim, and may have iss")
		case inCutoff:
			return refuse("must name a token or session within what is revoked")
		default:
			ids++
		}
	}

	switch {
	case ids != 1:
		return refuse("must have one of jti, token.sha256 or the session claim, and may have iss")
	case len(joined.claims) > maxShapeNames:
		return refuse("a token without jti and session cannot be exempted from a match with so many claims: " +
			"remove a claim, or name the issuer")
	}
	return joined, nil
}

// thresholdExpiry returns the expiry, in Unix milliseconds, of a rule that must outlive all tokens that it revokes: the
// later of defaultExpiry and r.ExpiresAt. It refuses an r.ExpiresAt that is too early for the current token lifetime.
//
// If the operator has recently lowered that lifetime, defaultExpiry still allows for the former one
// ([Settings.Lowered]). The caller cannot know that, so an r.ExpiresAt between the two is extended and not refused.
func (p *Policy) thresholdExpiry(r *Request, defaultExpiry int64) (int64, error) {
	requested := r.ExpiresAt
	currentLifetime := func(s Settings) time.Duration { return s.MaxTokenLifetime }
	if requested != 0 &&
		requested < defaultExpiry-
			(p.maxTokenLifetime(r.Match)-p.longestAcrossIssuerNames(r.Match, currentLifetime)).Milliseconds() {
		return 0, &FieldError{
			Field: "expires_at", Kind: "out_of_range", ValueKind: "time",
			Limit: "not before the cutoff, or now, + max_token_lifetime: older tokens live that long",
		}
	}
	return max(requested, defaultExpiry), nil
}

// planBelow plans a threshold for an integer claim, such as a token version.
func (p *Policy) planBelow(r Request, now clocks) (Plan, error) {
	if len(r.Keep) > 0 {
		return Plan{}, &FieldError{Field: "keep", Kind: "not_allowed", Limit: "only with an iat cutoff"}
	}
	claim, err := canonicalNameForWrite(r.Below.Claim)
	switch {
	case err != nil:
		return Plan{}, err
	case claim == IAT:
		return Plan{}, &FieldError{
			Field: "below", Kind: "not_allowed", ValueKind: "iat",
			Limit: "issued_before compares iat",
		}
	}

	expires, err := p.thresholdExpiry(&r, now.deadlineAfter(p.maxTokenLifetime(r.Match)))
	if err != nil {
		return Plan{}, err
	}
	return Plan{Revocations: []Revocation{{
		Match: r.Match, Shape: Shape{Names: r.Match.Names(), Compared: claim}, Class: ClassBelow,
		Value: r.Below.Value, ExpiresAt: ceilSeconds(expires), Reason: r.Reason,
	}}}, nil
}

// planBlock plans a block or unblock with a timestamp from the wall clock. [Table.StampPlan] later raises it above that
// of the stored record.
func (p *Policy) planBlock(r Request, now clocks) (Plan, error) {
	if r.Below != nil || r.IssuedBefore != 0 || r.Cutoff || len(r.Keep) > 0 {
		return Plan{}, &FieldError{Field: "match", Kind: "conflict", Limit: "a block takes a match and expires_at only"}
	}

	rev := Revocation{
		Match: r.Match, Shape: Shape{Names: r.Match.Names()}, Class: ClassBlock, Value: now.wall, Reason: r.Reason,
	}
	switch {
	case r.Action == Unblock:
		if r.ExpiresAt != 0 {
			return Plan{}, &FieldError{
				Field: "expires_at", Kind: "not_allowed",
				Limit: "an unblock takes no expiry, because it must outlive the block",
			}
		}
		rev.Class = ClassUnblock
		rev.ExpiresAt = unblockExpiry(now.wall)
	case now.expired(r.ExpiresAt):
		return Plan{AlreadyExpired: true}, nil
	default:
		rev.ExpiresAt = ceilSeconds(r.ExpiresAt)
	}
	return Plan{Revocations: []Revocation{rev}}, nil
}

// maxBlockMillis is the longest time from the timestamp of a block to its expiry. Only a block with [flagLong] can
// last longer.
const maxBlockMillis = int64((MaxCeiling + MaxAheadAbsolute) / time.Millisecond)

// unblockExpiry returns the expiry, in Unix seconds, of an unblock with the timestamp stamp. By then all older blocks
// have expired, except those with [flagLong].
func unblockExpiry(stamp int64) uint32 { return ceilSeconds(stamp + maxBlockMillis) }
