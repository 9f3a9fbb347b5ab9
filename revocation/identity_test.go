package revocation

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// carryOut writes all that a request means, as a node does.
func carryOut(t testing.TB, table *Table, r Request, now int64) Plan {
	t.Helper()
	plan, err := table.Spell(r, now, now)
	if err != nil {
		t.Fatalf("Spell: %v", err)
	}
	for _, rev := range plan.Revocations {
		put(t, table, rev, now)
	}
	return plan
}

var (
	oneFlag = Policy{Together: true, Default: Settings{MaxTokenLifetime: 90 * 24 * time.Hour, AgesOut: true}}
	// The issuers A, B, N and M of a file.
	listed = Policy{Issuers: map[string]Settings{
		"https://id.example": {OneDate: true}, "https://shop.example": {OneDate: true}, "": {OneDate: true}, "https://login.example/*/v2.0": {OneDate: true},
	}}
	entra = Policy{Together: true, Default: Settings{MaxTokenLifetime: 24 * time.Hour, AgesOut: true, UserClaim: "oid", Backdated: 5 * time.Minute}}
)

// In these tests tokens are asked about in three ways: with the token, with its payload, and with its claims, as far as they differ here.
func askedBy(t testing.TB, how byte, payload string) *Claims {
	c := claims(t, payload)
	if how == 'T' {
		c.SetHeaderKID("")
		c.SetSigningInput(sha256.Sum256([]byte(payload)))
	}
	return c
}

const issued, ends = t0/1000 - 60, t0/1000 + 3600

func payloadOf(text string) string {
	for _, more := range []string{fmt.Sprintf(`"iat":%d`, issued), fmt.Sprintf(`"exp":%d`, ends)} {
		if !strings.Contains(text, more[:6]) {
			text += "," + more
		}
	}
	text = strings.NewReplacer(`none`, `null`).Replace(text)
	return "{" + text + "}"
}

func text(s string) Value {
	if s == "" {
		return Value{}
	}
	return String(s)
}

