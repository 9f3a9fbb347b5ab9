package revocation

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Each test in this file plays a sequence of events that would break a guarantee of the package if one of its rules
// were missing.

// A thief uses "log out all other sessions", which exempts the stolen session from that cutoff. Every other revocation
// must still revoke it: a later logout of the user, a global or issuer-wide cutoff, a deny, a block, a threshold.
func TestExemptionDoesNotProtectFromOtherRevocations(t *testing.T) {
	user, session := match(t, "iss=i,sub=victim"), match(t, "iss=i,sid=thief")

	// exemptThief returns a table in which the thief has logged out the victim, and the thief's token.
	exemptThief := func(t *testing.T) (*Table, *Claims) {
		table := newTable(t, Policy{})
		c := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": "victim", "sid": "thief"})
		write(t, table, Request{Match: user, Keep: []Match{session}}, t0)
		wantStatus(t, "the exempt session", table.Check(c, t0), Active)
		other := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": "victim", "sid": "victim's"})
		wantStatus(t, "another session", table.Check(other, t0), Revoked)
		return table, c
	}

	for name, r := range map[string]Request{
		"a logout of the user":    {Match: user},
		"a global cutoff":         {},
		"a cutoff for the issuer": {Match: match(t, "iss=i")},
		"a deny of the session":   {Match: session},
		"a block of the user":     {Action: Block, Match: user},
		"a threshold on ver":      {Match: user, Below: &Below{Claim: "ver", Value: 2}},
	} {
		t.Run(name, func(t *testing.T) {
			table, c := exemptThief(t)
			write(t, table, r, t0+second)
			wantStatus(t, "after "+name, table.Check(c, t0+second), Revoked)
		})
	}

	t.Run("earlier cutoff of another shape", func(t *testing.T) {
		table, c := exemptThief(t)
		write(t, table, Request{Match: match(t, "sub=victim"), IssuedBefore: t0 - minute}, t0+second)
		wantStatus(t, "another shape's cutoff", table.Check(c, t0+second), Revoked)
	})
}

// An exemption applies only to a token that has exactly the value that it names, and only against the cutoff of its own
// user. A missing claim, an array, a number in place of the string, or another user's token with the same jti is not
// exempt.
func TestExemptionNeedsExactClaimAndUser(t *testing.T) {
	table := newTable(t, Policy{})
	// Users a and b log out, and a exempts the token with the jti "1".
	write(t, table, Request{Match: match(t, "iss=i,sub=a"), Keep: []Match{match(t, "iss=i,jti=1")}}, t0)
	write(t, table, Request{Match: match(t, "iss=i,sub=b")}, t0)

	for payload, want := range map[string]Status{
		`"sub":"a","jti":"1"`:       Active,
		`"sub":"a"`:                 Revoked,
		`"sub":"a","jti":"2"`:       Revoked,
		`"sub":"a","jti":1`:         Revoked,
		`"sub":"a","jti":["1"]`:     Revoked,
		`"sub":"b","jti":"1"`:       Revoked,
		`"sub":["a","b"],"jti":"1"`: Revoked, // b's cutoff was made without an exemption
		`"sub":["c","a"],"jti":"1"`: Active,
	} {
		c := claims(t, fmt.Sprintf(`{"iss":"i",%s,"iat":%d,"exp":%d}`, payload, t0/1000-60, t0/1000+60))
		wantStatus(t, payload, table.Check(c, t0), want)
	}
}

// Node A, whose clock is 30 s ahead, unblocks a user, and node B blocks the user again 10 s later. B must give its
// block a timestamp above A's, or the block would silently have no effect. If A is too far ahead, B must refuse.
func TestBlockWinsOverUnblockFromAFastClock(t *testing.T) {
	b := newTable(t, Policy{})
	user := match(t, "iss=i,sub=u")
	c := token(t, t0, map[string]any{"iss": "i", "sub": "u"})

	// The user has been blocked for an hour when A's unblock reaches B.
	write(t, b, Request{Action: Block, Match: user}, t0-hour)
	fromA, err := b.planBare(Request{Action: Unblock, Match: user}, t0+30*second, t0)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	putRevocation(t, b, fromA.Main(), t0)
	wantStatus(t, "unblocked by A", b.Check(c, t0), Active)

	// B blocks the user again.
	now := t0 + 10*second
	plan := write(t, b, Request{Action: Block, Match: user}, now)

	t.Run("the block gets the millisecond after the unblock", func(t *testing.T) {
		wantStatus(t, "blocked again by B", b.Check(c, now), Revoked)
		stored, _, _ := b.Held(testKey.Record(plan.Main()), now)
		if stored.Value != t0+30*second+1 {
			t.Fatalf("timestamp of B's block = A's %+d ms, want +1 ms", stored.Value-(t0+30*second))
		}
	})

	// If the stored timestamp is more than 60 s ahead, this node's clock must be behind. The write is then refused,
	// because with a lower timestamp it would have no effect.
	t.Run("a block is refused if the unblock is 61 s ahead", func(t *testing.T) {
		farAhead := fromA.Main()
		farAhead.Value = now + 61*second
		putRevocation(t, b, farAhead, now)
		_, err = stamp(b, plan.Main(), testKey.Record(plan.Main()), now)
		wantFieldError(t, err, "stamp", "out_of_range")
	})
}

// A block that a partition has delayed must not take effect when it arrives long after a later unblock, even if the
// policy's Ceiling, the longest time that a revocation may last, was lowered in between.
func TestDelayedBlockDoesNotOverrideLaterUnblock(t *testing.T) {
	table := newTable(t, Policy{})
	user := match(t, "iss=i,sub=u")
	old, err := table.planBare(Request{Action: Block, Match: user}, t0, t0)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}

	// Lower the ceiling to 30 days, and unblock the user.
	low := validPolicy(t, Policy{Ceiling: 30 * 24 * time.Hour})
	table.SetPolicy(low)
	write(t, table, Request{Action: Unblock, Match: user}, t0+second)

	// Deliver the old block at once, after the new ceiling has passed, and at the end of the longest possible block.
	for _, later := range []int64{2 * second, 40 * day, 400 * day} {
		now := t0 + later
		table.Sweep(now)
		putRevocation(t, table, old.Main(), now)
		c := token(t, now, map[string]any{"iss": "i", "sub": "u"})
		wantStatus(t, fmt.Sprint(later/day, " days later"), table.Check(c, now), Active)
	}
}

