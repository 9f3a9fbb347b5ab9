package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// remoteRecords is a Rest that serves the records of another table, as a node does for a client that has only a filter.
type remoteRecords struct {
	table *Table
	now   int64
}

func (e remoteRecords) Held(f Fingerprint) (Record, Holding) {
	if r, ok := e.table.Get(f, e.now); ok {
		return r, Present
	}
	return Record{}, Absent
}

// checkAllWays returns the verdict of Table.Check, and fails the test if another way to check the token disagrees.
func checkAllWays(t testing.TB, table *Table, c *Claims, now int64) Verdict {
	t.Helper()
	v := table.Check(c, now)

	// A client without records of its own must reach the same verdict with those of the table.
	empty := newTable(t, *table.Policy())
	empty.SetPolicy(table.Policy())
	for _, l := range table.LiveClasses(now) {
		if err := empty.Await(l, now); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}
	with := empty.CheckWith(c, now, remoteRecords{table, now})
	if with.Status != v.Status || with.Cause != v.Cause {
		t.Errorf("CheckWith(remote records) = %s (%s), want %s (%s) as from Check",
			with.Status, with.Cause, v.Status, v.Cause)
	}

	// Explain must agree, and show a revoking step exactly if the token is revoked.
	explained, steps := table.Explain(c, now)
	revokes := slices.ContainsFunc(steps, func(s Step) bool { return s.Result == "revokes" })
	if explained.Status != v.Status {
		t.Errorf("Explain() = %s by %+v, want %s as from Check", explained.Status, steps, v.Status)
	}
	if revokes != (v.Status == Revoked) {
		t.Errorf("Explain() has the steps %+v, want a revoking one only for Revoked; Check says %s", steps, v.Status)
	}

	if v.Status != Revoked {
		return v
	}

	// Code that waits for a token's revocation locates records by [Names.AppendBases], and not by a check. That must
	// lead to the revoking rule too.
	names, _ := table.Ring().Names(*v.Rule.Shape, 0)
	if !slices.ContainsFunc(names.AppendBases(nil, c), func(base Fingerprint) bool {
		r, ok := table.Get(base.Xor(Tweak(*v.Rule.Shape, v.Rule.Class)), now)
		return ok && r.Class == v.Rule.Class
	}) {
		t.Errorf("AppendBases() leads to no record of %s, want the one that revoked the token", v.Rule.Shape)
	}
	return v
}

// verdictAfterWrite writes r to a new table and returns the verdict for c. It fails the test if a dry run of r predicts
// something else.
func verdictAfterWrite(t testing.TB, p Policy, r Request, c *Claims, now int64) Verdict {
	t.Helper()
	table := newTable(t, p)
	before := checkAllWays(t, table, c, now)
	s := NewSample(1)
	s.Add(table.Policy(), c, before.Status, now)
	caught := s.Catch(applyRequest(t, table, r, now), Match{}, 0)
	after := checkAllWays(t, table, c, now)
	if (after.Status == Revoked) != (caught.Refused == 1) {
		t.Errorf("Catch() = %+v, want Refused = 1 exactly if the write revokes the token; it is %s (%s)",
			caught, after.Status, after.Cause)
	}
	return after
}

// requestFor returns the request that revokes the user or session w under the policy p.
func requestFor(t testing.TB, p Policy, w Who) Request {
	t.Helper()
	found, err := validPolicy(t, p).Find(w)
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	return Request{Match: found.Match, Also: found.Also}
}

// mixedIssuers has issuers that differ in their user and session claims, token lifetimes and backdating.
// OneDate makes them accept tokens that have only one of iat and exp.
var mixedIssuers = Policy{Default: Settings{MaxTokenLifetime: 7 * 24 * time.Hour}, Issuers: map[string]Settings{
	"https://id.example":           {OneDate: true, SessionClaim: "login_id"},
	"https://entra.example":        {OneDate: true, UserClaim: "oid", Backdated: 5 * time.Minute},
	"https://login.example/*/v2.0": {OneDate: true, MaxTokenLifetime: time.Hour},
	"":                             {OneDate: true},
}}