// Whatever claim a framework puts somebody in, a revocation by role finds the tokens, and no others.
func TestRoles(t *testing.T) {
	a, none := String("https://id.example"), String("")
	for _, c := range []struct {
		policy Policy
		who    Who
		tokens map[string]Status
	}{
		{oneFlag, Who{User: text("1")}, map[string]Status{
			`"sub":"1"`: Revoked, `"sub":1`: Revoked, `"iss":"https://any.example","sub":"1"`: Revoked, `"user_id":1`: Revoked, `"userId":1`: Revoked, `"id":"1"`: Revoked,
			`"iss":null,"uid":1`: Revoked, `"user":{"id":1}`: Revoked, `"user":{"_id":"1"}`: Revoked, `"nameid":"1"`: Revoked, `"username":"1"`: Revoked, `"email":"1"`: Revoked,
			`"http://schemas.xmlsoap.org/ws/2005/05/identity/claims/nameidentifier":"1"`: Revoked, `"sub":"","id":1`: Revoked, `"id":1,"sub":""`: Revoked,
			`"sub":"ann","id":1`: Active, `"id":1,"sub":"ann"`: Active, `"user_id":2,"id":1`: Active,
			`"id":1,"user_id":2`: Active, `"sub":"01"`: Active, `"sub":true`: Active, `"sub":1.0`: Revoked,
		}},
		{oneFlag, Who{User: text("0042")}, map[string]Status{`"sub":42`: Active, `"sub":"0042"`: Revoked}},
		{oneFlag, Who{User: text("true")}, map[string]Status{`"sub":true`: Active}},
		{oneFlag, Who{User: text("9007199254740993")}, map[string]Status{`"sub":9007199254740993`: Revoked, `"sub":9007199254740992`: Active}},
		{oneFlag, Who{User: text("a3bb189e-8bf9-3888-9912-ace4e6543002")}, map[string]Status{`"sub":"A3BB189E-8BF9-3888-9912-ACE4E6543002"`: Revoked}},
		{oneFlag, Who{User: text("Zoe\u0308")}, map[string]Status{`"sub":"Zo\u00eb"`: Revoked, `"sub":"Zoe\u0308"`: Revoked, `"sub":"Zoe"`: Active}},
		{oneFlag, Who{User: text("zo\u00eb")}, map[string]Status{`"sub":"zo\u00eb"`: Revoked, `"username":"zoe\u0308"`: Revoked}},
		{oneFlag, Who{User: text("ann@x.example")}, map[string]Status{`"sub":"Ann@x.example"`: Active, `"email":"ann@x.example"`: Revoked}},
		{oneFlag, Who{Client: text("shop")}, map[string]Status{`"azp":"shop"`: Revoked, `"azp":"shop","client_id":"web"`: Active, `"appid":"shop"`: Revoked}},
		{oneFlag, Who{Tenant: text("t1")}, map[string]Status{`"org_id":"t1"`: Revoked, `"tid":"t1"`: Revoked, `"o":{"id":"t1"}`: Revoked, `"tid":"t2","org_id":"t1"`: Active}},
		{oneFlag, Who{Session: text("s1")}, map[string]Status{fmt.Sprintf(`"session_id":"s1","iat":%d`, ends-10): Revoked, `"session_id":"s2"`: Active}},
		{oneFlag, Who{User: text("1"), Tenant: text("t1")}, map[string]Status{`"id":1,"tid":"t1"`: Revoked, `"id":1`: Active, `"id":1,"tid":"t2"`: Active}},
		{entra, Who{User: text("u")}, map[string]Status{fmt.Sprintf(`"oid":"u","sub":"p","iat":%d`, issued-300): Revoked, `"sub":"u"`: Active}},
		{listed, Who{Issuer: none, User: text("1")}, map[string]Status{
			`"user_id":1`: Revoked, `"iss":null,"user_id":1`: Revoked, `"iss":"","user_id":1`: Revoked, `"iss":"https://id.example","sub":1`: Active,
		}},
		{listed, Who{Issuer: a, User: text("1")}, map[string]Status{`"iss":"https://id.example","sub":1`: Revoked, `"sub":1`: Active, `"iss":"https://id.example/","sub":1`: Active}},
		{listed, Who{User: text("1")}, map[string]Status{`"iss":"https://id.example","sub":1`: Revoked, `"user_id":1`: Revoked}},
		{listed, Who{Issuer: String("https://id.example/"), User: text("1")}, map[string]Status{`"iss":"https://id.example","sub":1`: Revoked}},
		{listed, Who{Issuer: String("https://login.example/a/v2.0"), User: text("1")}, map[string]Status{
			`"iss":"https://login.example/a/v2.0","sub":1`: Revoked, `"iss":"https://login.example/b/v2.0","sub":1`: Active,
		}},
	} {
		table := newTable(t, c.policy)
		place, err := table.Policy().Find(c.who)
		if err != nil {
			t.Fatalf("Find: %v", err)
		}
		carryOut(t, table, Request{Match: place.Match, Also: place.Also}, t0)
		for payload, want := range c.tokens {
			for _, how := range []byte("TP") {
				if v := ask(t, table, askedBy(t, how, payloadOf(payload)), t0); v.Status != want {
					t.Errorf("%+v: %s, asked by %c: %s (%s), want %s", c.who, payload, how, v.Status, v.Cause, want)
				}
			}
		}
	}
}

// A match that names a claim means that claim; numbers and text are one there too.
func TestNamedClaims(t *testing.T) {
	for text, tokens := range map[string]map[string]Status{
		"id:=1":        {`"sub":"ann","id":1`: Revoked, `"sub":"ann","id":"1"`: Revoked},
		"sub:=1":       {`"sub":"1"`: Revoked},
		"sub=u":        {`"oid":"u","sub":"p"`: Active},
		"department=x": {`"sub":"ann"`: Active, `"department":{"name":"x"}`: Unknown},
	} {
		table := newTable(t, oneFlag)
		carryOut(t, table, Request{Match: match(t, text)}, t0)
		for payload, want := range tokens {
			wantStatus(t, text+" "+payload, ask(t, table, claims(t, payloadOf(payload)), t0), want)
		}
	}
}

