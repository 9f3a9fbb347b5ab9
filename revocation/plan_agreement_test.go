package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// elsewhere holds the records of another table, as a node does for a client that has only a filter.
type elsewhere struct {
	table *Table
	now   int64
}

func (e elsewhere) Held(f Fingerprint) (Record, Holding) {
	if r, ok := e.table.Get(f, e.now); ok {
		return r, Present
	}
	return Record{}, Absent
}

// ask checks a token in every way that there is, and fails the test if they disagree: with the records of a table, with records that
// are elsewhere, step by step, and by the index of those who wait for a revocation.
func ask(t testing.TB, table *Table, c *Claims, now int64) Verdict {
	t.Helper()
	v := table.Check(c, now)

	empty := newTable(t, *table.Policy())
	empty.SetPolicy(table.Policy())
	for _, l := range table.LiveClasses(now) {
		if err := empty.Await(l, now); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}
	if with := empty.CheckWith(c, now, elsewhere{table, now}); with.Status != v.Status || with.Cause != v.Cause {
		t.Errorf("Check: %s (%s), with a filter: %s (%s)", v.Status, v.Cause, with.Status, with.Cause)
	}

	explained, steps := table.Explain(c, now)
	revokes := slices.ContainsFunc(steps, func(s Step) bool { return s.Result == "revokes" })
	if explained.Status != v.Status || revokes != (v.Status == Revoked) {
		t.Errorf("Check: %s, explained: %s by %+v", v.Status, explained.Status, steps)
	}

	if v.Status != Revoked {
		return v
	}
	names, _ := table.Ring().Names(*v.Rule.Shape, 0)
	if !slices.ContainsFunc(names.AppendBases(nil, c), func(base Fingerprint) bool {
		r, ok := table.Get(base.Xor(v.Rule.Shape.Tweak(v.Rule.Class)), now)
		return ok && r.Class == v.Rule.Class
	}) {
		t.Errorf("revoked by %s, which the index does not find", v.Rule.Shape)
	}
	return v
}

// rehearsed carries out a request and fails the test if a rehearsal has foreseen something else for a token.
func rehearsed(t testing.TB, p Policy, r Request, c *Claims, now int64) Verdict {
	t.Helper()
	table := newTable(t, p)
	before := ask(t, table, c, now)
	s := NewSample(1)
	s.AddFor(table.Policy(), c, before.Status, now)
	caught := s.Catch(carryOut(t, table, r, now), 0)
	after := ask(t, table, c, now)
	if (after.Status == Revoked) != (caught.Refused == 1) {
		t.Errorf("after it the token is %s (%s), the rehearsal said %+v", after.Status, after.Cause, caught)
	}
	return after
}

func who(t testing.TB, p Policy, w Who) Request {
	t.Helper()
	place, err := policy(t, p).Find(w)
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	return Request{Match: place.Match, Also: place.Also}
}

// Issuers of a file whose tokens differ in all that can be stated.
var various = Policy{Default: Settings{MaxTokenLifetime: 7 * 24 * time.Hour}, Issuers: map[string]Settings{
	"https://id.example":           {OneDate: true, SessionClaim: "login_id"},
	"https://entra.example":        {OneDate: true, UserClaim: "oid", Backdated: 5 * time.Minute},
	"https://login.example/*/v2.0": {OneDate: true, MaxTokenLifetime: time.Hour},
	"":                             {OneDate: true},
}}

func TestVariousIssuers(t *testing.T) {
	earlier, later := fmt.Sprintf(`,"iat":%d`, t0/1000-400), fmt.Sprintf(`,"iat":%d`, t0/1000+60)
	for _, c := range []struct {
		who     Who
		payload string
		want    Status
	}{
		{Who{User: text("1")}, `"iss":"https://id.example","sub":1`, Revoked},
		{Who{User: text("1")}, `"iss":"https://entra.example","oid":"1","sub":"p"` + earlier, Revoked},
		{Who{User: text("1")}, `"user_id":1`, Revoked},
		{Who{Session: text("s")}, `"iss":"https://id.example","login_id":"s"` + later, Revoked},
		{Who{Session: text("s")}, `"session_id":"s"` + later, Revoked},
		{Who{Issuer: String("https://entra.example/"), User: text("1")}, `"iss":"https://entra.example","oid":"1","sub":"p"` + earlier, Revoked},
		{Who{Issuer: String("https://id.example/"), Session: text("s")}, `"iss":"https://id.example","login_id":"s"` + later, Revoked},
	} {
		if v := rehearsed(t, various, who(t, various, c.who), claims(t, payloadOf(c.payload)), t0); v.Status != c.want {
			t.Errorf("%+v: %s: %s (%s), want %s", c.who, c.payload, v.Status, v.Cause, c.want)
		}
	}
}

