package revocation

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// datedClaims parses claims of a token that was issued a minute before t0.
func datedClaims(t *testing.T, claims string) *Claims {
	t.Helper()
	c, err := ParseClaims(fmt.Appendf(nil, `{%s,"iat":%d,"exp":%d}`, claims, t0/1000-60, t0/1000+3600))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	return c
}

func TestEveryStandInNamesItsRole(t *testing.T) {
	page, err := os.ReadFile("../docs/api/who.md")
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	for place, s := range fallbacks {
		for _, name := range slices.Concat(s.early, s.late) {
			c := claims(t, `{"orig_iat":1}`) // identity needs it
			if err := c.Set(name, Int(7)); err != nil || c.Find(knownClaims[place]) != Int(7) || c.namedBy(place) != name {
				t.Errorf("%s does not stand in for %s: %v", name, knownClaims[place], err)
			}
			if !strings.Contains(string(page), "`"+name+"`") {
				t.Errorf("docs/api/who.md lacks %s", name)
			}
		}
	}
	for _, claims := range []string{
		`"data":{"user":{"id":"7"}}`, `"https://hasura.io/jwt/claims":{"x-hasura-user-id":"7"}`, `"UserId":"7"`,
	} {
		if got := datedClaims(t, claims).Find("sub"); got != String("7") {
			t.Errorf("%s: the user is %v", claims, got)
		}
	}
}

// What commit 68432e6 has stored for a token still hits it, whatever claims the token has besides.
func TestLateStandInsChangeNoRole(t *testing.T) {
	for claims, stored := range map[string]string{
		`"userID":1,"email":"ann@x.example"`:                   "sub=ann@x.example",
		`"email":"ann@x.example","userID":1`:                   "sub=ann@x.example",
		`"sessionId":"a","origin_jti":"b"`:                     "sid=b",
		`"clientId":"a","cid":"b"`:                             "client_id=b",
		`"tenantId":"a","o":{"id":"b"}`:                        "tenant_id=b",
		`"sub":1,"act":{"client_id":"bot","userID":5}`:         "sub=bot",
		`"sub":1,"act":{"sub":"bot","clientId":"x"}`:           "client_id=bot",
		`"sub":1,"tid":"a","act":{"sub":"bot","tenantId":"b"}`: "sub=bot,tenant_id=a",
	} {
		table := newTable(t, oneFlag)
		carryOut(t, table, Request{Match: match(t, stored)}, t0)
		wantStatus(t, claims, table.Check(datedClaims(t, claims), t0), Revoked)
	}
	// It took a token without jti for one that names nobody.
	table, c := newTable(t, oneFlag), datedClaims(t, `"userID":1`)
	carryOut(t, table, Request{Match: Match{claims: []claim{{tokenMaybe, c.times}}}}, t0)
	if v := table.Check(c, t0); v.Cause != CauseText {
		t.Errorf("a token that was revoked by its times: %+v", v)
	}
}

// asEarlier returns claims as a replica of commit 68432e6 reads them.
func asEarlier(c *Claims) *Claims {
	for _, place := range rolePlaces {
		if late(place, c.ranks[place]) {
			c.known[place], c.ranks[place] = missing, 0
		}
	}
	return c
}

