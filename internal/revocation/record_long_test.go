package revocation

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// leapYear is 366 days in milliseconds.
const leapYear = 366 * day

// policyWithLifetime returns a policy for all issuers under which tokens expire at the age of ms milliseconds.
func policyWithLifetime(ms int64) Policy {
	d := time.Duration(ms) * time.Millisecond
	return Policy{Together: true, Default: Settings{MaxTokenLifetime: d, AgesOut: true}}
}

// writeValidated writes all records of a request, and passes each through the validation that a peer would apply.
func writeValidated(t testingT, table *Table, r Request, now int64) Plan {
	t.Helper()
	plan, err := table.Plan(r, bothClocks(now))
	if err != nil {
		t.Fatalf("Plan(%+v): %v", r, err)
	}

	for _, rev := range plan.Revocations {
		rec := table.Record(rev)
		if err := rec.Plausible(now); err != nil {
			t.Fatalf("Plausible(%+v) = %v, want nil", rec, err)
		}
		_, _ = table.Define(rev.Shape, rec.RetainUntil(), now, Unbound) // if this fails, so does Merge
		delta, err := table.Merge(rec, 1, now, false)
		if held, _, _ := table.Held(rec, now); err != nil || held != delta.Record {
			t.Fatalf("Merge(%+v) = %v and the table holds %+v, want no error and %+v", rec, err, held, delta.Record)
		}
	}
	return plan
}

// Under a lifetime of ten years or an unlimited one, every kind of revocation still rejects its token a minute before
// the lifetime ends, whichever of iat and exp the token has.
func TestRevocationsLastAsLongAsLongLivedTokens(t *testing.T) {
	user := match(t, "sub=ann")
	iat := fmt.Sprintf(`,"iat":%d`, t0/1000-1)
	requests := []Request{
		{Match: match(t, "jti=j")},
		{Match: match(t, "sid=s")},
		{Match: user},
		{Match: user, Action: Block},
		{Match: user, Below: &Below{"ver", 2}},
		{Match: user, Keep: []Match{match(t, "sid=other")}},
	}

	for _, c := range []struct {
		life  int64  // MaxTokenLifetime in milliseconds
		times string // further claims of the token
	}{
		{10 * leapYear, iat},
		{10 * leapYear, iat + fmt.Sprintf(`,"exp":%d`, (t0+10*leapYear)/1000-1)},
		{ms(Unlimited), iat},
		{ms(Unlimited), `,"exp":9999999999`},
		{ms(Unlimited), `,"act":{"sub":"bob"}`},
		{ms(Unlimited), ""},
	} {
		for _, r := range requests {
			table := newTable(t, policyWithLifetime(c.life))
			late := t0 + c.life - minute
			// Every request matches this token. Until it is revoked, it is Active for its whole life.
			r.Token = claims(t, `{"sub":"ann","sid":"s","jti":"j","ver":1`+c.times+"}")
			what := fmt.Sprintf("lifetime %d ms, claims %q, request %+v", c.life, c.times, r)
			wantStatus(t, what, table.Check(r.Token, t0), Active)
			wantStatus(t, what, table.Check(r.Token, late), Active)

			// The write does not warn that the token outlives it, and survives a sweep just before the end.
			if plan := writeValidated(t, table, r, t0); hasOutlivedNote(plan) {
				t.Errorf("%s: Plan has the notes %v, want none of the kind %s", what, plan.Notes, NoteOutlived)
			}
			table.Sweep(late)
			wantStatus(t, what, table.Check(r.Token, late), Revoked)
		}
	}
}

// The record that lifts a long-lasting rule outlives that rule, even if the lifetime was lowered in between. Otherwise
// a peer that sends the rule again years later would put it back in force.
func TestLiftedLongRulesStayLifted(t *testing.T) {
	user := match(t, "sub=ann")
	late := t0 + 20*leapYear

	// Each pair is a rule and the request that ends it.
	for _, pair := range [][2]Request{
		{{Match: user, Action: Block}, {Match: user, Action: Unblock}},
		{{Match: user, Below: &Below{"ver", 2}}, {Match: user, Action: Withdraw, Below: &Below{"ver", NoThreshold}}},
		{{Match: match(t, "sid=s")}, {Match: match(t, "sid=s"), Action: Withdraw}},
	} {
		for _, life := range []int64{ms(Unlimited), day} {
			table := newTable(t, policyWithLifetime(ms(Unlimited)))
			// Under an unlimited lifetime, the rule rejects even a login twenty years from now.
			login := token(t, late, map[string]any{"sub": "ann", "sid": "s", "ver": 1})
			rule := writeValidated(t, table, pair[0], t0).Main()
			what := fmt.Sprintf("rule %+v, lifetime %d ms", pair[0], life)
			wantStatus(t, what+", before it is ended", table.Check(login, late), Revoked)

			// Keep the lifetime or lower it to a day, and end the rule.
			table.SetPolicy(validPolicy(t, policyWithLifetime(life)))
			writeValidated(t, table, pair[1], t0+minute)

			// Twenty years later the rule arrives again, and must have no effect.
			table.Sweep(late)
			putRevocation(t, table, rule, late)
			wantStatus(t, fmt.Sprintf("%s, ended by %+v", what, pair[1]), table.Check(login, late), Active)
		}
	}
}

