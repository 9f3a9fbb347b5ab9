package revocation

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Each kind of request is planned as one revocation with the right shape, rule, value and expiry. The match decides
// between a deny and a cutoff, and the issuer's settings decide how long the record is kept.
func TestPlanChoosesRuleAndExpiry(t *testing.T) {
	// Only the issuer "i" has settings. Others have the defaults: a day for tokens, 30 days for sessions, and no skew.
	// A match without an issuer gets the largest of each.
	p := validPolicy(t, Policy{Issuers: map[string]Settings{
		"i": {
			MaxTokenLifetime:   2 * time.Hour,
			MaxSessionLifetime: 5 * time.Hour,
			Skew:               2 * time.Second,
			SessionClaim:       "family",
		},
	}})
	now := t0 + 300 // in mid-second
	exp := now + 20*minute

	type want struct {
		shape   string
		class   Class
		value   int64 // Revocation.Value
		expires int64 // Unix milliseconds
	}
	for name, c := range map[string]struct {
		Request
		want
	}{
		"a token is denied until its stated expiry": {
			Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: exp},
			want{shape: "{iss,jti}", class: ClassDeny, value: now, expires: exp},
		},
		"a token without a stated expiry is denied for the token lifetime": {
			Request{Match: match(t, "iss=i,jti=1")},
			want{shape: "{iss,jti}", class: ClassDeny, value: now, expires: now + 2*hour},
		},
		"a token of any issuer is denied for the longest token lifetime": {
			Request{Match: match(t, "jti=1")},
			want{shape: "{jti}", class: ClassDeny, value: now, expires: now + day},
		},
		"a token is denied by its hash": {
			Request{Match: match(t, "token.sha256="+strings.Repeat("0a", 32)), ExpiresAt: exp},
			want{shape: "{token.sha256}", class: ClassDeny, value: now, expires: exp},
		},
		"a token in a session is denied for the token lifetime only": {
			Request{Match: match(t, "iss=i,jti=1,sid=s")},
			want{shape: "{iss,jti,sid}", class: ClassDeny, value: now, expires: now + 2*hour},
		},
		"a session is denied for the session lifetime": {
			Request{Match: match(t, "iss=i,sid=s")},
			want{shape: "{iss,sid}", class: ClassDeny, value: now, expires: now + 5*hour},
		},
		"a session is denied until its stated end": {
			Request{Match: match(t, "iss=i,sid=s"), ExpiresAt: exp},
			want{shape: "{iss,sid}", class: ClassDeny, value: now, expires: exp},
		},
		"the issuer's own session claim gets a deny": {
			Request{Match: match(t, "iss=i,family=f"), Reason: ReasonTokenReused},
			want{shape: "{family,iss}", class: ClassDeny, value: now, expires: now + 5*hour},
		},
		"another issuer's session is denied for the default lifetime": {
			Request{Match: match(t, "iss=j,sid=s")},
			want{shape: "{iss,sid}", class: ClassDeny, value: now, expires: now + 30*day},
		},
		"family is no session claim for another issuer, and gets a cutoff": {
			Request{Match: match(t, "iss=j,family=f")},
			want{shape: "{family,iss}<iat", class: ClassIssuedBefore, value: now, expires: now + day},
		},
		"a user gets a cutoff at now plus the skew": {
			Request{Match: match(t, "iss=i,sub=u")},
			want{
				shape: "{iss,sub}<iat", class: ClassIssuedBefore,
				value: now + 2*second, expires: now + 2*second + 2*hour,
			},
		},
		"a stated cutoff is kept for the token lifetime from then": {
			Request{Match: match(t, "iss=i,sub=u"), IssuedBefore: now - hour},
			want{shape: "{iss,sub}<iat", class: ClassIssuedBefore, value: now - hour, expires: now + hour},
		},
		"a session gets a cutoff on request": {
			Request{Match: match(t, "iss=i,sid=s"), Cutoff: true},
			want{
				shape: "{iss,sid}<iat", class: ClassIssuedBefore,
				value: now + 2*second, expires: now + 2*second + 2*hour,
			},
		},
		"a minimum version gets a threshold": {
			Request{Match: match(t, "iss=i,sub=u"), Below: &Below{"ver", 7}},
			want{shape: "{iss,sub}<ver", class: ClassBelow, value: 7, expires: now + 2*hour},
		},
		"a client gets a cutoff": {
			Request{Match: match(t, "client_id=c")},
			want{
				shape: "{client_id}<iat", class: ClassIssuedBefore,
				value: now + 2*second, expires: now + 2*second + day,
			},
		},
		"a tenant gets a cutoff": {
			Request{Match: match(t, "tenant_id=x,iss=j")},
			want{shape: "{iss,tenant_id}<iat", class: ClassIssuedBefore, value: now, expires: now + day},
		},
		"an issuer gets a cutoff": {
			Request{Match: match(t, "iss=i")},
			want{shape: "{iss}<iat", class: ClassIssuedBefore, value: now + 2*second, expires: now + 2*second + 2*hour},
		},
		"an empty match gets a cutoff": {
			Request{},
			want{shape: "{}<iat", class: ClassIssuedBefore, value: now + 2*second, expires: now + 2*second + day},
		},
		"a signing key is denied for good": {
			Request{Match: match(t, "iss=i,header.kid=k")},
			want{shape: "{header.kid,iss}", class: ClassDeny, value: now, expires: now + ms(Unlimited)},
		},
		"a signing key is denied until a stated end": {
			Request{Match: match(t, "iss=i,header.kid=k"), ExpiresAt: now + day},
			want{shape: "{header.kid,iss}", class: ClassDeny, value: now, expires: now + day},
		},
		"a block lasts for good": {
			Request{Action: Block, Match: match(t, "iss=i,sub=u")},
			want{shape: "{iss,sub}", class: ClassBlock, value: now, expires: now + ms(Unlimited)},
		},
		"a block lasts until its stated end": {
			Request{Action: Block, Match: match(t, "iss=i,sub=u"), ExpiresAt: exp},
			want{shape: "{iss,sub}", class: ClassBlock, value: now, expires: exp},
		},
		"an unblock outlasts the longest block": {
			Request{Action: Unblock, Match: match(t, "iss=i,sub=u")},
			want{shape: "{iss,sub}", class: ClassUnblock, value: now, expires: now + 400*day + minute},
		},
		"a cutoff is kept for longer on request": {
			Request{Match: match(t, "iss=i,sub=u"), ExpiresAt: now + 3*day},
			want{shape: "{iss,sub}<iat", class: ClassIssuedBefore, value: now + 2*second, expires: now + 3*day},
		},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := p.planMatch(c.Request, clocks{wall: now, filtered: now})
			if err != nil {
				t.Fatalf("plan: %v", err)
			}
			got := plan.Main()
			if len(plan.Revocations) != 1 || plan.AlreadyExpired {
				t.Fatalf("plan = %+v, want one revocation and not AlreadyExpired", plan)
			}

			if shape := got.Shape.String(); shape != c.shape {
				t.Errorf("Main().Shape = %s, want %s", shape, c.shape)
			}
			if got.Class != c.class {
				t.Errorf("Main().Class = %s, want %s", got.Class, c.class)
			}
			if got.Value != c.value {
				t.Errorf("Main().Value = %d, want %d", got.Value, c.value)
			}
			if got.ExpiresAt != ceilSeconds(c.expires) {
				t.Errorf("Main().ExpiresAt = now %+d ms, want now %+d ms", int64(got.ExpiresAt)*1000-now, c.expires-now)
			}
			if got.Reason != c.Reason {
				t.Errorf("Main().Reason = %s, want %s", got.Reason, c.Reason)
			}
			if !slices.Equal(got.Match.Names(), got.Shape.Names) {
				t.Errorf("Main().Match.Names() = %q, want those of the shape, %q", got.Match.Names(), got.Shape.Names)
			}

			// Only a cutoff has UsableAfter: the cutoff, rounded up to a whole second.
			after := plan.UsableAfter
			if (after != 0) != (c.class == ClassIssuedBefore) {
				t.Errorf("UsableAfter = %d for a %s, want it set for a cutoff only", after, c.class)
			}
			if after%1000 != 0 {
				t.Errorf("UsableAfter = %d, want a whole second", after)
			}
			if after != 0 && (after < c.value || after >= c.value+second) {
				t.Errorf("UsableAfter = %d, want less than a second after the cutoff %d", after, c.value)
			}
		})
	}
}