// A block ends at the ExpiresAt of its latest write, even if an earlier write had a later one. The slack does not
// prolong it.
func TestBlockEndsAtExpiresAtOfLatestWrite(t *testing.T) {
	table := newTable(t, Policy{})
	user := match(t, "iss=i,sub=u")
	check := func(now int64) Verdict {
		return table.Check(token(t, now, map[string]any{"iss": "i", "sub": "u"}), now)
	}

	write(t, table, Request{Action: Block, Match: user, ExpiresAt: t0 + 10*day}, t0)
	write(t, table, Request{Action: Block, Match: user, ExpiresAt: t0 + day}, t0+second)
	wantStatus(t, "in the last second of the block", check(t0+day+999), Revoked)
	wantStatus(t, "after the block", check(t0+day+second), Active)
}

// A deny, a cutoff and a block with the same match are three records, each with its own deadline. The deny and the
// block end on time although the cutoff lasts longer, and the cutoff does not end with them.
func TestClassesOnOneMatchAreSeparateRecords(t *testing.T) {
	table := newTable(t, Policy{})
	session := match(t, "iss=i,sid=s")

	write(t, table, Request{Match: session, ExpiresAt: t0 + hour}, t0)
	write(t, table, Request{Match: session, Cutoff: true}, t0)
	write(t, table, Request{Action: Block, Match: session, ExpiresAt: t0 + minute}, t0)
	if n := len(liveRecords(table, t0)); n != 3 {
		t.Fatalf("the table has %d records, want 3", n)
	}

	// Wait until the deny and the block have ended, slack included.
	later := t0 + hour + 11*minute // the slack is 10 minutes
	table.Sweep(later)
	newer := token(t, later, map[string]any{"iss": "i", "sid": "s"})
	wantStatus(t, "issued after the cutoff", table.Check(newer, later), Active)
	older := token(t, t0-minute, map[string]any{"iss": "i", "sid": "s", "exp": later/1000 + 60})
	wantStatus(t, "issued before the cutoff", table.Check(older, later), Revoked)
}

// For every combination of twelve rules, written in random order, a token is Revoked if and only if one of the rules
// alone would revoke it. Each combination has a user of its own in one table.
func TestNoRuleHidesAnother(t *testing.T) {
	type rule struct {
		name string
		Request
		alone Status // the status of the token if this is the only rule
	}
	iat := t0 - hour/2
	// rules returns the rules for the user u. The token that is checked was issued at iat, has ver 2, and has u as its
	// user, session, jti, tenant and one of its roles.
	rules := func(u string) []rule {
		user := match(t, "iss=i,sub="+u)
		return []rule{
			{"old cutoff", Request{Match: user, IssuedBefore: iat}, Active},
			{"cutoff", Request{Match: user, IssuedBefore: t0 - minute}, Revoked},
			{
				"cutoff that keeps",
				Request{Match: user, IssuedBefore: t0 - second, Keep: []Match{match(t, "jti="+u)}},
				Active,
			},
			{"session", Request{Match: match(t, "iss=i,sid="+u)}, Revoked},
			{"session of another", Request{Match: match(t, "iss=i,sid=other"+u)}, Active},
			{"session at another issuer", Request{Match: match(t, "iss=j,sid="+u)}, Active},
			{"version", Request{Match: user, Below: &Below{Claim: "ver", Value: 3}}, Revoked},
			{"old version", Request{Match: user, Below: &Below{Claim: "ver", Value: 2}}, Active},
			{"unblock", Request{Action: Unblock, Match: user}, Active},
			{"block", Request{Action: Block, Match: match(t, "sub="+u)}, Revoked},
			{"tenant's cutoff", Request{Match: match(t, "tenant_id="+u)}, Revoked},
			{"one of the roles", Request{Match: match(t, "roles="+u+",iss=i"), Cutoff: true}, Revoked},
		}
	}

	n := len(rules("u"))
	table := newTable(t, Policy{})
	random := rand.New(rand.NewPCG(1, 2))
	for set := range 1 << n {
		// Write the rules whose bits are in set.
		u := fmt.Sprint("u", set)
		all := rules(u)
		want := Active
		cutoffs := 0 // how many of "cutoff" and "cutoff that keeps" are in the set
		for _, i := range random.Perm(n) {
			if set&(1<<i) == 0 {
				continue
			}
			write(t, table, all[i].Request, t0)
			if all[i].alone == Revoked {
				want = Revoked
			}
			switch all[i].name {
			case "cutoff", "cutoff that keeps":
				cutoffs++
			}
		}

		// The one exception: "cutoff that keeps" exempts the token, and shares a record with the older "cutoff", so the
		// exemption covers both. A node prevents that with parts ([Record.IsPart]), but the helper write stores none.
		if cutoffs == 2 && want == Revoked {
			want = Active
			for i, r := range all {
				if set&(1<<i) != 0 && r.alone == Revoked && r.name != "cutoff" {
					want = Revoked
				}
			}
		}

		c := token(t, iat, map[string]any{
			"iss": "i", "sub": u, "sid": u, "jti": u, "tenant_id": u, "ver": 2, "roles": []string{"x", u},
		})
		if v := table.Check(c, t0); v.Status != want {
			var names []string
			for i, r := range all {
				if set&(1<<i) != 0 {
					names = append(names, r.name)
				}
			}
			t.Fatalf("Check(with the rules %s) = %s, want %s", strings.Join(names, ", "), v.Status, want)
		}
	}
}

// tableWithCutoffAndThreshold returns a table with a cutoff at t0 for the user "cutoff", and a threshold of 3 on ver
// for the user "version". So the shapes {sub}<iat and {sub}<ver are live together, and a check must keep them apart.
func tableWithCutoffAndThreshold(t *testing.T) *Table {
	t.Helper()
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "sub=cutoff")}, t0)
	write(t, table, Request{Match: match(t, "sub=version"), Below: &Below{Claim: "ver", Value: 3}}, t0)
	return table
}