// A kept token stays, whatever names it and whatever the cutoff names.
func TestKeepUnderVariousIssuers(t *testing.T) {
	for _, c := range []struct{ match, token, other string }{
		{"", `"iss":"https://entra.example","oid":"1","sub":"p","iat":1799999000`, `"iss":"https://entra.example","oid":"1","sub":"q","iat":1799999000`},
		{"", `"iss":"https://id.example","sub":"1"`, `"iss":"https://id.example","sub":"1","jti":"x"`},
		{"", `"iss":"https://id.example","sub":"1","login_id":7`, `"iss":"https://id.example","sub":"1","login_id":8`},
		{"a=1,b=1,c=1", `"iss":"https://id.example","sub":"1","a":1,"b":1,"c":1`, `"iss":"https://id.example","sub":"2","a":1,"b":1,"c":1`},
	} {
		table := newTable(t, various)
		r := who(t, various, Who{User: text("1")})
		if c.match != "" {
			r = Request{Match: match(t, c.match)}
		}
		kept := claims(t, payloadOf(c.token))
		var err error
		if r.Keep, err = table.Policy().Keep(kept); err != nil {
			t.Fatalf("Keep: %v", err)
		}
		for _, rev := range carryOut(t, table, r, t0).Revocations {
			b, _ := rev.Shape.AppendBinary(nil)
			if _, err := ParseShape(b); err != nil {
				t.Errorf("%s: the next start cannot read %s", c.token, rev.Shape)
			}
		}
		wantStatus(t, "kept "+c.token, ask(t, table, kept, t0), Active)
		wantStatus(t, "not kept "+c.other, ask(t, table, claims(t, payloadOf(c.other)), t0), Revoked)
	}
}

// Whatever is done to a key, a check that does not say which key it was does not call its tokens active.
func TestKeyActionsWithoutKeyID(t *testing.T) {
	key := match(t, "iss=https://id.example,header.kid=k1")
	for name, r := range map[string]Request{
		"revoke": {Match: key}, "block": {Action: Block, Match: key}, "below": {Match: key, Below: &Below{Claim: "ver", Value: 7}},
		"issued before": {Match: key, IssuedBefore: t0 - second},
	} {
		table := newTable(t, listed)
		carryOut(t, table, r, t0)
		c := claims(t, payloadOf(`"iss":"https://id.example","sub":"x"`))
		wantStatus(t, name, ask(t, table, c, t0+minute), Unknown)
		c.SetHeaderKID("k2")
		wantStatus(t, name+", another key", ask(t, table, c, t0+minute), Active)
		c.SetHeaderKID("k1")
		wantStatus(t, name+", this key", ask(t, table, c, t0+minute), Revoked)
		if r.Action == Block {
			wantStatus(t, "a login after the block", ask(t, table, claims(t, payloadOf(`"iss":"https://id.example","iat":`+fmt.Sprint(t0/1000+30))), t0+minute), Active)
			r.Action = Unblock
			carryOut(t, table, r, t0+second)
			wantStatus(t, "unblocked", ask(t, table, claims(t, payloadOf(`"iss":"https://id.example","sub":"x"`)), t0+minute), Active)
		}
	}
}

// A revocation outlives all tokens that a check would judge, also where that goes by what is not listed.
func TestForgottenOnlyWhenNoTokenIsJudged(t *testing.T) {
	days := func(n int64) int64 { return n * 24 * 3600 }
	now := t0 / 1000
	stated := Policy{Default: Settings{MaxTokenLifetime: 24 * time.Hour, LifetimeWithoutIAT: 30 * time.Minute, OneDate: true}}
	session := Policy{Default: Settings{MaxTokenLifetime: 90 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true}, Together: true}
	for _, c := range []struct {
		name    string
		policy  Policy
		payload string
		want    Status
	}{
		{"lives longer than was stated", stated, fmt.Sprintf(`"iat":none,"exp":%d`, now+3600*20), Unknown},
		{"lives as stated", stated, fmt.Sprintf(`"iat":none,"exp":%d`, now+1800), Active},
		{"a session that may be old", session, fmt.Sprintf(`"sid":"s","iat":none,"exp":%d`, now+days(20)), Unknown},
		{"no session", session, fmt.Sprintf(`"iat":none,"exp":%d`, now+days(20)), Active},
	} {
		wantStatus(t, c.name, ask(t, newTable(t, c.policy), claims(t, payloadOf(c.payload)), t0), c.want)
	}
	plan := carryOut(t, newTable(t, various), Request{Match: match(t, "iss=https://login.example/a/v2.0,sub=x")}, t0)
	if left := int64(plan.Main().ExpiresAt) - now; left < days(7) {
		t.Errorf("a cutoff for an issuer of a pattern is kept for %d s: released clients judge its tokens by the default", left)
	}
}