// planWithThreeExemptions plans "log out all other devices" for the user iss=i,sub=u, with a cutoff a second before t0.
// It exempts a session by sid, a token by jti, and a session by the issuer's own session claim, family.
func planWithThreeExemptions(t *testing.T) Plan {
	t.Helper()
	p := validPolicy(t, Policy{Issuers: map[string]Settings{"i": {SessionClaim: "family"}}})
	plan, err := p.planMatch(Request{
		Match:        match(t, "iss=i,sub=u"),
		Keep:         []Match{match(t, "iss=i,sid=s"), match(t, "jti=1"), match(t, "family=f")},
		IssuedBefore: t0 - second,
	}, clocks{wall: t0, filtered: t0})
	if err != nil {
		t.Fatalf("plan: %v", err)
	}
	return plan
}

// Each exemption carries the time of its cutoff and expires with it.
func TestExemptionsShareTheTimesOfTheirCutoff(t *testing.T) {
	plan := planWithThreeExemptions(t)
	main := plan.Main()
	for _, k := range plan.Revocations[:len(plan.Revocations)-1] {
		if k.Value != main.Value {
			t.Errorf("Value of %s = %d, want the cutoff's %d", k.Shape, k.Value, main.Value)
		}
		if k.ExpiresAt != main.ExpiresAt {
			t.Errorf("ExpiresAt of %s = %d, want the cutoff's %d", k.Shape, k.ExpiresAt, main.ExpiresAt)
		}
	}
}