// A token whose iat is missing or malformed is Revoked if its user has a cutoff, and Unknown if not. Otherwise a token
// could escape a logout by lacking the claim.
func TestMissingOrMalformedIATIsBelowEveryCutoff(t *testing.T) {
	table := tableWithCutoffAndThreshold(t)

	// A string, a time in milliseconds and a number that is out of range count as malformed. t0 is 1800000000 s.
	for _, iat := range []string{
		``, `,"iat":null`, `,"iat":"1800000000"`, `,"iat":-1`, `,"iat":1800000001000`, `,"iat":1e300`,
		`,"iat":[1800000060]`, `,"iat":{}`, `,"iat":true`,
	} {
		c := claims(t, `{"sub":"cutoff","exp":1800000060`+iat+`}`)
		wantStatus(t, "cutoff"+iat, table.Check(c, t0), Revoked)
		c = claims(t, `{"sub":"nobody","exp":1800000060`+iat+`}`)
		wantUnknown(t, "no cutoff"+iat, table.Check(c, t0), CauseLifetime)
	}
}

// A threshold of 3 lets a token pass only if its version is an integer of at least 3, which may be written as a string
// or a float. Otherwise a token could escape the threshold with a missing or malformed claim.
func TestMissingOrMalformedVersionIsBelowEveryThreshold(t *testing.T) {
	table := tableWithCutoffAndThreshold(t)

	for ver, want := range map[string]Status{
		``: Revoked, `,"ver":null`: Revoked, `,"ver":2`: Revoked, `,"ver":-9223372036854775808`: Revoked,
		`,"ver":"3"`: Active, `,"ver":3.0`: Active, `,"ver":3e0`: Active,
		`,"ver":"2"`: Revoked, `,"ver":2.0`: Revoked, `,"ver":3.5`: Revoked, `,"ver":"v3"`: Revoked,
		`,"ver":[3]`: Revoked, `,"ver":{}`: Revoked, `,"ver":true`: Revoked, `,"ver":9223372036854775808`: Revoked,
		`,"ver":3`: Active, `,"ver":9223372036854775807`: Active,
	} {
		c := claims(t, fmt.Sprintf(`{"sub":"version","iat":%d,"exp":%d%s}`, t0/1000, t0/1000+60, ver))
		wantStatus(t, "version"+ver, table.Check(c, t0), want)
	}
}

// A token whose claim cannot be compared, such as an object or a huge number, is never Active if a live record may mean
// that value. If no live shape names the claim, its value does not matter.
func TestUncomparableClaimIsNotActiveIfARecordMayMeanIt(t *testing.T) {
	longest, tooLong := strings.Repeat("x", MaxValueBytes), strings.Repeat("x", MaxValueBytes+1)
	// array returns a JSON array of n elements, of which the first is revoked.
	array := func(n int) string { return `["hit"` + strings.Repeat(`,"x"`, n-1) + `]` }
	// The status for each value of the claim g, when "hit", longest, 1 and true are revoked.
	cases := map[string]Status{
		// A scalar matches only a revoked value of the same type.
		`"hit"`: Revoked, `"miss"`: Active, `1`: Revoked, `"1"`: Active, `true`: Revoked, `"true"`: Active,
		`false`: Active, `0`: Active, `""`: Active, `null`: Active,
		`"` + longest + `"`: Revoked, `"` + tooLong + `"`: Active,
		// A whole float stands for its integer. 1e30 may have been rounded, so it can stand for anything.
		`1.0`: Revoked, `1e0`: Revoked, `-0`: Active, `9223372036854775808`: Active, `1e30`: Unknown,
		// An object that contains a revoked value may stand for it.
		`{}`: Active, `{"a":"hit"}`: Unknown, `{"hit":0}`: Unknown,
		`{"a":[{"b":"h\u0069t"}]}`: Unknown, `{"a":"miss"}`: Active,
		// Each element of an array is looked up, however long the array is.
		`[]`: Active, `["miss"]`: Active, `["miss","hit"]`: Revoked, `["miss",1]`: Revoked, `["1",true]`: Revoked,
		array(16): Revoked, array(17): Revoked, array(10_000): Revoked,
		`["x"` + strings.Repeat(`,"x"`, 15) + `]`: Active,
		// An element that cannot be compared does not hide the others, and is treated like such a claim.
		`[null,"hit"]`: Revoked, `[{},"hit"]`: Revoked, `[1.5,"hit"]`: Revoked, `["` + tooLong + `","hit"]`: Revoked,
		`["miss",null]`: Active, `["miss",{}]`: Active, `["miss",["hit"]]`: Unknown, `["miss",1.5]`: Active,
		`["miss","` + tooLong + `"]`: Active, `["miss",{"a":1.0}]`: Unknown, `["miss",1e30]`: Unknown,
	}

	// One table revokes the four values of g. The other has only a rule on another claim.
	values := map[string]Value{"hit": String("hit"), "long": String(longest), "one": Int(1), "true": Bool(true)}
	withRules, unrelated := newTable(t, Policy{}), newTable(t, Policy{})
	for _, v := range values {
		m, err := NewMatch(map[string]Value{"g": v})
		if err != nil {
			t.Fatalf("NewMatch: %v", err)
		}
		write(t, withRules, Request{Match: m}, t0)
	}
	write(t, unrelated, Request{Match: match(t, "other=x")}, t0)

	for value, want := range cases {
		c := claims(t, fmt.Sprintf(`{"g":%s,"iat":%d,"exp":%d}`, value, t0/1000-60, t0/1000+60))
		v := withRules.Check(c, t0)
		if v.Status != want || want == Unknown && v.Cause != CauseClaim {
			t.Errorf("Check(g = %.60s) = %s (cause %q), want %s, with CauseClaim if unknown",
				value, v.Status, v.Cause, want)
		}
		wantStatus(t, "no live shape names it: "+value, unrelated.Check(c, t0), Active)
	}
}

// A token that one rule revokes is Revoked, even if another rule names a claim that cannot be compared.
func TestRevokedWinsOverUncomparableClaim(t *testing.T) {
	table := newTable(t, Policy{})
	// The rule on g alone makes the tokens below Unknown, because 1e30 may have been rounded and can mean any value.
	write(t, table, Request{Match: match(t, "g=hit")}, t0)

	// Shapes are looked up in the order of their claim names, so a comes before g, and z after it.
	for _, text := range []string{"a=1", "z=1"} {
		write(t, table, Request{Match: match(t, text)}, t0)
	}
	for _, other := range []string{"a", "z"} {
		c := claims(t, fmt.Sprintf(`{"g":1e30,%q:"1","iat":%d,"exp":%d}`, other, t0/1000-60, t0/1000+60))
		wantStatus(t, "g cannot be compared, "+other+" is revoked", table.Check(c, t0), Revoked)
	}
}