func TestEarlierReplicasFindLateStandIns(t *testing.T) {
	const phone, laptop = `"userID":1,"sessionId":"p","jti":"1"`, `"userID":1,"sessionId":"l","jti":"2"`
	const other, bare = `"userID":2,"sessionId":"o","jti":"3"`, `"userID":1,"orgId":"a"`
	policy := newTable(t, oneFlag).Policy()
	keep, err := policy.Keep(datedClaims(t, laptop))
	if err != nil {
		t.Fatalf("Keep: %v", err)
	}
	token, err := policy.Token(datedClaims(t, bare))
	if err != nil {
		t.Fatalf("Token: %v", err)
	}
	for name, c := range map[string]struct {
		request Request
		revoked []string
	}{
		"user":              {Request{Match: match(t, "sub=1")}, []string{phone, laptop, bare}},
		"all but one":       {Request{Match: match(t, "sub=1"), Keep: keep}, []string{phone, bare}},
		"session":           {Request{Match: match(t, "sid=p")}, []string{phone}},
		"user of a tenant":  {Request{Match: match(t, "sub=1,tenant_id=a")}, []string{bare}},
		"token without jti": {Request{Match: token.Match}, []string{bare}},
	} {
		table, seen, all := newTable(t, oneFlag), NewSeen(), []string{phone, laptop, other, bare}
		for _, claims := range all {
			seen.Add(policy, datedClaims(t, claims), t0)
		}
		plan, err := table.SpellFor(seen, c.request, t0, t0)
		if err != nil {
			t.Fatalf("SpellFor: %v", err)
		}
		if !plan.Main().Match.Contains(c.request.Match) {
			t.Errorf("%s: the main revocation has changed", name)
		}
		for _, r := range plan.Revocations {
			put(t, table, r, t0)
		}
		for _, claims := range all {
			want := Active
			if slices.Contains(c.revoked, claims) {
				want = Revoked
			}
			wantStatus(t, name+": "+claims, table.Check(datedClaims(t, claims), t0), want)
			wantStatus(t, name+", earlier: "+claims, table.Check(asEarlier(datedClaims(t, claims)), t0), want)
		}
	}
}

func TestNoLiteralCopies(t *testing.T) {
	user := match(t, "sub=ann")
	for name, c := range map[string]struct {
		request Request
		tokens  []string
	}{
		"a known stand-in":      {Request{Match: user}, []string{`"user_id":1`}},
		"a block":               {Request{Match: user, Action: Block}, []string{`"userID":1`}},
		"a threshold":           {Request{Match: user, Below: &Below{"ver", 1}}, []string{`"userID":1`}},
		"also seen beside sub":  {Request{Match: user}, []string{`"userID":1`, `"sub":"bob","userID":2`}},
		"the match lacks roles": {Request{Match: match(t, "role=x")}, []string{`"userID":1`}},
	} {
		table, seen := newTable(t, oneFlag), NewSeen()
		for _, claims := range c.tokens {
			seen.Add(table.Policy(), datedClaims(t, claims), t0)
		}
		plan, err := table.SpellFor(seen, c.request, t0, t0)
		rules := slices.DeleteFunc(plan.Revocations, func(r Revocation) bool { return r.IsPart() })
		if err != nil || len(rules) != 1 {
			t.Errorf("%s: %d revocations, %v", name, len(rules), err)
		}
	}
}

func TestSeveralClaims(t *testing.T) {
	stated := Policy{Together: true, Default: Settings{UserClaim: "userId", MaxTokenLifetime: time.Hour}}
	file := Policy{Issuers: map[string]Settings{"": {}}}
	for _, c := range []struct {
		policy        Policy
		claims, match string
		want          []string // parts of the note; none: there is no note
	}{
		{oneFlag, `"sub":"ann","userId":42`, "sub=42", []string{"by sub, and not by userId", "--match userId=", "--user-claim userId"}},
		{oneFlag, `"email":"a@x","userID":42`, "sub=42", []string{"by email, and not by userID"}},
		{oneFlag, `"sub":"u","email":"a@x","uid":1`, "sub=u", []string{"not by uid or email"}},
		{oneFlag, `"sid":"a","sessionId":"b"`, "sid=b", []string{"the session was matched by sid", "--session-claim sessionId"}},
		{oneFlag, `"client_id":"a","azp":"b"`, "client_id=b", []string{"the client was matched by client_id, and not by azp"}},
		{file, `"tid":"a","orgId":"b"`, "tenant_id=b", []string{"by tid, and not by orgId", "tenant_claim in the issuers file"}},
		{stated, `"sub":"ann","userId":42`, "userId=42", []string{"by userId, and not by sub"}},
		{oneFlag, `"sub":"ann","userId":42`, "userId=42", nil},
		{oneFlag, `"sub":"ann","userId":42`, "jti=1", nil},
		{oneFlag, `"sub":"42","user_id":42`, "sub=42", nil},
		{oneFlag, `"sid":"a","session_state":"a","sub":"u","email":"a@x"`, "sid=a", nil},
		{oneFlag, `"userId":42`, "sub=42", nil},
	} {
		policy, before, seen := newTable(t, c.policy).Policy(), NewSeen(), NewSeen()
		before.Add(policy, datedClaims(t, c.claims), t0)
		stored, _ := before.Marshal()
		seen.Unmarshal(stored) // a restart
		note, ok := seen.Several(policy, match(t, c.match))
		if ok != (c.want != nil) || slices.ContainsFunc(c.want, func(s string) bool { return !strings.Contains(note.Message, s) }) {
			t.Errorf("%s, revoked by %s: %q, want %q", c.claims, c.match, note.Message, c.want)
		}
	}
}