// An exemption has all claims of its cutoff, so a credential that may write the cutoff may write the exemption too.
func TestExemptionsHaveAllClaimsOfTheirCutoff(t *testing.T) {
	plan, user := planWithThreeExemptions(t), match(t, "iss=i,sub=u")
	for _, k := range plan.Revocations[:len(plan.Revocations)-1] {
		for _, c := range user.claims {
			if v, ok := k.Match.Get(c.name); !ok || v != c.value {
				t.Errorf("Match.Get(%q) of %s = %v, %t, want %v", c.name, k.Shape, v, ok, c.value)
			}
		}
	}
}

// A plan lists the exemptions first, in the order of the request and each with a valid shape, and the cutoff last.
func TestExemptionsPrecedeTheirCutoff(t *testing.T) {
	plan := planWithThreeExemptions(t)

	var shapes []string
	for _, k := range plan.Revocations[:len(plan.Revocations)-1] {
		if k.Class != ClassKeep {
			t.Errorf("class of %s = %s, want %s", k.Shape, k.Class, ClassKeep)
		}
		if _, err := ParseShape(must(k.Shape.AppendBinary(nil))); err != nil {
			t.Errorf("ParseShape(%s) = %v, want no error", k.Shape, err)
		}
		shapes = append(shapes, k.Shape.String())
	}

	want := []string{
		"{iss,sid,sub}<iat keep of {iss,sub}",
		"{iss,jti,sub}<iat keep of {iss,sub}",
		"{family,iss,sub}<iat keep of {iss,sub}",
	}
	if !slices.Equal(shapes, want) {
		t.Errorf("shapes of the exemptions = %q, want %q", shapes, want)
	}
	if main := plan.Main(); main.Class != ClassIssuedBefore || main.Value != t0-second {
		t.Errorf("Main() = %+v, want a cutoff at %d", main, t0-second)
	}
}

// The cutoff of a user refuses an exemption that does not name exactly one token or session of that user.
func TestExemptionMustNameOneTokenOrSession(t *testing.T) {
	p := validPolicy(t, Policy{Issuers: map[string]Settings{"i": {SessionClaim: "family"}}})
	user := match(t, "iss=i,sub=u")
	now := clocks{wall: t0, filtered: t0}

	for name, exempted := range map[string]string{
		"a user":                "iss=i,sub=u",
		"another user":          "sub=v,jti=1",
		"everything":            "",
		"an issuer":             "iss=i",
		"another issuer":        "iss=j,jti=1",
		"a client":              "client_id=c",
		"a signing key":         "header.kid=k",
		"a family elsewhere":    "grant=f", // only family is the session claim of this issuer
		"a token and a session": "jti=1,sid=s",
	} {
		_, err := p.planMatch(Request{Match: user, Keep: []Match{match(t, exempted)}}, now)
		t.Run(name, func(t *testing.T) { wantFieldError(t, err, "keep", "not_allowed") })
	}
}