// If a rule names two claims that are arrays in the token, a check looks up every combination of their elements. With
// more than maxCombinations, the token is Unknown.
func TestEveryCombinationOfTwoArraysIsLookedUp(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "aud=a,grp=g")}, t0)
	check := func(payload string) Verdict {
		return table.Check(claims(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, payload, t0/1000-60, t0/1000+60)), t0)
	}

	wantStatus(t, "aud is an array", check(`"aud":["x","a"],"grp":"g"`), Revoked)
	wantStatus(t, "grp is an array", check(`"aud":"a","grp":["x","g"]`), Revoked)
	wantStatus(t, "an array and no second claim", check(`"aud":["a","b"]`), Active)
	wantStatus(t, "two arrays", check(`"aud":["x","y","a"],"grp":["x","g"]`), Revoked)
	wantStatus(t, "two arrays, only one matches", check(`"aud":["x","y","a"],"grp":["x","a"]`), Active)
	wantStatus(t, "two arrays, one empty", check(`"aud":[],"grp":["g"]`), Active)

	// lists makes two arrays of n elements, of which only the last ones match. 256 * 256 is maxCombinations.
	lists := func(n int) string {
		many := strings.Repeat(`"x",`, n-1)
		return `"aud":[` + many + `"a"],"grp":[` + many + `"g"]`
	}
	wantStatus(t, "the last combination", check(lists(256)), Revoked)
	wantUnknown(t, "too many combinations", check(lists(257)), CauseProbes)
}

// A claim name that is a JSON pointer reaches into nested objects. It does not reach into arrays: a token with the
// revoked value inside an array of objects is Unknown.
func TestJSONPointerMatchesNestedClaims(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Match: match(t, "/org/id=acme")}, t0)
	write(t, table, Request{Match: match(t, "/header.kid=payload")}, t0) // a payload claim, not the key id
	write(t, table, Request{Match: match(t, "/a~1b/c~0d=x")}, t0)        // ~1 stands for / and ~0 for ~

	for payload, want := range map[string]Status{
		`"org":{"id":"acme"}`:        Revoked,
		`"org":{"id":"other"}`:       Active,
		`"org":{}`:                   Active,
		`"org":"acme"`:               Active,
		`"org":null`:                 Active,
		`"/org/id":"acme"`:           Active, // a top-level claim with this name is a different claim
		`"org":{"id":{"id":"acme"}}`: Unknown,
		`"org":{"id":{"id":"x"}}`:    Active,
		`"org":{"id":["x","acme"]}`:  Revoked,
		`"org":[{"id":"acme"}]`:      Unknown,
		`"org":[{"id":"x"}]`:         Active,
		`"org":[]`:                   Active,
		`"header.kid":"payload"`:     Revoked,
		`"a/b":{"c~d":"x"}`:          Revoked,
		`"a":{"b":{"c~d":"x"}}`:      Active,
	} {
		c := claims(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, payload, t0/1000-60, t0/1000+60))
		wantStatus(t, payload, table.Check(c, t0), want)
	}
}

// newLifetimeLimitTable returns a table that lets tokens live one hour, and those of the issuer "long" three hours.
func newLifetimeLimitTable(t *testing.T) *Table {
	t.Helper()
	return newTable(t, Policy{
		Default: Settings{MaxTokenLifetime: time.Hour},
		Issuers: map[string]Settings{"long": {MaxTokenLifetime: 3 * time.Hour}},
	})
}

// A token is Unknown if it lives even a millisecond longer than its issuer's limit, because a cutoff that revokes it
// could expire first. A matching cutoff still makes it Revoked.
func TestTokenThatOutlivesRetentionIsUnknown(t *testing.T) {
	table := newLifetimeLimitTable(t)
	write(t, table, Request{Match: match(t, "sub=u")}, t0)
	check := func(iss, sub string, iat, exp int64) Verdict {
		c := token(t, iat, map[string]any{"iss": iss, "sub": sub, "exp": json.Number(numericDate(exp))})
		return table.Check(c, t0+minute)
	}

	wantStatus(t, "the longest allowed lifetime", check("i", "x", t0, t0+hour), Active)
	wantUnknown(t, "too long", check("i", "x", t0, t0+hour+1), CauseLifetime)
	wantStatus(t, "an issuer with longer tokens", check("long", "x", t0, t0+3*hour), Active)
	wantUnknown(t, "too long for that issuer", check("long", "x", t0, t0+3*hour+1), CauseLifetime)
	wantStatus(t, "too long and revoked", check("i", "u", t0-second, t0+2*hour), Revoked)
}

// A token without a plausible exp could live for ever, so it is Unknown unless a cutoff revokes it.
func TestTokenWithoutPlausibleExpIsUnknown(t *testing.T) {
	table := newLifetimeLimitTable(t)
	write(t, table, Request{Match: match(t, "sub=u")}, t0)

	noExp := table.Check(token(t, t0, map[string]any{"exp": nil}), t0)
	wantUnknown(t, "no exp", noExp, CauseLifetime)
	wantUnknown(t, "exp in milliseconds", table.Check(token(t, t0, map[string]any{"exp": t0}), t0), CauseLifetime)
	revoked := token(t, t0-second, map[string]any{"sub": "u", "exp": nil})
	wantStatus(t, "no exp and revoked", table.Check(revoked, t0), Revoked)
}

// An expired token can be decided for as long as the slack lasts. After that its revocation may be gone.
func TestExpiredTokenIsUnknownAfterTheSlack(t *testing.T) {
	table := newLifetimeLimitTable(t)
	write(t, table, Request{Match: match(t, "sub=u")}, t0) // of another user

	expired := token(t, t0-hour, map[string]any{"exp": t0 / 1000})
	wantStatus(t, "expired, within the leeway of verifiers", table.Check(expired, t0+ms(DefaultSlack)), Active)
	wantUnknown(t, "expired, beyond the slack", table.Check(expired, t0+ms(DefaultSlack)+1), CauseExpired)
}

// A cutoff without iss matches the tokens of all issuers, so it is stored for the longest lifetime of any: three hours.
func TestCutoffWithoutIssuerLastsForTheLongestLifetime(t *testing.T) {
	table := newLifetimeLimitTable(t)
	plan := write(t, table, Request{Match: match(t, "sub=v")}, t0)
	if got := plan.Main().ExpiresAt; got != ceilSeconds(t0+3*hour) {
		t.Errorf("ExpiresAt of a cutoff without iss = t0 + %d s, want t0 + 3 h", int64(got)-t0/1000)
	}
}