// Revoking "the user" or "the session" reaches the tokens of every issuer, whichever claim the issuer uses for it. A
// trailing slash in the issuer's name does not matter. In mixedIssuers, entra.example has the user in oid, and
// id.example has the session in login_id.
func TestRevocationByRoleReachesEveryIssuer(t *testing.T) {
	earlier := fmt.Sprintf(`,"iat":%d`, t0/1000-400) // before the cutoff, even if backdated by 5 minutes
	later := fmt.Sprintf(`,"iat":%d`, t0/1000+60)
	for _, c := range []struct {
		who     Who
		payload string
		want    Status
	}{
		// The user as a number, although it was revoked as a string.
		{who: Who{User: optString("1")}, payload: `"iss":"https://id.example","sub":1`, want: Revoked},
		// The user in the issuer's configured claim.
		{
			who:     Who{User: optString("1")},
			payload: `"iss":"https://entra.example","oid":"1","sub":"p"` + earlier,
			want:    Revoked,
		},
		// The user in a fallback claim.
		{who: Who{User: optString("1")}, payload: `"user_id":1`, want: Revoked},
		// The session in the issuer's configured claim. Its deny also hits later tokens.
		{
			who:     Who{Session: optString("s")},
			payload: `"iss":"https://id.example","login_id":"s"` + later,
			want:    Revoked,
		},
		// The session in a fallback claim.
		{who: Who{Session: optString("s")}, payload: `"session_id":"s"` + later, want: Revoked},
		// The user of an issuer that is named with a trailing slash.
		{
			who:     Who{Issuer: String("https://entra.example/"), User: optString("1")},
			payload: `"iss":"https://entra.example","oid":"1","sub":"p"` + earlier,
			want:    Revoked,
		},
		// The session of an issuer that is named with a trailing slash.
		{
			who:     Who{Issuer: String("https://id.example/"), Session: optString("s")},
			payload: `"iss":"https://id.example","login_id":"s"` + later,
			want:    Revoked,
		},
	} {
		v := verdictAfterWrite(t, mixedIssuers, requestFor(t, mixedIssuers, c.who),
			claims(t, datedPayload(c.payload)), t0)
		if v.Status != c.want {
			t.Errorf("Check(%s) after revoking %+v = %s (%s), want %s", c.payload, c.who, v.Status, v.Cause, c.want)
		}
	}
}

// Policy.Keep exempts exactly the given token from a cutoff, whether the token is identified by its session or only by
// its times. A similar token is still revoked.
func TestExemptionAppliesToExactlyTheGivenToken(t *testing.T) {
	for _, c := range []struct {
		match string // of the cutoff; if empty, the user "1"
		token string // the exempt token
		other string // a token that is not exempt
	}{
		// The token has no id, so its times and its sub identify it. The user is in oid.
		{
			token: `"iss":"https://entra.example","oid":"1","sub":"p","iat":1799999000`,
			other: `"iss":"https://entra.example","oid":"1","sub":"q","iat":1799999000`,
		},
		// A token with the same user and times is not exempt if it has a jti.
		{
			token: `"iss":"https://id.example","sub":"1"`,
			other: `"iss":"https://id.example","sub":"1","jti":"x"`,
		},
		// The session, in this issuer's claim login_id, identifies the token.
		{
			token: `"iss":"https://id.example","sub":"1","login_id":7`,
			other: `"iss":"https://id.example","sub":"1","login_id":8`,
		},
		// The cutoff names three claims, and none of them is the user.
		{
			match: "a=1,b=1,c=1",
			token: `"iss":"https://id.example","sub":"1","a":1,"b":1,"c":1`,
			other: `"iss":"https://id.example","sub":"2","a":1,"b":1,"c":1`,
		},
	} {
		table := newTable(t, mixedIssuers)
		exempt := claims(t, datedPayload(c.token))
		writeCutoffExempting(t, table, c.match, exempt)

		wantStatus(t, "kept "+c.token, checkAllWays(t, table, exempt, t0), Active)
		wantStatus(t, "not kept "+c.other, checkAllWays(t, table, claims(t, datedPayload(c.other)), t0), Revoked)
	}
}