// The cutoff of a session can exempt one token, but not the session itself.
func TestSessionCutoffCanExemptOnlyAToken(t *testing.T) {
	p := validPolicy(t, Policy{Issuers: map[string]Settings{"i": {SessionClaim: "family"}}})
	session := match(t, "iss=i,sid=s")
	now := clocks{wall: t0, filtered: t0}

	if _, err := p.planMatch(Request{Match: session, Keep: []Match{match(t, "jti=1")}}, now); err != nil {
		t.Errorf("plan(a session except one token) = %v, want no error", err)
	}
	_, err := p.planMatch(Request{Match: session, Keep: []Match{session}}, now)
	wantFieldError(t, err, "keep", "not_allowed")
}

// A request may have three matches for each of MaxKeeps exempt tokens, and no more.
func TestPlanRefusesMoreThanMaxKeepsExemptions(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{"i": {SessionClaim: "family"}}})
	keeping := func(n int) Request {
		return Request{Match: match(t, "iss=i,sub=u"), Keep: slices.Repeat([]Match{match(t, "jti=1")}, n)}
	}

	_, err := table.Plan(keeping(3*MaxKeeps+1), bothClocks(t0))
	wantFieldError(t, err, "keep", "too_large")
	if _, err := table.Plan(keeping(3*MaxKeeps), bothClocks(t0)); err != nil {
		t.Errorf("Plan(the matches of MaxKeeps exemptions) = %v, want no error", err)
	}
}

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A request that is just within a limit is planned, and one just beyond it is refused with an error that names the
// field. A value is never clamped, because a shortened expiry would let a revoked token be accepted.
func TestPlanRefusesRequestsBeyondLimits(t *testing.T) {
	// No expiry may be more than 100 days ahead. Tokens have the default lifetime of one day.
	p := validPolicy(t, Policy{Ceiling: 100 * 24 * time.Hour})
	user, tok, key := match(t, "iss=i,sub=u"), match(t, "iss=i,jti=1"), match(t, "iss=i,header.kid=k")
	below := &Below{Claim: "ver", Value: 1}
	now := t0 + 1

	for name, c := range map[string]struct {
		ok, bad     Request // just within the limit, and just beyond it
		field, kind string  // of the error for bad
	}{
		"cutoff more than 5 s ahead": {
			ok:    Request{Match: user, IssuedBefore: now + 5*second},
			bad:   Request{Match: user, IssuedBefore: now + 5*second + 1},
			field: "issued_before",
			kind:  "out_of_range",
		},
		"cutoff in seconds instead of milliseconds": {
			ok:    Request{Match: user, IssuedBefore: now},
			bad:   Request{Match: user, IssuedBefore: now / 1000},
			field: "issued_before",
			kind:  "out_of_range",
		},
		"negative cutoff": {
			ok:    Request{Match: user, IssuedBefore: now},
			bad:   Request{Match: user, IssuedBefore: -1},
			field: "issued_before",
			kind:  "out_of_range",
		},
		"deny that expires beyond the ceiling": {
			ok:    Request{Match: tok, ExpiresAt: now + 100*day},
			bad:   Request{Match: tok, ExpiresAt: now + 100*day + 1},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"block that expires beyond the ceiling": {
			ok:    Request{Action: Block, Match: user, ExpiresAt: now + 100*day},
			bad:   Request{Action: Block, Match: user, ExpiresAt: now + 100*day + 1},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"expiry multiplied by 1000 once too often": {
			ok:    Request{Match: tok, ExpiresAt: now + hour},
			bad:   Request{Match: tok, ExpiresAt: (now + hour) * 1000},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"expiry in seconds instead of milliseconds": {
			ok:    Request{Match: tok, ExpiresAt: now + hour},
			bad:   Request{Match: tok, ExpiresAt: (now + hour) / 1000},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"cutoff that expires before its tokens": {
			ok:    Request{Match: user, IssuedBefore: now, ExpiresAt: now + day},
			bad:   Request{Match: user, IssuedBefore: now, ExpiresAt: now + day - 1},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"minimum version that expires before its tokens": {
			ok:    Request{Match: user, Below: below, ExpiresAt: now + day},
			bad:   Request{Match: user, Below: below, ExpiresAt: now + day - 1},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"signing key deny that expires before its tokens": {
			ok:    Request{Match: key, ExpiresAt: now + day},
			bad:   Request{Match: key, ExpiresAt: now + day - 1},
			field: "expires_at",
			kind:  "out_of_range",
		},
		"threshold together with a stated cutoff": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: below, IssuedBefore: now},
			field: "below",
			kind:  "conflict",
		},
		"threshold together with a cutoff at now": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: below, Cutoff: true},
			field: "below",
			kind:  "conflict",
		},
		"threshold on iat": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: &Below{Claim: "iat"}},
			field: "below",
			kind:  "not_allowed",
		},
		"threshold without a claim name": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: &Below{}},
			field: "claim name",
			kind:  "missing",
		},
		"threshold on a claim name with a control character": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: &Below{Claim: "ver\r"}},
			field: "claim name",
			kind:  "malformed",
		},
		"threshold with an exemption": {
			ok:    Request{Match: user, Below: below},
			bad:   Request{Match: user, Below: below, Keep: []Match{tok}},
			field: "keep",
			kind:  "not_allowed",
		},
		"block with a cutoff": {
			ok:    Request{Action: Block, Match: user},
			bad:   Request{Action: Block, Match: user, IssuedBefore: now},
			field: "match",
			kind:  "conflict",
		},
		"unblock with an exemption": {
			ok:    Request{Action: Unblock, Match: user},
			bad:   Request{Action: Unblock, Match: user, Keep: []Match{tok}},
			field: "match",
			kind:  "conflict",
		},
		"unblock with an expiry": {
			ok:    Request{Action: Unblock, Match: user},
			bad:   Request{Action: Unblock, Match: user, ExpiresAt: now + day},
			field: "expires_at",
			kind:  "not_allowed",
		},
		"unknown reason": {
			ok:    Request{Match: user, Reason: reasonCount - 1},
			bad:   Request{Match: user, Reason: reasonCount},
			field: "reason",
			kind:  "out_of_range",
		},
		"unknown action": {
			ok:    Request{Action: Unblock, Match: user},
			bad:   Request{Action: Unblock + 1, Match: user},
			field: "action",
			kind:  "out_of_range",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if plan, err := p.planMatch(c.ok, clocks{wall: now, filtered: now}); err != nil || plan.AlreadyExpired {
				t.Errorf("plan(within the limit) = %+v, %v, want revocations and no error", plan, err)
			}
			plan, err := p.planMatch(c.bad, clocks{wall: now, filtered: now})
			wantFieldError(t, err, c.field, c.kind)
			if len(plan.Revocations) > 0 {
				t.Errorf("plan(beyond the limit) = %+v, want no revocations", plan)
			}
		})
	}
}