// succeedPolicy changes the table's policy as a node does: Succeed carries the old limits over, in Settings.Earlier.
func succeedPolicy(t *testing.T, table *Table, p Policy, at int64) {
	t.Helper()
	next := validPolicy(t, p)
	next.Succeed(table.Policy(), at)
	table.SetPolicy(next)
}

// newRaisedLifetimeTable returns a table whose limit on the lifetime of tokens was raised from 1 h to 24 h at raisedAt.
func newRaisedLifetimeTable(t *testing.T, raisedAt int64) *Table {
	t.Helper()
	table := newTable(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour}})
	succeedPolicy(t, table, Policy{Default: Settings{MaxTokenLifetime: 24 * time.Hour}}, raisedAt)
	return table
}

// checkDates returns the verdict at now for a token that has only iat and exp.
func checkDates(t *testing.T, table *Table, iat, exp, now int64) Verdict {
	t.Helper()
	return table.Check(token(t, iat, map[string]any{"exp": exp / 1000}), now)
}

// Raising max_token_lifetime does not prolong the cutoffs that were written before. A token that such a cutoff revoked
// must not become Active through the raise, even if the cutoff has already been evicted.
func TestRaisingLifetimeDoesNotReviveRevokedTokens(t *testing.T) {
	// Revoke a token of ten hours while cutoffs are stored for one hour.
	short := validPolicy(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour}})
	table := newTable(t, *short)
	write(t, table, Request{Match: match(t, "sub=u")}, t0)
	payload := map[string]any{"sub": "u", "exp": (t0 + 10*hour) / 1000}
	old := token(t, t0-second, payload)
	wantStatus(t, "before the raise", table.Check(old, t0), Revoked)

	// Three hours later the cutoff is gone, and the token is Unknown. It stays so when the lifetime is raised.
	at := t0 + 3*hour
	table.Sweep(at)
	wantUnknown(t, "after the cutoff was evicted", table.Check(old, at), CauseLifetime)
	succeedPolicy(t, table, Policy{Default: Settings{MaxTokenLifetime: 24 * time.Hour}}, at)
	wantUnknown(t, "after the raise", table.Check(old, at), CauseExpired)
}

// After a raise of the lifetime, the old limit still applies to tokens that are issued within 60 s, because a cutoff
// from before the raise may lie that far in the future.
func TestOldLifetimeAppliesUntilAMinuteAfterTheRaise(t *testing.T) {
	at := t0 + 3*hour
	table := newRaisedLifetimeTable(t, at)

	// Two hours after the raise, a token is too old for the old limit, but not for the new one.
	v := checkDates(t, table, at+59*second, at+5*hour, at+2*hour)
	wantUnknown(t, "issued 59 s after the raise", v, CauseExpired)
	wantStatus(t, "issued 60 s after the raise", checkDates(t, table, at+60*second, at+5*hour, at+2*hour), Active)

	v = checkDates(t, table, at-second, at+minute, at)
	wantStatus(t, "issued before the raise, within the old limit", v, Active)
}

// The limit from before a raise of the lifetime survives a restart, which reads the policy from JSON.
func TestOldLifetimeSurvivesARestart(t *testing.T) {
	at := t0 + 3*hour
	table := newRaisedLifetimeTable(t, at)
	old := token(t, t0-second, map[string]any{"sub": "u", "exp": (t0 + 10*hour) / 1000}) // issued under the 1 h limit

	// Restart an hour after the raise, with a policy that lists a further issuer.
	b, err := json.Marshal(table.Policy())
	if err != nil {
		t.Fatalf("json.Marshal: %v", err)
	}
	var persisted Policy
	if err := json.Unmarshal(b, &persisted); err != nil {
		t.Fatalf("json.Unmarshal: %v", err)
	}
	table.SetPolicy(validPolicy(t, persisted))
	succeedPolicy(t, table, Policy{
		Default: Settings{MaxTokenLifetime: 24 * time.Hour},
		Issuers: map[string]Settings{"listed": {MaxTokenLifetime: 48 * time.Hour}},
	}, at+hour)
	wantUnknown(t, "after a restart", table.Check(old, at+hour), CauseExpired)

	// That issuer inherits the limit of 24 h for the tokens that it issued before it was listed.
	listed := token(t, at+30*minute, map[string]any{"iss": "listed", "exp": (at + 40*hour) / 1000})
	wantUnknown(t, "issued under the default", table.Check(listed, at+25*hour), CauseExpired)
}

// The list of earlier lifetime limits does not grow without end: it stays bounded over many raises, and empties when
// the tokens that the limits apply to have expired.
func TestEarlierLimitsDoNotPileUp(t *testing.T) {
	at := t0 + 3*hour
	table := newRaisedLifetimeTable(t, at)
	succeedPolicy(t, table, Policy{
		Default: Settings{MaxTokenLifetime: 24 * time.Hour},
		Issuers: map[string]Settings{"listed": {MaxTokenLifetime: 48 * time.Hour}},
	}, at+hour)

	// Raise the lifetime by an hour every minute.
	now := at + hour
	for i := range 100 {
		now += minute
		lifetime := 25*time.Hour + time.Duration(i)*time.Hour
		succeedPolicy(t, table, Policy{Default: Settings{MaxTokenLifetime: lifetime}}, now)
		if n := len(table.Policy().Default.Earlier); n == 0 || n > maxEarlierLimits {
			t.Fatalf("earlier limits after %d raises = %d, want 1 to %d", i+1, n, maxEarlierLimits)
		}
	}

	// Raise it once more. The same policy, set again much later, then needs no earlier limit.
	succeedPolicy(t, table, Policy{Default: Settings{MaxTokenLifetime: 200 * time.Hour}}, now+300*day)
	succeedPolicy(t, table, Policy{Default: Settings{MaxTokenLifetime: 200 * time.Hour}}, now+600*day)
	if n := len(table.Policy().Default.Earlier); n != 0 {
		t.Fatalf("earlier limits after 600 days = %d, want 0", n)
	}
	wantStatus(t, "a new token of eight days", checkDates(t, table, now+600*day, now+608*day, now+600*day), Active)
}

