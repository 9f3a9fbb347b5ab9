package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// hasOutlivedNote reports whether p warns that a token may outlive its revocation.
func hasOutlivedNote(p Plan) bool {
	return slices.ContainsFunc(p.Notes, func(n Note) bool { return n.Kind == NoteOutlived })
}

// A revoked token is accepted again later if and only if the write has warned of that with NoteOutlived. The test
// revokes tokens with unusual time claims, and checks each twice a day for 600 days.
func TestRevokedTokenIsAcceptedAgainOnlyWithWarning(t *testing.T) {
	// The policies: that of a node without an issuers file (tokens live for 90 days), the same with a stated lifetime
	// for tokens without iat, and that of an issuers file (one day). All accept tokens that have only one of iat
	// and exp: AgesOut in oneDomainPolicy and OneDate both allow that.
	stated := oneDomainPolicy
	stated.Default.LifetimeWithoutIAT = 90 * 24 * time.Hour
	policies := map[string]Policy{
		"default": oneDomainPolicy, "stated": stated, "file": {Default: Settings{OneDate: true}},
	}
	inDays := func(days int64) int64 { return (t0 + days*day) / 1000 }

	for name, policy := range policies {
		for _, times := range []string{
			fmt.Sprintf(`"exp":%d`, inDays(1)),
			fmt.Sprintf(`"exp":%d`, inDays(200)),
			fmt.Sprintf(`"exp":%d`, inDays(450)),
			fmt.Sprintf(`"exp":%d`, inDays(500)), fmt.Sprintf(`"nbf":0,"exp":%d`, inDays(500)),
			fmt.Sprintf(`"nbf":%d,"exp":%d`, inDays(0), inDays(500)),
			fmt.Sprintf(`"nbf":%d,"exp":%d`, inDays(150), inDays(200)),
			fmt.Sprintf(`"iat":%d,"exp":%d`, inDays(-1), inDays(500)),
			fmt.Sprintf(`"orig_iat":%d,"exp":%d`, inDays(-1), inDays(500)),
			fmt.Sprintf(`"iat":%d`, inDays(30)), fmt.Sprintf(`"iat":%d`, inDays(450)),
		} {
			c := claims(t, `{"sub":"u","jti":"j","sid":"s",`+times+`}`)
			// Revoke the token by its id, its session or its user, each on a new node.
			for _, target := range []string{"jti=j", "sid=s", "sub=u"} {
				if iat, ok := c.IssuedAt(); ok && iat > t0 && target == "sub=u" {
					continue // no cutoff revokes a token from the future
				}

				n := &testNode{Table: newTable(t, policy)}
				plan := n.mustWrite(t, Request{Match: match(t, target), Token: c}, t0)
				acceptedAgain := false
				for now := t0; now < t0+600*day; now += day / 2 {
					exp, hasExp := c.ExpiresAt()
					acceptedAgain = acceptedAgain || (!hasExp || now < exp) && n.Check(c, now).Status == Active
				}

				if acceptedAgain != hasOutlivedNote(plan) {
					t.Errorf("%s, %s, %s: Notes = %v, want a NoteOutlived: %t",
						name, times, target, plan.Notes, acceptedAgain)
				}

				// The deny of a token or session lasts as long as the token, also beyond the ceiling of 400 days.
				if acceptedAgain && target != "sub=u" {
					t.Errorf("%s, %s, %s: Check() = active before exp, want revoked until then", name, times, target)
				}
				if int64(plan.Main().ExpiresAt) > inDays(450+90) {
					t.Errorf("%s, %s, %s: ExpiresAt = %d, want none after the end of the last token, %d",
						name, times, target, plan.Main().ExpiresAt, inDays(450+90))
				}
			}
		}
	}
}

// An expiry that the caller states is not extended, even if the token lives longer. The plan warns instead.
func TestStatedExpiryBeforeTokenExpiryWarns(t *testing.T) {
	n := &testNode{Table: newTable(t, oneDomainPolicy)}
	c := token(t, t0, map[string]any{"sid": "s"}) // lives for an hour

	plan := n.mustWrite(t, Request{Match: match(t, "sid=s"), Token: c, ExpiresAt: t0 + minute}, t0)
	if !hasOutlivedNote(plan) {
		t.Errorf("Notes = %v, want a NoteOutlived", plan.Notes)
	}
	if got, want := plan.Main().ExpiresAt, ceilSeconds(t0+minute); got != want {
		t.Errorf("ExpiresAt = %d, want the stated %d", got, want)
	}
}