// Blocks and unblocks of two nodes, in two spellings, end the same for both.
func TestSpelledBlocksMeet(t *testing.T) {
	a, b := newTable(t, oneFlag), newTable(t, oneFlag)
	stamped := func(table *Table, r Request, now int64) []Record {
		plan, err := table.Spell(r, now, now)
		if err != nil {
			t.Fatalf("Spell: %v", err)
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
		now := t0 + int64(i)*minute
		one := stamped(a, Request{Action: Block, Match: match(t, "sub=1")}, now)
		merge(a, one)
		two := stamped(b, Request{Action: action, Match: match(t, "sub:=1")}, now+1)
		merge(b, two)
		merge(a, two)
		merge(b, one)
		for _, payload := range []string{`"sub":1`, `"sub":"1"`} {
			want := Revoked
			if action == Unblock {
				want = Active
			}
			wantStatus(t, payload, ask(t, a, claims(t, payloadOf(payload)), now+2), want)
			wantStatus(t, payload, ask(t, b, claims(t, payloadOf(payload)), now+2), want)
		}
	}
}

// What the other tables of identities leave out.
func TestOtherIdentities(t *testing.T) {
	now := t0 / 1000
	a, shop := String("https://id.example"), String("https://shop.example")
	year := Policy{Together: true, Default: Settings{MaxTokenLifetime: 365 * 24 * time.Hour, AgesOut: true}}
	below := who(t, oneFlag, Who{User: text("1")})
	below.Below = &Below{Claim: "tokenVersion", Value: 3}
	blocked, unblocked := who(t, listed, Who{User: text("1")}), who(t, listed, Who{Issuer: String(""), User: text("1")})
	blocked.Action, unblocked.Action = Block, Unblock
	for _, c := range []struct {
		name   string
		policy Policy
		writes []Request
		at     int64 // of the check
		tokens map[string]Status
		note   string // of the last write
	}{
		{
			"an issuer is named after a start with one flag", oneFlag,
			[]Request{who(t, oneFlag, Who{Issuer: shop, User: text("1")})},
			t0,
			map[string]Status{`"iss":"https://shop.example/api/login","sub":"1"`: Active, `"iss":"https://shop.example","sub":"1"`: Revoked},
			NoteIssuerNamed,
		},
		{
			"the issuer with a slash", listed,
			[]Request{who(t, listed, Who{Issuer: String("https://id.example/"), User: text("ann")})},
			t0,
			map[string]Status{`"iss":"https://id.example","sub":"ann"`: Revoked},
			NoteIssuerTaken,
		},
		{"unblocked for one issuer only", listed, []Request{blocked, unblocked}, t0, map[string]Status{`"sub":1`: Revoked}, NoteStillBlocked},
		{"below a version", oneFlag, []Request{below}, t0, map[string]Status{
			`"id":1,"tokenVersion":3`: Active, `"id":1,"tokenVersion":2`: Revoked, `"id":1`: Revoked, `"id":1,"tokenVersion":"3"`: Active,
		}, ""},
		{
			"a session on day 31", year,
			[]Request{who(t, year, Who{Session: text("s1")})},
			t0 + 31*day,
			map[string]Status{fmt.Sprintf(`"sid":"s1","exp":%d`, now+300*24*3600): Revoked, fmt.Sprintf(`"sid":"s2","exp":%d`, now+300*24*3600): Active},
			"",
		},
		{
			"a long list", listed,
			[]Request{{Match: match(t, "iss=,roles=x")}},
			t0,
			map[string]Status{`"roles":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17]`: Active, `"roles":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,"x"]`: Revoked},
			"",
		},
		{
			"a key, asked with an id and without", listed,
			[]Request{{Match: match(t, "iss=https://id.example,header.kid=k1")}},
			t0,
			map[string]Status{`"iss":"https://id.example"`: Unknown, `"iss":"https://shop.example"`: Active},
			"",
		},
		{"a user of one issuer", listed, []Request{who(t, listed, Who{Issuer: a, User: text("1")})}, t0, map[string]Status{`"user_id":1`: Active}, ""},
	} {
		table := newTable(t, c.policy)
		var plan Plan
		for i, r := range c.writes {
			plan = carryOut(t, table, r, t0+int64(i))
		}
		if kinds := fmt.Sprint(plan.Notes); c.note != "" && (len(plan.Notes) != 1 || plan.Notes[0].Kind != c.note) {
			t.Errorf("%s: notes %s, want %s", c.name, kinds, c.note)
		}
		for payload, want := range c.tokens {
			wantStatus(t, c.name+": "+payload, ask(t, table, claims(t, payloadOf(payload)), c.at), want)
		}
	}
	// An earlier release has named issuer and sub.
	table := newTable(t, oneFlag)
	write(t, table, Request{Match: match(t, "iss=https://a.example,sub=1")}, t0)
	wantStatus(t, "a record of an earlier release", ask(t, table, claims(t, payloadOf(`"iss":"https://a.example","sub":"1"`)), t0), Revoked)
	// Six names are what nodes of an earlier release can read.
	_, err := newTable(t, various).Spell(Request{Match: match(t, "a=1,b=1,c=1,d=1"), Keep: []Match{match(t, "iss=i,sub=1,token.times:=1")}}, t0, t0)
	wantField(t, err, "keep", "not_allowed")
}