// writeCutoffExempting writes a cutoff that exempts one token. text is the cutoff's match; if it is empty, the cutoff
// is for the user "1" of mixedIssuers.
func writeCutoffExempting(t *testing.T, table *Table, text string, exempt *Claims) Plan {
	t.Helper()
	r := requestFor(t, mixedIssuers, Who{User: optString("1")})
	if text != "" {
		r = Request{Match: match(t, text)}
	}

	var err error
	r.Keep, err = table.Policy().Keep(exempt)
	if err != nil {
		t.Fatalf("Keep: %v", err)
	}
	return applyRequest(t, table, r, t0)
}

// Every shape that a cutoff with an exemption defines can be parsed again, as a node must do when it restarts.
func TestShapesOfExemptionsCanBeParsed(t *testing.T) {
	for _, c := range []struct {
		match string // of the cutoff; if empty, the user "1"
		token string // the exempt token
	}{
		// The first two tokens are identified by their times, and the third by its session (login_id).
		{token: `"iss":"https://entra.example","oid":"1","sub":"p","iat":1799999000`},
		{token: `"iss":"https://id.example","sub":"1"`},
		{token: `"iss":"https://id.example","sub":"1","login_id":7`},
		// The exemption adds its own claims to the cutoff's three, which makes a large shape.
		{match: "a=1,b=1,c=1", token: `"iss":"https://id.example","sub":"1","a":1,"b":1,"c":1`},
	} {
		plan := writeCutoffExempting(t, newTable(t, mixedIssuers), c.match, claims(t, datedPayload(c.token)))
		for _, rev := range plan.Revocations {
			b, _ := rev.Shape.AppendBinary(nil)
			if _, err := ParseShape(b); err != nil {
				t.Errorf("%s: ParseShape(%s) = %v, want no error", c.token, rev.Shape, err)
			}
		}
	}
}

// Under any rule for a signing key, a check that does not know its token's key id is Unknown, never Active. With the
// key id, only the tokens of that key are revoked.
func TestSigningKeyRulesMakeChecksWithoutKeyIDUnknown(t *testing.T) {
	key := match(t, "iss=https://id.example,header.kid=k1")
	for name, r := range map[string]Request{
		"revoke":        {Match: key},
		"block":         {Action: Block, Match: key},
		"below":         {Match: key, Below: &Below{Claim: "ver", Value: 7}},
		"issued before": {Match: key, IssuedBefore: t0 - second},
	} {
		table := newTable(t, listedPolicy)
		applyRequest(t, table, r, t0)

		c := claims(t, datedPayload(`"iss":"https://id.example","sub":"x"`))
		wantStatus(t, name, checkAllWays(t, table, c, t0+minute), Unknown)
		c.SetHeaderKID("k2")
		wantStatus(t, name+", another key", checkAllWays(t, table, c, t0+minute), Active)
		c.SetHeaderKID("k1")
		wantStatus(t, name+", this key", checkAllWays(t, table, c, t0+minute), Revoked)
	}
}

// The block of a signing key makes a check without a key id Unknown only for tokens from before the block, and only
// until the unblock.
func TestBlockedKeyLeavesLaterChecksWithoutKeyIDActive(t *testing.T) {
	table, key := newTable(t, listedPolicy), match(t, "iss=https://id.example,header.kid=k1")
	applyRequest(t, table, Request{Action: Block, Match: key}, t0)

	login := claims(t, datedPayload(`"iss":"https://id.example","iat":`+fmt.Sprint(t0/1000+30)))
	wantStatus(t, "a login after the block", checkAllWays(t, table, login, t0+minute), Active)

	applyRequest(t, table, Request{Action: Unblock, Match: key}, t0+second)
	old := claims(t, datedPayload(`"iss":"https://id.example","sub":"x"`)) // issued a minute before the block
	wantStatus(t, "unblocked", checkAllWays(t, table, old, t0+minute), Active)
}