// A write that names an id, and has no token to look at, warns if the node has seen tokens without iat that would
// outlive the revocation. Under oneDomainPolicy a revocation is kept for 90 days by default.
func TestWriteByIDWarnsIfSeenTokensOutliveIt(t *testing.T) {
	for _, c := range []struct {
		iat  any   // of the token that the node has seen; nil: it has none
		days int64 // until that token expires
		r    Request
		want bool // whether the plan has a NoteOutlived
	}{
		// The seen token outlives the cutoff of a user.
		{iat: nil, days: 500, r: Request{Match: match(t, "sub=u")}, want: true},
		// It outlives the deny of a session, even with the latest possible expiry.
		{iat: nil, days: 500, r: Request{Match: match(t, "sid=s"), ExpiresAt: t0 + 400*day}, want: true},
		// It outlives the deny of a jti.
		{iat: nil, days: 200, r: Request{Match: match(t, "jti=j")}, want: true},
		// It outlives the deny of a signing key only if that has an end.
		{iat: nil, days: 200, r: Request{Match: match(t, "header.kid=k"), ExpiresAt: t0 + 100*day}, want: true},
		{iat: nil, days: 200, r: Request{Match: match(t, "header.kid=k")}, want: false},
		// The caller has stated when this one token expires, so other tokens do not matter.
		{iat: nil, days: 200, r: Request{Match: match(t, "jti=j"), ExpiresAt: t0 + hour}, want: false},
		// The seen token lives no longer than the cutoff.
		{iat: nil, days: 90, r: Request{Match: match(t, "sub=u")}, want: false},
		// The seen token has iat, so a check rejects it once it is too old.
		{iat: t0 / 1000, days: 500, r: Request{Match: match(t, "sub=u")}, want: false},
	} {
		table, stats := newTable(t, oneDomainPolicy), NewTokenStats()
		stats.Add(table.Policy(),
			token(t, t0, map[string]any{"sub": "u", "iat": c.iat, "exp": (t0 + c.days*day) / 1000}), 0, t0)

		plan, err := table.Plan(c.r, PlanOptions{Wall: t0, Filtered: t0, Stats: stats})
		if err != nil {
			t.Errorf("%+v: Plan() = %v, want no error", c, err)
		}
		if hasOutlivedNote(plan) != c.want {
			t.Errorf("%+v: Notes = %v, want a NoteOutlived: %t", c, plan.Notes, c.want)
		}
	}
}

// A token without iat is not rejected as too old because of its nbf, or an orig_iat of a few days ago: issuers keep
// both through renewals. Only a very old orig_iat makes it Unknown.
func TestTokenWithoutIATIsNotAgedByNBFOrRecentOrigIAT(t *testing.T) {
	// Tokens live for 90 days under oneDomainPolicy, and for one hour under short. All policies here accept
	// tokens without iat, through AgesOut or OneDate.
	short := oneDomainPolicy
	short.Default.MaxTokenLifetime, short.Default.LifetimeWithoutIAT = time.Hour, time.Hour

	for _, c := range []struct {
		policy Policy
		claim  string
		age    int64 // how long ago the time in that claim is, in milliseconds
		want   Status
	}{
		// nbf tells no age: it may be a constant, or be kept through renewals.
		{oneDomainPolicy, "nbf", 400 * day, Active},
		{oneDomainPolicy, "nbf", 89 * day, Active},
		{oneDomainPolicy, "nbf", t0, Active},                     // nbf is 0
		{oneDomainPolicy, "nbf", t0 - 1444478400*second, Active}, // the constant in the example of golang-jwt
		{short, "nbf", hour + 5*minute, Active},                  // dated back for clock skew
		{short, "nbf", hour + 1000*second, Active},
		{short, "nbf", 6 * day, Active},
		// orig_iat tells the age only if it is very old.
		{oneDomainPolicy, "orig_iat", 499 * day, Unknown},
		{short, "orig_iat", 6 * day, Active}, // kept through renewals, as by djangorestframework-jwt
		// The same with the default token lifetime of one day.
		{Policy{Default: Settings{OneDate: true}}, "orig_iat", 6 * day, Active},
	} {
		tok := token(t, t0, map[string]any{"iat": nil, c.claim: (t0 - c.age) / 1000, "exp": t0/1000 + 1})
		if v := newTable(t, c.policy).Check(tok, t0); v.Status != c.want {
			t.Errorf("Check(%s %d days ago) = %s (%s), want %s", c.claim, c.age/day, v.Status, v.Cause, c.want)
		}
	}
}