// A token that was revoked is found however it is asked about, with jti or without.
func TestTokensWithoutID(t *testing.T) {
	at := fmt.Sprintf(`"iat":%d,"exp":%d`, issued, ends)
	for _, c := range []struct {
		token string
		other string
		want  map[byte]Status
	}{
		{`"jti":"a"`, `"jti":"b"`, map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,` + at, `"sub":1,` + at, map[byte]Status{'T': Revoked, 'P': Revoked}},
		{`"sub":1,` + at, `"sub":2,` + at, map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,` + at, fmt.Sprintf(`"sub":1,"iat":%d,"exp":%d`, issued+1, ends), map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,` + at, fmt.Sprintf(`"sub":1,"iat":%d,"exp":%d`, issued, ends+1), map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,` + at, `"sub":1,"aud":"b",` + at, map[byte]Status{'T': Active, 'P': Revoked}},
		{`"aud":"a",` + at, `"aud":"b",` + at, map[byte]Status{'T': Active, 'P': Unknown}},
		{`"aud":"a",` + at, `"sub":"b",` + at, map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,"iat":none`, `"sub":1,"iat":none`, map[byte]Status{'T': Revoked, 'P': Revoked}},
		{`"sub":1,"exp":none`, `"sub":1,"exp":none`, map[byte]Status{'T': Revoked, 'P': Revoked}},
		{fmt.Sprintf(`"sub":1,"iat":%d.5`, issued), fmt.Sprintf(`"sub":2,"iat":%d.5`, issued), map[byte]Status{'T': Active, 'P': Active}},
		{`"sub":1,"jti":"",` + at, `"sub":1,"jti":"",` + at, map[byte]Status{'T': Revoked, 'P': Revoked}},
	} {
		for name, p := range map[string]Policy{"one flag": oneFlag, "listed": listed} {
			table := newTable(t, p)
			place, err := table.Policy().Token(askedBy(t, 'T', payloadOf(c.token)))
			if err != nil {
				t.Fatalf("Token: %v", err)
			}
			carryOut(t, table, Request{Match: place.Match, Also: place.Also, ExpiresAt: ends * 1000}, t0)
			wantStatus(t, name+": the token "+c.token, ask(t, table, askedBy(t, 'T', payloadOf(c.token)), t0), Revoked)
			for how, want := range c.want {
				if v := ask(t, table, askedBy(t, how, payloadOf(c.other)), t0); v.Status != want {
					t.Errorf("%s: %s revoked, %s asked by %c: %s, want %s", name, c.token, c.other, how, v.Status, want)
				}
			}
		}
	}
	_, err := newTable(t, oneFlag).Policy().Token(askedBy(t, 'T', `{"sub":1}`))
	wantField(t, err, "token", "not_allowed")
}

// "Log out everywhere else" keeps the tokens that it names, and only those.
func TestKeepTokens(t *testing.T) {
	for _, kept := range []string{`"sub":"1"`, `"sub":1`, `"user_id":1`, `"id":1,"jti":"a"`, `"sub":"1","session_id":"s"`, `"sub":"1","sid":7`} {
		for name, p := range map[string]Policy{"one flag": oneFlag, "listed": listed} {
			table := newTable(t, p)
			policy := table.Policy()
			keep, err := policy.Keep(askedBy(t, 'T', payloadOf(kept)))
			if err != nil {
				t.Fatalf("Keep: %v", err)
			}
			who := Who{User: String("1")}
			if !policy.Together {
				who.Issuer = String("")
			}
			place, _ := policy.Find(who)
			carryOut(t, table, Request{Match: place.Match, Also: place.Also, Keep: keep}, t0)
			for _, how := range []byte("TP") {
				wantStatus(t, name+": kept "+kept, ask(t, table, askedBy(t, how, payloadOf(kept)), t0), Active)
				for _, other := range []string{fmt.Sprintf(`"sub":1,"iat":%d`, issued-1), `"sub":"1","jti":"b"`, fmt.Sprintf(`"user_id":1,"sid":"other","exp":%d`, ends+1)} {
					wantStatus(t, name+": kept "+kept+", not "+other, ask(t, table, askedBy(t, how, payloadOf(other)), t0), Revoked)
				}
			}
		}
	}
}

// After a key was revoked, a check that does not say which key it was cannot call older tokens active.
func TestChecksWithoutKeyID(t *testing.T) {
	check := func(table *Table, payload, kid string) Status {
		c := claims(t, payloadOf(payload))
		if kid != "-" {
			c.SetHeaderKID(kid)
		}
		return ask(t, table, c, t0+minute).Status
	}
	later := fmt.Sprintf(`,"iat":%d`, t0/1000+30)
	table := newTable(t, listed)
	carryOut(t, table, Request{Match: match(t, "iss=https://id.example,header.kid=k1")}, t0)
	const a = `"iss":"https://id.example","sub":"x"`
	for _, c := range []struct {
		payload, kid string
		want         Status
	}{
		{a, "k1", Revoked},
		{a, "k2", Active},
		{a, "", Active},
		{a, "-", Unknown},
		{a + later, "-", Active},
		{a + later, "k1", Revoked},
		{`"iss":"https://shop.example","sub":"x"`, "-", Active},
		{`"sub":"x"`, "-", Active},
	} {
		if got := check(table, c.payload, c.kid); got != c.want {
			t.Errorf("%s with key id %q: %s, want %s", c.payload, c.kid, got, c.want)
		}
	}
	// An earlier release wrote one record, and so does an admin who means all issuers.
	table = newTable(t, listed)
	carryOut(t, table, Request{Match: match(t, "header.kid=k1")}, t0)
	if got := check(table, a, "-"); got != Active {
		t.Errorf("a key of any issuer: %s", got)
	}
}

// The note of a key's revocation says what checks without a key id answer afterwards.
func TestNoteOfRevokedKey(t *testing.T) {
	for key, want := range map[string]string{
		"iss=https://id.example,header.kid=k1": "older tokens of all keys are unknown",
		"header.kid=k1":                        "all tokens of this key are accepted",
	} {
		plan, err := newTable(t, listed).Spell(Request{Match: match(t, key)}, t0, t0)
		says := func(n Note) bool { return n.Kind == NoteKeyIDNeeded && strings.Contains(n.Message, want) }
		if err != nil || !slices.ContainsFunc(plan.Notes, says) {
			t.Errorf("%s: %v, %v, want a note with %q", key, plan.Notes, err, want)
		}
	}
}

func TestLifetimes(t *testing.T) {
	days := func(n int64) int64 { return n * 24 * 3600 }
	now := t0 / 1000
	week := Policy{Default: Settings{MaxTokenLifetime: 7 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true}, Together: true}
	short := Policy{Default: Settings{MaxTokenLifetime: 30 * time.Minute, LifetimeWithoutIAT: 30 * time.Minute, AgesOut: true}, Together: true}
	year := Policy{Default: Settings{MaxTokenLifetime: 365 * 24 * time.Hour, AgesOut: true}, Together: true}
	for _, c := range []struct {
		name    string
		policy  Policy
		payload string
		want    Status
		cause   Cause
	}{
		{"30 days", oneFlag, fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(30)), Active, 0},
		{"a year", oneFlag, fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(365)), Active, 0},
		{"ten years", oneFlag, fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(3650)), Active, 0},
		{"a year, of which 91 days are over", oneFlag, fmt.Sprintf(`"iat":%d,"exp":%d`, now-days(91), now+days(274)), Unknown, CauseExpired},
		{"7 days in an issuers file", listed, fmt.Sprintf(`"iss":"https://id.example","iat":%d,"exp":%d`, now-60, now+days(7)), Unknown, CauseLifetime},
		{"no exp, 89 days old", oneFlag, fmt.Sprintf(`"iat":%d,"exp":none`, now-days(89)), Active, 0},
		{"no exp, 91 days old", oneFlag, fmt.Sprintf(`"iat":%d,"exp":none`, now-days(91)), Unknown, CauseExpired},
		{"no exp in an issuers file", listed, fmt.Sprintf(`"iat":%d,"exp":none`, now-60), Active, 0},
		{"ten years in an issuers file, a day old", listed, fmt.Sprintf(`"iat":%d,"exp":%d`, now-days(1)-1, now+days(3650)), Unknown, CauseExpired},
		{"neither", oneFlag, `"iat":none,"exp":none`, Unknown, CauseLifetime},
		{"only exp, nothing stated", oneFlag, `"iat":none`, Active, 0},
		{"only exp, further away than any lifetime", short, fmt.Sprintf(`"iat":none,"exp":%d`, now+1900), Unknown, CauseLifetime},
		{"only exp, stated", short, fmt.Sprintf(`"iat":none,"exp":%d`, now+1800), Active, 0},
		{"8 days with a session of 7", week, fmt.Sprintf(`"sid":"s","iat":%d,"exp":%d`, now-days(6), now+days(1)), Active, 0},
		{"a session of a year, as stated", year, fmt.Sprintf(`"sid":"s","iat":%d,"exp":%d`, now-days(31), now+days(300)), Active, 0},
	} {
		v := newTable(t, c.policy).Check(claims(t, payloadOf(c.payload)), t0)
		if v.Status != c.want || v.Cause != c.cause {
			t.Errorf("%s: %s (%s), want %s (%s)", c.name, v.Status, v.Cause, c.want, c.cause)
		}
	}
	// A session is forgotten after its lifetime, so an older token of one cannot be judged.
	session := Policy{Default: Settings{MaxTokenLifetime: 90 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true}, Together: true}
	for payload, want := range map[string]Status{`"sid":"s"`: Unknown, `"session_id":"s"`: Unknown, `"sub":"x"`: Active} {
		old := claims(t, payloadOf(payload+fmt.Sprintf(`,"iat":%d`, now-days(8))))
		wantStatus(t, "day 8, "+payload, newTable(t, session).Check(old, t0), want)
	}
}

// Cutoffs go by when a token was issued, which is not always its iat.
func TestIssuedAt(t *testing.T) {
	short := Policy{Default: Settings{MaxTokenLifetime: 30 * time.Minute, LifetimeWithoutIAT: 30 * time.Minute, AgesOut: true}, Together: true}
	for _, c := range []struct {
		name   string
		policy Policy
		who    Who
		date   func(login int64) string
	}{
		{"Entra dates its tokens back", entra, Who{User: text("u")}, func(login int64) string { return fmt.Sprintf(`"oid":"u","iat":%d`, login-300) }},
		{"only exp", short, Who{User: text("u")}, func(login int64) string { return fmt.Sprintf(`"sub":"u","iat":none,"exp":%d`, login+1800) }},
	} {
		table := newTable(t, c.policy)
		place, err := table.Policy().Find(c.who)
		if err != nil {
			t.Fatalf("Find: %v", err)
		}
		carryOut(t, table, Request{Match: place.Match, Also: place.Also}, t0)
		wantStatus(t, c.name+": login before", ask(t, table, claims(t, payloadOf(c.date(t0/1000-10))), t0+minute), Revoked)
		wantStatus(t, c.name+": login after", ask(t, table, claims(t, payloadOf(c.date(t0/1000+10))), t0+minute), Active)
	}
}

// Settings travel to clients as JSON, to those of earlier releases too.
func TestPolicyAsJSON(t *testing.T) {
	b, err := json.Marshal(policy(t, entra))
	if err != nil {
		t.Fatalf("json.Marshal: %v", err)
	}
	p, err := ParsePolicy(b)
	if err != nil || !p.Together || p.Settings("x").Backdated != 5*time.Minute || p.Settings("x").UserClaim != "oid" {
		t.Errorf("%+v, %v", p, err)
	}
}

// An exp that is there and is no time is named as such.
func TestHintNamesExp(t *testing.T) {
	for payload, want := range map[string]string{
		`{"sub":"1"}`:                         "neither iat nor exp",
		`{"sub":"1","exp":1800000000000}`:     "in milliseconds",
		`{"sub":"1","exp":"1800000000"}`:      "not a number",
		`{"sub":"1","exp":"2027-01-15"}`:      "not a number",
		`{"iat":1799999000,"exp":"tomorrow"}`: "not a number",
	} {
		c, err := ParseClaims([]byte(payload))
		if err != nil {
			t.Fatalf("ParseClaims: %v", err)
		}
		if got := oneFlag.Hint(c, CauseLifetime); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", payload, got, want)
		}
	}
}