// The error for an expiry that was multiplied by 1000 once too often names the right unit.
func TestErrorForExpiryInWrongUnitMentionsMilliseconds(t *testing.T) {
	p := validPolicy(t, Policy{Ceiling: 100 * 24 * time.Hour})
	tok, now := match(t, "iss=i,jti=1"), t0+1

	_, err := p.planMatch(Request{Match: tok, ExpiresAt: (now + hour) * 1000}, clocks{wall: now, filtered: now})
	if err == nil || !strings.Contains(err.Error(), "milliseconds") {
		t.Errorf("plan(ExpiresAt times 1000) = %v, want an error that mentions milliseconds", err)
	}
}

// A request is refused if the time of the clock does not fit into a record, which has 32 bits for Unix seconds.
func TestPlanRefusesClockOutOfRange(t *testing.T) {
	p := validPolicy(t, Policy{Ceiling: 100 * 24 * time.Hour})
	user := match(t, "iss=i,sub=u")

	for name, wall := range map[string]int64{"before 1970": -1, "where 32 bits end": (1 << 32) * 1000} {
		_, err := p.planMatch(Request{Match: user}, clocks{wall: wall, filtered: wall})
		t.Run(name, func(t *testing.T) { wantFieldError(t, err, "now", "out_of_range") })
	}
}