// A token of unknown age is Unknown if any revocation that concerns it, its session or its actor could be evicted. The
// hint names the cause.
func TestTokenOfUnknownAgeNeedsUnlimitedLifetimes(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{
		// Only the issuer "all" keeps every revocation forever. "sessions" evicts those of sessions, and "years" evicts
		// all in the end. OneDate lets the tokens of "years" lack iat or exp, as an unlimited lifetime does.
		"all":      {MaxTokenLifetime: Unlimited},
		"sessions": {MaxTokenLifetime: Unlimited, MaxSessionLifetime: time.Hour},
		"years":    {MaxTokenLifetime: Unlimited - time.Hour, OneDate: true},
	}})

	// No token has iat or a usable exp. Each maps to a part of the hint that it must get.
	for payload, hint := range map[string]string{
		`{"iss":"years"}`:                               "to unlimited",
		`{"iss":"sessions","sid":"s"}`:                  "max_session_lifetime",
		`{"iss":"all","exp":"soon"}`:                    "not a number",
		`{"iss":"all","act":{"iss":"years","sub":"a"}}`: "actor",
	} {
		c := claims(t, payload)
		wantUnknown(t, payload, table.Check(c, t0), CauseLifetime)
		if got := table.Policy().Hint(c, CauseLifetime); !strings.Contains(got, hint) {
			t.Errorf("Hint(%s) = %q, want it to contain %q", payload, got, hint)
		}
	}
}

// A token without iat and exp stays revoked, even if the lifetime is later raised to unlimited, which accepts it.
func TestTokenOfUnknownAgeIsRevokedForGood(t *testing.T) {
	table := newTable(t, policyWithLifetime(day))
	c := claims(t, `{"jti":"j"}`)
	if plan := writeValidated(t, table, Request{Match: match(t, "jti=j"), Token: c}, t0); hasOutlivedNote(plan) {
		t.Errorf("Plan(a token without iat and exp) has the notes %v, want no %s", plan.Notes, NoteOutlived)
	}

	late := t0 + 20*leapYear
	table.SetPolicy(validPolicy(t, policyWithLifetime(ms(Unlimited))))
	table.Sweep(late)
	wantStatus(t, "twenty years later", table.Check(c, late), Revoked)
}

// After the lifetime is raised from one day, a revoked token is never Active. Another token from before the raise is
// Active for one day and then expired, and a token from after the raise gets the new lifetime.
func TestRaisedLifetimeAppliesOnlyToNewTokens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hours := func(name string, most int64) int64 { return rapid.Int64Range(0, most).Draw(t, name) * hour }
		short := policyWithLifetime(day)
		long := policyWithLifetime(rapid.SampledFrom([]int64{7 * day, ms(Unlimited)}).Draw(t, "lifetime"))
		// The outcome must not depend on whether tokens with a later exp end at the age of the lifetime (AgesOut).
		short.Default.AgesOut = rapid.Bool().Draw(t, "AgesOut")
		long.Default.AgesOut = short.Default.AgesOut
		// login returns a token that lives 7 days: longer than the old lifetime, and within the new one.
		login := func(id string, iat int64) *Claims {
			return token(t, iat, map[string]any{"sub": id, "sid": id, "jti": id, "exp": (iat + 7*day) / 1000})
		}

		// Revoke the login a, and raise the lifetime some time later.
		table := newTable(t, short)
		revokedAt := t0 + second + hours("revoked", 30)
		by := rapid.SampledFrom([]string{"sub=a", "sid=a", "jti=a"}).Draw(t, "by")
		writeValidated(t, table, Request{Match: match(t, by)}, revokedAt)
		next := validPolicy(t, long)
		raisedAt := revokedAt + hours("raised", 30)
		next.Succeed(table.Policy(), raisedAt)
		table.SetPolicy(next)

		// Check at a random later time. The login a is the revoked one, and b was never revoked.
		now := raisedAt + hours("now", 100)
		if v := table.Check(login("a", t0), now); v.Status != Revoked {
			wantUnknown(t, "revoked", v, CauseExpired)
		}
		if v := table.Check(login("b", t0), now); now <= t0+day {
			wantStatus(t, "young", v, Active)
		} else {
			wantUnknown(t, "old", v, CauseExpired)
		}
		wantStatus(t, "new", table.Check(login("b", raisedAt+minute), now), Active)
	})
}