// ginToken returns the claims that gin-jwt v2.10.3 issues to a user at the Unix millisecond at. That library writes no
// iat: it writes exp and orig_iat at each login and renewal, and has the user in the claim identity.
func ginToken(t *testing.T, user string, at int64) *Claims {
	return claims(t, fmt.Sprintf(`{"exp":%d,"identity":%q,"orig_iat":%d}`, (at+hour)/1000, user, at/1000))
}

// A logout revokes a user's earlier gin-jwt tokens and accepts the next login. These tokens have no iat, so their
// orig_iat tells them apart.
func TestLogoutRevokesGinJWTTokensByOrigIAT(t *testing.T) {
	// Both policies accept tokens without iat: the first through AgesOut, the second through OneDate.
	for name, policy := range map[string]Policy{
		"no issuers file": oneDomainPolicy,
		"issuers file":    {Default: Settings{OneDate: true}},
	} {
		n := &testNode{Table: newTable(t, policy)}
		user, err := n.Policy().User(ginToken(t, "ann", t0))
		if err != nil {
			t.Fatalf("User: %v", err)
		}

		// ann logs out 1 ms after her login. The plan says from when a new login is accepted.
		login := t0 - minute
		plan := n.mustWrite(t, Request{Match: user}, login+1)
		wantStatus(t, name+": before the logout", n.Check(ginToken(t, "ann", login), t0), Revoked)
		wantStatus(t, name+": the next login", n.Check(ginToken(t, "ann", plan.UsableAfter), t0), Active)
		wantStatus(t, name+": another user", n.Check(ginToken(t, "bob", login), t0), Active)
	}
}

// A token without jti is revoked by token.times, a number that is packed from its iat and exp. orig_iat does not enter
// that number, or records that are stored already would stop matching.
func TestOrigIATDoesNotChangePackedTimes(t *testing.T) {
	got := ginToken(t, "ann", t0).packedTimes
	want := claims(t, fmt.Sprintf(`{"exp":%d}`, (t0+hour)/1000)).packedTimes
	if got != want {
		t.Errorf("token.times is %d, want %d", got.n, want.n)
	}
}

// orig_iat is the time of issue only if the token has no iat, in whichever order the payload has the two.
func TestIssuedAtFallsBackToOrigIAT(t *testing.T) {
	// The values are Unix milliseconds, and 0 means that there is no time of issue.
	for payload, want := range map[string]int64{
		`{"iat":2,"orig_iat":1}`:      2000,
		`{"orig_iat":1,"iat":2}`:      2000,
		`{"orig_iat":1.5,"iat":null}`: 1500, // null counts as no iat
		`{"orig_iat":1,"iat":"2"}`:    0,    // a malformed iat is not replaced
		`{"orig_iat":"1"}`:            0,    // not a number
		`{"orig_iat":1800000000000}`:  0,    // milliseconds instead of seconds
	} {
		if got, ok := claims(t, payload).IssuedAt(); got != want || ok != (want != 0) {
			t.Errorf("IssuedAt(%s) = %d, %t, want %d, %t", payload, got, ok, want, want != 0)
		}
	}
}

// Claims.Set makes orig_iat the time of issue, until iat is set too.
func TestSettingIATOverridesOrigIAT(t *testing.T) {
	// Set orig_iat to 1 s and then iat to 2 s. Each in turn becomes the time of issue.
	var set Claims
	for i, name := range []string{"orig_iat", "iat"} {
		if err := set.Set(name, Int(int64(i+1))); err != nil {
			t.Errorf("Set(%q) = %v, want no error", name, err)
		}
		if got, _ := set.IssuedAt(); got != int64(i+1)*1000 {
			t.Errorf("IssuedAt() after setting %s = %d, want %d", name, got, (i+1)*1000)
		}
	}
}