// A request whose tokens have all expired is reported as AlreadyExpired and stores nothing. One millisecond earlier it
// is still planned.
func TestPlanStoresNothingForExpiredTokens(t *testing.T) {
	p := validPolicy(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour}})
	now := clocks{wall: t0, filtered: t0}

	for name, c := range map[string]struct{ gone, alive Request }{
		"deny of a token": {
			gone:  Request{Match: match(t, "jti=1"), ExpiresAt: t0},
			alive: Request{Match: match(t, "jti=1"), ExpiresAt: t0 + 1},
		},
		"deny of a session": {
			gone:  Request{Match: match(t, "sid=1"), ExpiresAt: t0},
			alive: Request{Match: match(t, "sid=1"), ExpiresAt: t0 + 1},
		},
		"cutoff that is one token lifetime old": {
			gone:  Request{Match: match(t, "sub=1"), IssuedBefore: t0 - hour},
			alive: Request{Match: match(t, "sub=1"), IssuedBefore: t0 - hour + 1},
		},
		"the same cutoff with an exemption": {
			gone:  Request{Match: match(t, "sub=1"), IssuedBefore: t0 - hour, Keep: []Match{match(t, "jti=1")}},
			alive: Request{Match: match(t, "sub=1"), IssuedBefore: t0 - hour + 1, Keep: []Match{match(t, "jti=1")}},
		},
		"block": {
			gone:  Request{Action: Block, Match: match(t, "sub=1"), ExpiresAt: t0},
			alive: Request{Action: Block, Match: match(t, "sub=1"), ExpiresAt: t0 + 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := p.planMatch(c.gone, now)
			if err != nil {
				t.Errorf("plan(expired) = %v, want no error", err)
			}
			if !plan.AlreadyExpired || len(plan.Revocations) != 0 {
				t.Errorf("plan(expired) = %+v, want AlreadyExpired and no revocations", plan)
			}

			plan, err = p.planMatch(c.alive, now)
			if err != nil {
				t.Errorf("plan(1 ms left) = %v, want no error", err)
			}
			if plan.AlreadyExpired || len(plan.Revocations) == 0 {
				t.Errorf("plan(1 ms left) = %+v, want revocations and not AlreadyExpired", plan)
			}
		})
	}
}

// disagreeingClocks has a wall clock that is a day ahead of the jump-filtered clock, and one that is a day behind.
var disagreeingClocks = map[string]clocks{
	"wall ahead":  {wall: t0 + day, filtered: t0},
	"wall behind": {wall: t0 - day, filtered: t0},
}

// mainRevocation plans r under a policy in which tokens live for one hour and sessions for two, and returns the
// requested revocation.
func mainRevocation(t *testing.T, r Request, now clocks) Revocation {
	t.Helper()
	p := validPolicy(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour, MaxSessionLifetime: 2 * time.Hour}})
	plan, err := p.planMatch(r, now)
	if err != nil || plan.AlreadyExpired {
		t.Fatalf("plan(%+v) = %+v, %v, want revocations and no error", r, plan, err)
	}
	return plan.Main()
}

// When the wall clock and the jump-filtered clock disagree, cutoffs and timestamps come from the wall clock.
func TestPlanTakesTimesFromWallClock(t *testing.T) {
	user := match(t, "sub=u")
	for name, now := range disagreeingClocks {
		for what, r := range map[string]Request{
			"a cutoff":   {Match: user},
			"a block":    {Action: Block, Match: user},
			"an unblock": {Action: Unblock, Match: user},
			"a deny":     {Match: match(t, "jti=1")},
		} {
			if got := mainRevocation(t, r, now).Value; got != now.wall {
				t.Errorf("%s: time of %s = t0 %+d ms, want t0 %+d ms", name, what, got-t0, now.wall-t0)
			}
		}
	}
}