// After the lifetime is raised from 1 to 7 days, a token without iat is dated by its exp. It is rejected, with a hint,
// if it seems to be from before the raise and older than the former limit, or to be from the future.
func TestRaisedLifetimeRejectsTokensWithoutIATThatMayBeOld(t *testing.T) {
	short, long := policyWithLifetime(day), policyWithLifetime(7*day)
	short.Default.LifetimeWithoutIAT = 24 * time.Hour
	long.Default.LifetimeWithoutIAT = 7 * 24 * time.Hour
	next := validPolicy(t, long)
	next.Succeed(validPolicy(t, short), t0)
	table := newTable(t, *next)

	for untilExp, want := range map[int64]Cause{
		8 * day: CauseLifetime, // would be issued tomorrow
		7 * day: CauseNone,     // issued just now
		6 * day: CauseNone,     // issued a day ago, so just within the former limit
		5 * day: CauseExpired,  // issued two days ago, so older than the former limit
		day:     CauseNone,     // fits the former lifetime of one day
	} {
		c := claims(t, fmt.Sprintf(`{"exp":%d}`, (t0+untilExp)/1000))
		if v := table.Check(c, t0); v.Cause != want {
			t.Errorf("Check(exp in %d days) = %+v, want the cause %q", untilExp/day, v, want)
		}
		if want != CauseNone && next.Hint(c, want) == "" {
			t.Errorf("Hint(exp in %d days, %s) is empty, want a hint", untilExp/day, want)
		}
	}
}

// tokenEndCase is a token under a policy, with the time at which it stops being accepted.
type tokenEndCase struct {
	policy *Policy
	token  *Claims
	end    int64  // the expected result of Policy.End
	hint   string // a part of the expected hint; empty: no setting ends the token before its exp
}

// tokenEndCases returns, by name, tokens that a lifetime setting ends before their exp, and tokens that none does.
func tokenEndCases(t *testing.T) map[string]tokenEndCase {
	t.Helper()
	apiKey := token(t, t0, map[string]any{"exp": (t0 + 10*leapYear) / 1000})
	ninetyDays := validPolicy(t, policyWithLifetime(90*day))
	unlimited := validPolicy(t, policyWithLifetime(ms(Unlimited)))
	raised := *unlimited
	raised.Succeed(ninetyDays, t0)

	return map[string]tokenEndCase{
		"a ten-year key ends after a lifetime of 90 days": {
			policy: ninetyDays, token: apiKey,
			end: t0 + 90*day, hint: "90d, even if their exp is later or missing: raise --token-lifetime",
		},
		"a key from before a raise ends after the former lifetime": {
			policy: &raised, token: apiKey,
			end: t0 + 90*day, hint: "issue them again after 2027-01-15T08:01:00Z", // t0 plus MaxAheadAbsolute
		},
		"a token that just fits the lifetime ends at its exp": {
			policy: ninetyDays, token: token(t, t0, map[string]any{"exp": (t0 + 90*day) / 1000}), end: t0 + 90*day,
		},
		"a key under an unlimited lifetime ends at its exp": {policy: unlimited, token: apiKey, end: t0 + 10*leapYear},
		"a token without times never ends": {
			policy: &raised, token: claims(t, `{}`), end: math.MaxInt64,
		},
	}
}

// Policy.End says when a token stops being accepted, with a hint only if a lifetime setting ends it before its exp.
func TestEndNamesTheSettingThatEndsATokenEarly(t *testing.T) {
	for name, c := range tokenEndCases(t) {
		end, hint := c.policy.End(c.token)
		if end != c.end {
			t.Errorf("%s: End = %d, want %d", name, end, c.end)
		}
		if !strings.Contains(hint, c.hint) || (hint == "") != (c.hint == "") {
			t.Errorf("%s: End has the hint %q, want %q", name, hint, c.hint)
		}
	}
}

// A node warns once, and for a limited time, of a token that a lifetime setting ends before its exp. Other tokens
// cause no warning.
func TestNodeWarnsOnceOfTokensThatEndEarly(t *testing.T) {
	for name, c := range tokenEndCases(t) {
		wantWarnings := 0
		if c.hint != "" { // a setting ends this token early
			wantWarnings = 1
		}

		// Only a replica sees the token, and reports it to the node three times. logged gets the warnings in the
		// wording of CutShort, which puts "some" in front.
		var logged []string
		replica, node := NewTokenStats(), NewTokenStats()
		node.OnCutShort = func(text string) { logged = append(logged, "some "+text) }
		for i := range int64(3) {
			replica.Add(c.policy, c.token, 0, t0+i)
			node.Merge(c.policy, replica.Report(), t0+i)
		}

		shown := node.CutShort(c.policy, t0)
		if !slices.Equal(shown, logged) {
			t.Errorf("%s: CutShort = %q, want what OnCutShort got, %q", name, shown, logged)
		}
		if len(shown) != wantWarnings {
			t.Errorf("%s: CutShort = %q, want %d warnings", name, shown, wantWarnings)
		}
		if later := node.CutShort(c.policy, t0+2*day); later != nil {
			t.Errorf("%s: CutShort two days later = %q, want nil", name, later)
		}
	}
}