// A token without iat is Unknown if its exp shows that it could outlive its revocation. Otherwise it would be accepted
// again once the record is evicted.
func TestTokenThatCouldOutliveItsRevocationIsUnknown(t *testing.T) {
	days := func(n int64) int64 { return n * 24 * 3600 }
	now := t0 / 1000
	// Tokens without iat are stated to live for 30 minutes. OneDate accepts tokens that have only exp.
	stated := Policy{Default: Settings{
		MaxTokenLifetime: 24 * time.Hour, LifetimeWithoutIAT: 30 * time.Minute, OneDate: true,
	}}
	// The deny of a session is kept for 7 days, although tokens may live for 90. AgesOut implies OneDate.
	session := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 90 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true,
	}}
	for _, c := range []struct {
		name    string
		policy  Policy
		payload string
		want    Status
	}{
		{
			name:    "20 hours left, more than the stated lifetime: unknown",
			policy:  stated,
			payload: fmt.Sprintf(`"iat":none,"exp":%d`, now+3600*20),
			want:    Unknown,
		},
		{
			name:    "30 minutes left, as stated: active",
			policy:  stated,
			payload: fmt.Sprintf(`"iat":none,"exp":%d`, now+1800),
			want:    Active,
		},
		{
			name:    "20 days left, more than the deny of its session would last: unknown",
			policy:  session,
			payload: fmt.Sprintf(`"sid":"s","iat":none,"exp":%d`, now+days(20)),
			want:    Unknown,
		},
		{
			name:    "20 days left, but no session to deny: active",
			policy:  session,
			payload: fmt.Sprintf(`"iat":none,"exp":%d`, now+days(20)),
			want:    Active,
		},
	} {
		wantStatus(t, c.name, checkAllWays(t, newTable(t, c.policy), claims(t, datedPayload(c.payload)), t0), c.want)
	}
}

// A cutoff for an issuer that matches a pattern lasts for the default lifetime, even if the pattern has a shorter one.
// So its token stays rejected if the issuer later gets a longer lifetime, also by a pattern that only crosses the old.
func TestCutoffForIssuerPatternLastsDefaultLifetime(t *testing.T) {
	const iss, pattern = "https://login.example/tenant/v2.0", "https://login.example/*/v2.0"
	short, long := Settings{MaxTokenLifetime: time.Hour}, Settings{MaxTokenLifetime: 24 * time.Hour}
	revoked := token(t, t0-second, map[string]any{"iss": iss, "sub": "x", "exp": (t0 + 10*hour) / 1000})

	for name, next := range map[string]map[string]Settings{
		"the default":            {"other": short},
		"the same pattern":       {pattern: long},
		"its own name":           {pattern: short, iss: long},
		"a narrower pattern":     {pattern: short, "https://login.example/t*/v2.0": long},
		"a wider pattern":        {"https://*.example/*/v2.0": long},
		"a pattern that crosses": {pattern: short, "https://login.example/tenant/v*": long},
	} {
		table := newTable(t, Policy{Default: long, Issuers: map[string]Settings{pattern: short}})
		applyRequest(t, table, Request{Match: match(t, "iss="+iss+",sub=x")}, t0)

		at := t0 + 3*hour
		table.Sweep(at)
		succeedPolicy(t, table, Policy{Default: long, Issuers: next}, at)
		wantStatus(t, "under "+name, table.Check(revoked, at), Revoked)
	}
}