// A token that a cutoff has revoked is never Active again, however the lifetimes in the policy change and however much
// time passes.
func TestCutoffHoldsWhileLifetimesChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lifetime := func(label string) time.Duration {
			return time.Duration(rapid.IntRange(1, 12).Draw(t, label)) * time.Hour
		}
		drawPolicy := func() Policy {
			p := Policy{Default: Settings{MaxTokenLifetime: lifetime("default")}}
			for _, iss := range []string{"a", "b"} {
				if rapid.Bool().Draw(t, iss+" is listed") {
					if p.Issuers == nil {
						p.Issuers = map[string]Settings{}
					}
					p.Issuers[iss] = Settings{MaxTokenLifetime: lifetime(iss)}
				}
			}
			return p
		}

		table := newTable(t, drawPolicy())
		var revoked []*Claims
		now := t0
		for range rapid.IntRange(2, 25).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0: // change the policy
				next := validPolicy(t, drawPolicy())
				next.Succeed(table.Policy(), now)
				table.SetPolicy(next)
			case 1: // let time pass
				now += rapid.Int64Range(0, 5*hour).Draw(t, "later")
				table.Sweep(now)
			default: // log out a user, and remember an earlier token of that user
				iss := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "iss")
				u := rapid.SampledFrom([]string{"u", "v"}).Draw(t, "sub")
				issued := now - rapid.Int64Range(1, 12*hour).Draw(t, "issued")
				expires := issued + rapid.Int64Range(1, 14*hour).Draw(t, "lifetime")
				c := new(Claims)
				c.SetIssuedAt(issued)
				c.SetExpiresAt(expires)
				_ = c.Set("iss", String(iss))
				_ = c.Set("sub", String(u))
				request := Request{Match: match(t, "sub="+u)}
				if rapid.Bool().Draw(t, "scoped") {
					request.Match = match(t, "iss="+iss+",sub="+u)
				}
				write(t, table, request, now)
				revoked = append(revoked, c)
			}

			for _, c := range revoked {
				if v := table.Check(c, now); v.Status == Active {
					t.Fatalf("at t0%+d: Check(iat t0%+d, exp t0%+d) = active, want revoked or unknown; policy %+v",
						now-t0, c.iat-t0, c.exp-t0, *table.Policy())
				}
			}
		}
	})
}

// A cutoff is moved ahead by the issuer's configured skew. If the issuer's clock is 2 s ahead, a token that it issues
// at :00 says :02, and a plain cutoff at :01 would miss it.
func TestCutoffAllowsForIssuerClockSkew(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{"ahead": {Skew: 2 * time.Second}}})

	t.Run("a cutoff for the issuer gets its skew", func(t *testing.T) {
		ahead := token(t, t0+2*second, map[string]any{"iss": "ahead", "sub": "u"})
		plan := write(t, table, Request{Match: match(t, "iss=ahead,sub=u")}, t0+second)
		wantStatus(t, "issued before the cutoff by a clock that is ahead", table.Check(ahead, t0+second), Revoked)
		if plan.UsableAfter != t0+3*second {
			t.Errorf("Plan.UsableAfter = t0%+d ms, want t0+3000 ms", plan.UsableAfter-t0)
		}
		next := token(t, plan.UsableAfter, map[string]any{"iss": "ahead", "sub": "u"})
		wantStatus(t, "issued at UsableAfter", table.Check(next, plan.UsableAfter), Active)
	})

	t.Run("a cutoff for all issuers gets the largest skew", func(t *testing.T) {
		if got := write(t, table, Request{Match: match(t, "sub=x")}, t0).Main().Value; got != t0+2*second {
			t.Errorf("cutoff for all issuers = t0%+d ms, want t0+2000 ms", got-t0)
		}
	})

	t.Run("a cutoff that the caller states is not moved", func(t *testing.T) {
		stated := Request{Match: match(t, "iss=ahead,sub=x"), IssuedBefore: t0}
		if got := write(t, table, stated, t0).Main().Value; got != t0 {
			t.Errorf("stated cutoff = t0%+d ms, want t0", got-t0)
		}
	})
}

// Each side of a partition makes 40 shapes live. When it heals, both sides merge all 80, although the limit for writers
// is 64, because a record that was accepted must not be dropped. Writers then cannot add a shape, but can use a live
// one.
func TestShapesFromPeersMayExceedTheLimit(t *testing.T) {
	a, b := newTable(t, Policy{}), newTable(t, Policy{})
	revs := map[*Table][]Revocation{}

	// During the partition, each side writes cutoffs of its own shapes.
	for i := range 40 {
		for side, table := range map[string]*Table{"a": a, "b": b} {
			name := fmt.Sprintf("%s%d", side, i)
			rev := Revocation{
				Match: match(t, name+"=x"), Shape: Shape{Names: []string{name}, Compared: IAT},
				Class: ClassIssuedBefore, Value: t0, ExpiresAt: ceilSeconds(t0 + day),
			}
			if created, err := table.Define(rev.Shape, rev.ExpiresAt, t0, Admin); err != nil || !created {
				t.Fatalf("Define(%s) = %v, %v, want true, nil", rev.Shape, created, err)
			}
			putRevocation(t, table, rev, t0)
			revs[table] = append(revs[table], rev)
		}
	}

	// The partition heals.
	for i := range 40 {
		putRevocation(t, a, revs[b][i], t0)
		putRevocation(t, b, revs[a][i], t0)
	}

	for _, table := range []*Table{a, b} {
		if n := table.Stats(t0).LiveShapes; n != 80 {
			t.Fatalf("Stats.LiveShapes = %d, want 80", n)
		}
		for i := range 40 {
			for _, side := range []string{"a", "b"} {
				name := fmt.Sprintf("%s%d", side, i)
				wantStatus(t, name+"=x", table.Check(token(t, t0-minute, map[string]any{name: "x"}), t0), Revoked)
			}
		}

		_, err := table.Define(Shape{Names: []string{"new"}}, ceilSeconds(t0+day), t0, Admin)
		if !isErr(err, ErrShapes) {
			t.Fatalf("Define(an 81st shape) = %v, want ErrShapes", err)
		}
		cutoff := Shape{Names: []string{"a1"}, Compared: IAT}
		if _, err := table.Define(cutoff, ceilSeconds(t0+day), t0, Admin); err != nil {
			t.Fatalf("Define(a live shape) = %v, want nil", err)
		}
	}
}