// When the wall clock and the jump-filtered clock disagree, expiries count from the later of the two, so that neither
// clock evicts a record early.
func TestPlanCountsExpiriesFromLaterClock(t *testing.T) {
	user := match(t, "sub=u")
	for name, now := range disagreeingClocks {
		for what, c := range map[string]struct {
			r        Request
			lifetime int64 // under the policy of mainRevocation
		}{
			"a cutoff":  {r: Request{Match: user}, lifetime: hour},
			"a deny":    {r: Request{Match: match(t, "jti=1")}, lifetime: hour},
			"a session": {r: Request{Match: match(t, "sid=s")}, lifetime: 2 * hour},
			"a version": {r: Request{Match: user, Below: &Below{"ver", 1}}, lifetime: hour},
		} {
			got := int64(mainRevocation(t, c.r, now).ExpiresAt) * 1000
			if want := max(now.wall, now.filtered) + c.lifetime; got != want {
				t.Errorf("%s: expiry of %s = t0 %+d ms, want t0 %+d ms", name, what, got-t0, want-t0)
			}
		}
	}
}

// A stated cutoff may be up to 5 s ahead of the wall clock, whatever the jump-filtered clock says.
func TestStatedCutoffIsLimitedByWallClock(t *testing.T) {
	p := validPolicy(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour, MaxSessionLifetime: 2 * time.Hour}})
	user := match(t, "sub=u")
	for name, now := range disagreeingClocks {
		t.Run(name, func(t *testing.T) {
			if _, err := p.planMatch(Request{Match: user, IssuedBefore: now.wall + 5*second}, now); err != nil {
				t.Errorf("plan(cutoff 5 s ahead of the wall clock) = %v, want no error", err)
			}
			_, err := p.planMatch(Request{Match: user, IssuedBefore: now.wall + 5*second + 1}, now)
			wantFieldError(t, err, "issued_before", "out_of_range")
		})
	}
}

// An iat in whole seconds counts as the start of its second, so a cutoff in mid-second also revokes a token that is
// issued later in that second. UsableAfter is the first whole second whose tokens are accepted. A fractional iat is
// accepted from the cutoff on.
func TestCutoffRevokesWholeSecondIATOfItsOwnSecond(t *testing.T) {
	for name, c := range map[string]struct{ cutoff, usable int64 }{
		"a cutoff in mid-second is usable from the next second": {
			cutoff: t0 + 500,
			usable: t0 + second,
		},
		"a cutoff at a whole second is usable at once": {
			cutoff: t0,
			usable: t0,
		},
		"a cutoff 1 ms into a second is usable from the next one": {
			cutoff: t0 + 1,
			usable: t0 + second,
		},
		"a cutoff in the last ms of a second is usable from the next one": {
			cutoff: t0 + 999,
			usable: t0 + second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := newTable(t, Policy{})
			plan := write(t, table, Request{Match: match(t, "sub=u"), IssuedBefore: c.cutoff}, t0+999)
			if plan.UsableAfter != c.usable {
				t.Errorf("UsableAfter = t0 %+d ms, want t0 %+d ms", plan.UsableAfter-t0, c.usable-t0)
			}

			check := func(iat int64) Status {
				return table.Check(token(t, iat, map[string]any{"sub": "u"}), t0+999).Status
			}
			for iat, want := range map[int64]Status{
				t0 - second:          Revoked,
				plan.UsableAfter:     Active,
				c.usable - second:    Revoked,
				c.cutoff - 1:         Revoked,
				c.cutoff:             Active,
				c.cutoff + 1:         Active,
				t0 - 1:               Revoked,
				t0 + second + second: Active,
			} {
				if got := check(iat); got != want {
					t.Errorf("Check(iat t0 %+d ms) = %s, want %s", iat-t0, got, want)
				}
			}
		})
	}
}