// One node blocks the user "1", and another then blocks or unblocks the user 1. Once they have exchanged their records,
// the later write decides on both nodes, for both forms of the id.
func TestBlocksConvergeForNumericAndStringIDs(t *testing.T) {
	a, b := newTable(t, oneDomainPolicy), newTable(t, oneDomainPolicy)

	// planRecords returns the timestamped records of a write on table, and defines their shapes on both nodes.
	planRecords := func(table *Table, r Request, now int64) []Record {
		plan, err := table.Plan(r, bothClocks(now))
		if err != nil {
			t.Fatalf("Plan: %v", err)
		}

		records := make([]Record, len(plan.Revocations))
		for i, rev := range plan.Revocations {
			for _, to := range []*Table{a, b} {
				if _, err := to.Define(rev.Shape, rev.ExpiresAt, now, Unbound); err != nil {
					t.Fatalf("Define: %v", err)
				}
			}
			records[i] = table.Record(rev)
		}

		if _, err := table.StampPlan(plan, records, 0, now, now); err != nil {
			t.Fatalf("StampPlan: %v", err)
		}
		return records
	}
	merge := func(table *Table, records []Record) {
		for _, r := range records {
			if _, err := table.Merge(r, 1, t0, false); err != nil {
				t.Fatalf("Merge: %v", err)
			}
		}
	}

	for i, action := range []Action{Unblock, Block} {
		// Each node writes without knowing of the other, and then they exchange their records.
		now := t0 + int64(i)*minute
		fromA := planRecords(a, Request{Action: Block, Match: match(t, "sub=1")}, now)
		merge(a, fromA)
		fromB := planRecords(b, Request{Action: action, Match: match(t, "sub:=1")}, now+1)
		merge(b, fromB)
		merge(a, fromB)
		merge(b, fromA)

		for _, payload := range []string{`"sub":1`, `"sub":"1"`} {
			want := Revoked
			if action == Unblock {
				want = Active
			}
			what := fmt.Sprintf("%s after action %d", payload, action)
			wantStatus(t, what+" on a", checkAllWays(t, a, claims(t, datedPayload(payload)), now+2), want)
			wantStatus(t, what+" on b", checkAllWays(t, b, claims(t, datedPayload(payload)), now+2), want)
		}
	}
}

// wantVerdicts checks, at the time now, a token with each payload, and stops the test unless it has the wanted status.
// Unless a payload has its own times, its token was issued a minute before t0.
func wantVerdicts(t *testing.T, table *Table, now int64, want map[string]Status) {
	t.Helper()
	for payload, status := range want {
		wantStatus(t, payload, checkAllWays(t, table, claims(t, datedPayload(payload)), now), status)
	}
}

// wantOnlyNote fails the test unless the plan has exactly one note, of this kind.
func wantOnlyNote(t *testing.T, plan Plan, kind string) {
	t.Helper()
	if len(plan.Notes) != 1 || plan.Notes[0].Kind != kind {
		t.Errorf("Notes = %v, want one of the kind %s", plan.Notes, kind)
	}
}

// A write that names an issuer reaches only tokens with exactly that iss, even under oneDomainPolicy, which treats all
// issuers as one. That may surprise the caller, so a note says so.
func TestNamedIssuerLimitsWriteToExactIssuer(t *testing.T) {
	table := newTable(t, oneDomainPolicy)
	r := requestFor(t, oneDomainPolicy, Who{Issuer: String("https://shop.example"), User: optString("1")})

	wantOnlyNote(t, applyRequest(t, table, r, t0), NoteIssuerNamed)
	wantVerdicts(t, table, t0, map[string]Status{
		`"iss":"https://shop.example/api/login","sub":"1"`: Active,
		`"iss":"https://shop.example","sub":"1"`:           Revoked,
	})
}

// A write for an issuer with a trailing slash is corrected, with a note, to the issuer that the policy lists without
// it.
func TestTrailingSlashInIssuerIsCorrected(t *testing.T) {
	table := newTable(t, listedPolicy) // lists https://id.example
	r := requestFor(t, listedPolicy, Who{Issuer: String("https://id.example/"), User: optString("ann")})

	wantOnlyNote(t, applyRequest(t, table, r, t0), NoteIssuerTaken)
	wantVerdicts(t, table, t0, map[string]Status{`"iss":"https://id.example","sub":"ann"`: Revoked})
}

// An unblock for one issuer leaves a block of the same user for all issuers in force, and a note says so.
func TestUnblockForOneIssuerLeavesBlockForAllIssuers(t *testing.T) {
	table := newTable(t, listedPolicy) // keeps issuers apart; tokens without iss have the issuer ""
	block := requestFor(t, listedPolicy, Who{User: optString("1")})
	unblock := requestFor(t, listedPolicy, Who{Issuer: String(""), User: optString("1")})
	block.Action, unblock.Action = Block, Unblock

	applyRequest(t, table, block, t0)
	wantOnlyNote(t, applyRequest(t, table, unblock, t0+1), NoteStillBlocked)
	wantVerdicts(t, table, t0, map[string]Status{`"sub":1`: Revoked})
}