// useUpShapeQuotas returns a table in which the writers "a" to "d" and the admins have used up their quotas, and checks
// on the way that each is refused at its limit. The shapes are {n0}, {n1} and so on, and expire at t0 + 1 h. The first
// [WriterShapes] belong to "a". shapeOfA and shapeOfB are the last shapes of "a" and "b".
func useUpShapeQuotas(t *testing.T) (table *Table, shapeOfA, shapeOfB Shape) {
	t.Helper()
	table = newTable(t, Policy{})
	next := 0

	// define defines a new shape, and checks that Admits agrees with the result.
	define := func(by Definer, until int64) (Shape, error) {
		t.Helper()
		s := Shape{Names: []string{fmt.Sprint("n", next)}}
		next++
		_, err := table.Define(s, ceilSeconds(until), t0, by)
		if live, admitsErr := table.Admits(s, t0, by); live != (err == nil) || !errors.Is(admitsErr, err) {
			t.Errorf("Admits(%s) = %v, %v, want %v, %v as after Define", s, live, admitsErr, err == nil, err)
		}
		return s, err
	}
	// mustDefine defines count new shapes, and returns the last one.
	mustDefine := func(count int, by Definer) (last Shape) {
		t.Helper()
		for i := range count {
			var err error
			if last, err = define(by, t0+hour); err != nil {
				t.Fatalf("Define(shape %d of %d) = %v, want nil", i+1, count, err)
			}
		}
		return last
	}
	// wantRefused expects that a new shape is refused: for the writer's own quota, or else for the table's limit.
	wantRefused := func(by Definer, byOwnQuota bool) {
		t.Helper()
		_, err := define(by, t0+hour)
		if !errors.Is(err, ErrShapes) || errors.Is(err, ErrWriterShapes) != byOwnQuota {
			t.Errorf("Define(with %d live shapes) = %v, want ErrShapes (ErrWriterShapes: %v)",
				table.Stats(t0).LiveShapes, err, byOwnQuota)
		}
	}

	// Use up the quotas of single writers, then the share of all writers, then that of the admins.
	a, b, c, d := DefinerOf("a"), DefinerOf("b"), DefinerOf("c"), DefinerOf("d")
	shapeOfA = mustDefine(WriterShapes, a)
	wantRefused(a, true)
	shapeOfB = mustDefine(WriterShapes, b)
	wantRefused(b, true)
	mustDefine(WriterShapes, c)
	mustDefine(MaxLiveShapes-AdminShapes-3*WriterShapes, d)
	wantRefused(d, false) // d is still below its own quota
	mustDefine(AdminShapes, Admin)
	wantRefused(Admin, false)
	mustDefine(3, Unbound) // shapes that were accepted elsewhere have no limit
	return table, shapeOfA, shapeOfB
}

// New shapes are refused once a writer, all writers together, or the admins have reached their limit. Only shapes that
// were accepted elsewhere, three here, go beyond it. useUpShapeQuotas checks each refusal.
func TestShapeQuotasOfWritersAndAdmins(t *testing.T) {
	table, _, _ := useUpShapeQuotas(t)
	if got, want := table.Stats(t0).LiveShapes, MaxLiveShapes+3; got != want {
		t.Errorf("Stats.LiveShapes = %d, want %d", got, want)
	}
}

// Defining a shape that is already live needs no quota, whoever made it live.
func TestLiveShapeNeedsNoQuota(t *testing.T) {
	table, shapeOfA, shapeOfB := useUpShapeQuotas(t)
	for _, by := range []Definer{DefinerOf("a"), DefinerOf("b"), DefinerOf("d"), Admin, Unbound} {
		for _, s := range []Shape{shapeOfA, shapeOfB} {
			if created, err := table.Define(s, ceilSeconds(t0+day), t0, by); created || err != nil {
				t.Errorf("Define(live shape %s, by definer %d) = %v, %v, want false, nil", s, by, created, err)
			}
		}
	}
}

// A shape that has expired and is defined again is charged to whoever revives it, and no longer to its first writer.
func TestRevivedShapeIsChargedToItsNewWriter(t *testing.T) {
	table, shapeOfA, shapeOfB := useUpShapeQuotas(t)
	a, b := DefinerOf("a"), DefinerOf("b")

	// Keep one shape of a and one of b live for a day. They stay charged to a and b, whoever extends them.
	for _, by := range []Definer{a, b, DefinerOf("d"), Admin, Unbound} {
		for _, s := range []Shape{shapeOfA, shapeOfB} {
			if _, err := table.Define(s, ceilSeconds(t0+day), t0, by); err != nil {
				t.Fatalf("Define(live shape %s, by definer %d) = %v, want nil", s, by, err)
			}
		}
	}

	// Later only shapeOfA and shapeOfB are still live. Others revive three of a's expired shapes, which are then
	// charged to them, so a has one live shape and may add all but one of its quota.
	later := t0 + hour + ms(DefaultSlack) + second
	shape := func(i int) Shape { return Shape{Names: []string{fmt.Sprint("n", i)}} }
	for i, by := range []Definer{b, Admin, Unbound} {
		if created, err := table.Define(shape(i), ceilSeconds(later+day), later, by); created || err != nil {
			t.Fatalf("Define(expired shape %d) = %v, %v, want false, nil", i, created, err)
		}
	}

	// count is the number of live shapes that a has. Numbers from 1000 on give shapes that were never defined.
	for i, count := 3, 1; ; i, count = i+1, count+1 {
		_, err := table.Define(shape(1000+i), ceilSeconds(later+day), later, a)
		if (err == nil) != (count < WriterShapes) || err != nil && !errors.Is(err, ErrWriterShapes) {
			t.Fatalf("Define(by a writer with %d live shapes) = %v, want nil below %d and then ErrWriterShapes",
				count, err, WriterShapes)
		}
		if err != nil {
			break
		}
	}
	if live, err := table.Admits(shape(2000), later, b); live || err != nil {
		t.Errorf("Admits(a new shape of b, which has two) = %v, %v, want false, nil", live, err)
	}
}

// Each writer's name has one Definer of its own, which is never Admin or Unbound, so writers do not share a quota.
func TestEachWriterHasItsOwnDefiner(t *testing.T) {
	a, b := DefinerOf("a"), DefinerOf("b")
	if got := DefinerOf("a"); got != a {
		t.Errorf(`DefinerOf("a") = %d, want %d as in the first call`, got, a)
	}
	if a == b {
		t.Errorf(`DefinerOf("a") = DefinerOf("b") = %d, want different definers`, a)
	}
	if got := DefinerOf(""); got <= Admin {
		t.Errorf(`DefinerOf("") = %d, want more than Admin`, got)
	}
}