// Validate and NewTable refuse a policy with a setting that is out of range, and name the field.
func TestPolicyRefusesSettingsOutOfRange(t *testing.T) {
	for name, c := range map[string]struct {
		field string // that the error names; for "claim name", any ErrInvalid will do
		p     Policy
	}{
		"ceiling above the maximum": {
			field: "ceiling",
			p:     Policy{Ceiling: MaxCeiling + 1},
		},
		"negative ceiling": {
			field: "ceiling",
			p:     Policy{Ceiling: -1},
		},
		"token lifetime above the ceiling": {
			field: "max_token_lifetime",
			p:     Policy{Ceiling: time.Hour, Default: Settings{MaxTokenLifetime: time.Hour + 1}},
		},
		"negative token lifetime": {
			field: "max_token_lifetime",
			p:     Policy{Default: Settings{MaxTokenLifetime: -1}},
		},
		"session lifetime above Unlimited": {
			field: "max_session_lifetime",
			p:     Policy{Default: Settings{MaxSessionLifetime: Unlimited + 1}},
		},
		"skew above 55 s": {
			field: "issuer_skew",
			p:     Policy{Default: Settings{Skew: 55*time.Second + 1}},
		},
		"negative skew": {
			field: "issuer_skew",
			p:     Policy{Default: Settings{Skew: -1}},
		},
		"session claim that is a malformed JSON pointer": {
			field: "claim name",
			p:     Policy{Default: Settings{SessionClaim: "/a~"}},
		},
		"one issuer's skew above 55 s": {
			field: "issuer_skew",
			p:     Policy{Issuers: map[string]Settings{"i": {Skew: time.Minute}}},
		},
		"one issuer's session claim too long": {
			field: "claim name",
			p:     Policy{Issuers: map[string]Settings{"i": {SessionClaim: strings.Repeat("x", MaxNameBytes+1)}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			err := c.p.Validate()
			if c.field == "claim name" {
				if !isErr(err, ErrInvalid) {
					t.Fatalf("Validate() = %v, want ErrInvalid", err)
				}
				return
			}

			wantFieldError(t, err, c.field, "out_of_range")
			if _, err := NewTable(TableConfig{Policy: c.p}); !isErr(err, ErrInvalid) {
				t.Errorf("NewTable() = %v, want ErrInvalid", err)
			}
		})
	}
}

// Validate fills in the default settings, for listed and unlisted issuers alike.
func TestPolicyValidateFillsInDefaults(t *testing.T) {
	const largestSkew = 55 * time.Second // one issuer's setting must not become the default of the others
	p := validPolicy(t, Policy{Issuers: map[string]Settings{"z": {}, "a": {Skew: largestSkew}}})

	want := Settings{MaxTokenLifetime: 24 * time.Hour, MaxSessionLifetime: 30 * 24 * time.Hour, SessionClaim: "sid"}
	for name, got := range map[string]Settings{
		"default": p.Default, "listed issuer": p.Settings("z"), "unlisted issuer": p.Settings("not listed"),
	} {
		if got.MaxTokenLifetime != want.MaxTokenLifetime {
			t.Errorf("%s: MaxTokenLifetime = %s, want %s", name, got.MaxTokenLifetime, want.MaxTokenLifetime)
		}
		if got.MaxSessionLifetime != want.MaxSessionLifetime {
			t.Errorf("%s: MaxSessionLifetime = %s, want %s", name, got.MaxSessionLifetime, want.MaxSessionLifetime)
		}
		if got.SessionClaim != want.SessionClaim {
			t.Errorf("%s: SessionClaim = %q, want %q", name, got.SessionClaim, want.SessionClaim)
		}
		if got.Skew != 0 {
			t.Errorf("%s: Skew = %s, want 0", name, got.Skew)
		}
	}

	if p.Ceiling != MaxCeiling {
		t.Errorf("Ceiling = %s, want %s", p.Ceiling, MaxCeiling)
	}
}

// IssuerNames returns the listed issuers in sorted order.
func TestIssuerNamesAreSorted(t *testing.T) {
	p := validPolicy(t, Policy{Issuers: map[string]Settings{"z": {}, "a": {}}})
	if !slices.Equal(p.IssuerNames(), []string{"a", "z"}) {
		t.Errorf("IssuerNames() = %q, want a and z, sorted", p.IssuerNames())
	}
}

// NewTable refuses a slack that is negative or longer than a day.
func TestNewTableRefusesSlackOutOfRange(t *testing.T) {
	for _, slack := range []time.Duration{-1, 24*time.Hour + 1} {
		_, err := NewTable(TableConfig{Slack: slack})
		wantFieldError(t, err, "slack", "out_of_range")
	}
}