// A minimum version revokes the tokens of a user whose version is lower or missing.
func TestMinimumVersionRevokesLowerOrMissingVersions(t *testing.T) {
	table := newTable(t, oneDomainPolicy)
	r := requestFor(t, oneDomainPolicy, Who{User: optString("1")})
	r.Below = &Below{Claim: "tokenVersion", Value: 3}
	applyRequest(t, table, r, t0)

	// The tokens have no sub, so the fallback claim id names their user.
	wantVerdicts(t, table, t0, map[string]Status{
		`"id":1,"tokenVersion":3`:   Active,
		`"id":1,"tokenVersion":2`:   Revoked,
		`"id":1`:                    Revoked,
		`"id":1,"tokenVersion":"3"`: Active, // a string is read as a number
	})
}

// If tokens live for a year, the deny of a session outlasts the default session lifetime of 30 days.
func TestSessionDenyOutlastsDefaultIfTokensLiveLonger(t *testing.T) {
	yearLongTokens := Policy{Together: true, Default: Settings{MaxTokenLifetime: 365 * 24 * time.Hour, AgesOut: true}}
	table := newTable(t, yearLongTokens)
	applyRequest(t, table, requestFor(t, yearLongTokens, Who{Session: optString("s1")}), t0)

	exp := (t0 + 300*day) / 1000
	wantVerdicts(t, table, t0+31*day, map[string]Status{
		fmt.Sprintf(`"sid":"s1","exp":%d`, exp): Revoked,
		fmt.Sprintf(`"sid":"s2","exp":%d`, exp): Active,
	})
}

// A rule finds its value at the end of a long array claim, here as the 17th element.
func TestRuleFindsValueAtEndOfLongArray(t *testing.T) {
	table := newTable(t, listedPolicy)
	applyRequest(t, table, Request{Match: match(t, "iss=,roles=x")}, t0) // "iss=" stands for tokens without iss

	wantVerdicts(t, table, t0, map[string]Status{
		`"roles":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17]`:  Active,
		`"roles":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,"x"]`: Revoked,
	})
}

// A revoked signing key makes checks without a key id Unknown only for the tokens of that key's issuer.
func TestRevokedKeyLeavesOtherIssuersActive(t *testing.T) {
	table := newTable(t, listedPolicy) // keeps id.example and shop.example apart
	applyRequest(t, table, Request{Match: match(t, "iss=https://id.example,header.kid=k1")}, t0)

	wantVerdicts(t, table, t0, map[string]Status{
		`"iss":"https://id.example"`:   Unknown,
		`"iss":"https://shop.example"`: Active,
	})
}

// Revoking one issuer's user leaves a token without iss active, although it has the same user id.
func TestRevokingIssuersUserLeavesTokensWithoutIssuer(t *testing.T) {
	table := newTable(t, listedPolicy) // treats tokens without iss as an issuer of their own
	r := requestFor(t, listedPolicy, Who{Issuer: String("https://id.example"), User: optString("1")})
	applyRequest(t, table, r, t0)

	wantVerdicts(t, table, t0, map[string]Status{`"user_id":1`: Active}) // user_id is a fallback claim for sub
}

// A record that names issuer and user still revokes under a policy that treats all issuers as one. New writes omit the
// issuer under that policy, but an earlier release included it.
func TestRecordWithIssuerAppliesWhenIssuersBelongTogether(t *testing.T) {
	table := newTable(t, oneDomainPolicy)
	write(t, table, Request{Match: match(t, "iss=https://a.example,sub=1")}, t0)

	c := claims(t, datedPayload(`"iss":"https://a.example","sub":"1"`))
	wantStatus(t, "a record of an earlier release", checkAllWays(t, table, c, t0), Revoked)
}

// An exemption is refused if it has more than six claims together with its cutoff, because no shape has room for
// them. Here the cutoff has four claims and the exemption three.
func TestPlanRefusesExemptionWithTooManyClaims(t *testing.T) {
	r := Request{Match: match(t, "a=1,b=1,c=1,d=1"), Keep: []Match{match(t, "iss=i,sub=1,token.times:=1")}}
	_, err := newTable(t, mixedIssuers).Plan(r, bothClocks(t0))
	wantFieldError(t, err, "keep", "not_allowed")
}