// The limit on shapes counts only live ones, so writers can define new shapes once the old ones have expired.
func TestExpiredShapesDoNotCountTowardsTheLimit(t *testing.T) {
	table := newTable(t, Policy{})
	shape := func(i int) Shape { return Shape{Names: []string{fmt.Sprint("n", i)}} }
	for i := range MaxLiveShapes {
		if _, err := table.Define(shape(i), ceilSeconds(t0+hour), t0, Admin); err != nil {
			t.Fatalf("Define: %v", err)
		}
	}

	// The shapes are live through the last second of the slack. Until then there is no room for a new one, number 100.
	last := t0 + hour + ms(DefaultSlack)
	if _, err := table.Define(shape(100), ceilSeconds(t0+day), last+999, Admin); !isErr(err, ErrShapes) {
		t.Fatalf("Define(while all shapes are live) = %v, want ErrShapes", err)
	}
	if _, err := table.Define(shape(100), ceilSeconds(t0+day), last+second, Admin); err != nil {
		t.Fatalf("Define(after all have expired) = %v, want nil", err)
	}
}

// Sweep forgets an expired shape only after shapeRetentionSeconds, because a record of that shape may arrive late.
func TestSweepForgetsExpiredShapesAfterTheirRetention(t *testing.T) {
	table := newTable(t, Policy{})
	define := func(name string, until, now int64) {
		t.Helper()
		if _, err := table.Define(Shape{Names: []string{name}}, ceilSeconds(until), now, Admin); err != nil {
			t.Fatalf("Define(%s): %v", name, err)
		}
	}

	// All shapes but {n100} are live only until last.
	last := t0 + hour + ms(DefaultSlack)
	for i := range MaxLiveShapes {
		define(fmt.Sprint("n", i), t0+hour, t0)
	}
	define("n100", t0+day, last+second)

	table.Sweep(last + second)
	if n := len(table.Shapes()); n != MaxLiveShapes+1 {
		t.Fatalf("Shapes right after their expiry = %d, want all %d", n, MaxLiveShapes+1)
	}
	table.Sweep(last + (shapeRetentionSeconds+1)*second)
	if got := table.Shapes(); len(got) != 1 || got[0].String() != "{n100}" {
		t.Fatalf("Shapes after the retention = %v, want only {n100}", got)
	}
}

// A node whose clock says 1970 at startup can still replay its journal. Merge must not apply limits that depend on the
// clock to a record that was accepted once.
func TestMergeAcceptsRecordsWhenClockSays1970(t *testing.T) {
	table := newTable(t, Policy{})
	// Encode and parse a record, as the journal does.
	plan, err := table.planBare(Request{Match: match(t, "iss=i,sub=u")}, t0, t0)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	b, err := testKey.Record(plan.Main()).AppendBinary(nil)
	if err != nil {
		t.Fatalf("AppendBinary: %v", err)
	}
	r, err := ParseRecord(b)
	if err != nil {
		t.Fatalf("ParseRecord: %v", err)
	}

	// Replay it at the time 0.
	if _, err := table.Define(plan.Main().Shape, r.ExpiresAt, 0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}
	if d, err := table.Merge(r, 1, 0, false); err != nil || !d.Changed {
		t.Fatalf("Merge(in 1970) = %+v, %v, want a change and no error", d, err)
	}

	c := token(t, t0-minute, map[string]any{"iss": "i", "sub": "u"})
	wantStatus(t, "once the clock is right", table.Check(c, t0), Revoked)
}

// If NTP steps the wall clock two hours ahead, revocations that are live by the jump-filtered clock are still written
// and found.
func TestWallClockJumpDoesNotExpireRevocations(t *testing.T) {
	table := newTable(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour}})
	wall, filtered := t0+2*hour, t0
	exp := filtered + minute
	write(t, table, Request{Match: match(t, "iss=i,jti=old"), ExpiresAt: exp}, filtered)

	// These requests have expired by the wall clock, but not by the jump-filtered clock.
	for name, r := range map[string]Request{
		"token":  {Match: match(t, "iss=i,jti=new"), ExpiresAt: exp},
		"block":  {Action: Block, Match: match(t, "iss=i,sub=u"), ExpiresAt: exp},
		"cutoff": {Match: match(t, "iss=i,sub=u"), IssuedBefore: exp - hour},
	} {
		plan, err := table.planBare(r, wall, filtered)
		if err != nil || plan.AlreadyExpired {
			t.Fatalf("Plan(%s) = %+v, %v, want a plan that has not expired", name, plan, err)
		}
		putRevocation(t, table, plan.Main(), filtered)
	}
	for _, jti := range []string{"old", "new"} {
		c := token(t, filtered-minute, map[string]any{"iss": "i", "jti": jti, "exp": exp / 1000})
		wantStatus(t, jti, table.Check(c, filtered), Revoked)
	}
}

// A request counts as already expired, and so writes nothing, only if both the wall clock and the jump-filtered clock
// say so.
func TestRequestIsAlreadyExpiredOnlyByBothClocks(t *testing.T) {
	table := newTable(t, Policy{Default: Settings{MaxTokenLifetime: time.Hour}})
	exp := t0 + minute
	muchLater := t0 + 2*hour

	// From end on, no verifier accepts the token any more.
	end := exp + DefaultSlack.Milliseconds()
	request := Request{Match: match(t, "iss=i,jti=new"), ExpiresAt: exp}
	for _, clocks := range []struct{ wall, filtered int64 }{{end, end}, {muchLater, end}, {end, muchLater}} {
		plan, err := table.planBare(request, clocks.wall, clocks.filtered)
		if err != nil || !plan.AlreadyExpired || len(plan.Revocations) != 0 {
			t.Errorf("Plan(at %+v) = %+v, %v, want AlreadyExpired and no revocations", clocks, plan, err)
		}
	}
	if plan, err := table.planBare(request, end-1, muchLater); err != nil || plan.AlreadyExpired {
		t.Errorf("Plan(wall clock 1 ms before the end) = %+v, %v, want a plan that has not expired", plan, err)
	}
}