func TestVersion(t *testing.T) {
	for literal, want := range map[string]bool{
		`3`: true, `"3"`: true, `"03"`: true, `3.0`: true, `3e0`: true, `0.3E1`: true,
		`3.5`: false, `"3.0"`: false, `"v3"`: false, `" 3"`: false, `""`: false, `"-"`: false, `true`: false, `[3]`: false,
		`{"v":3}`: false, `1e300`: false, `"99999999999999999999"`: false, `99999999999999999999`: false,
		`"a3bb189e-8bf9-3888-9912-ace4e6543002"`: false,
	} {
		if n, ok := datedClaims(t, `"ver":`+literal).Lookup("ver").Version(); ok != want || ok && n != 3 {
			t.Errorf("%s: %d, %v", literal, n, ok)
		}
	}
}

// Outside the tokens of gin-jwt, identity is often a role.
func TestIdentityIsTheUserOnlyForGinJWT(t *testing.T) {
	for _, c := range []struct {
		claims, revoked string
		want            Status
	}{
		{`"identity":"ann","orig_iat":1`, "sub=ann", Revoked},
		{`"orig_iat":1,"identity":5`, "sub=5", Revoked},
		{`"account":"bob","identity":"admin"`, "sub=admin", Active},
		{`"account":"bob","identity":"admin","orig_iat":null`, "sub=admin", Active},
		{`"identity":["admin"],"orig_iat":1`, "sub=admin", Active},
		{`"user_id":["5"],"identity":"x"`, "sub=5", Revoked},
		{`"user_id":["5"],"identity":"x","orig_iat":1`, "sub=5", Revoked},
		{`"orig_iat":1,"identity":"x","Username":["5"]`, "sub=5", Revoked},
		{`"orig_iat":1,"identity":"x","user_id":["5"]`, "sub=x", Active},
	} {
		table := newTable(t, oneFlag)
		carryOut(t, table, Request{Match: match(t, c.revoked)}, t0)
		wantStatus(t, c.claims, table.Check(datedClaims(t, c.claims), t0), c.want)
	}

	// Claims that are set one by one name the same user, in any order.
	for _, names := range [][]string{
		{"identity", "orig_iat"},
		{"orig_iat", "identity"},
		{"identity", "orig_iat", "user_id"},
		{"user_id", "identity", "orig_iat"},
	} {
		var c Claims
		want := "identity"
		for _, name := range names {
			var err error
			if name == "user_id" {
				want, err = name, c.SetStrings(name, "5")
			} else {
				err = c.Set(name, Int(7))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := c.namedBy(placeUser); got != want {
			t.Errorf("%v: the user is in %s", names, got)
		}
	}

	// A write for a user whom no token names must not pass in silence.
	for claims, want := range map[string]bool{
		`"account":"bob","identity":"admin"`: true, `"identity":"bob","orig_iat":1`: false,
	} {
		table, seen := newTable(t, oneFlag), NewSeen()
		seen.Add(table.Policy(), datedClaims(t, claims), t0)
		if role, _ := seen.lacking(table.Policy(), match(t, "sub=bob")); (role >= 0) != want {
			t.Errorf("%s: lacks a user: %v, want %v", claims, !want, want)
		}
	}
}
