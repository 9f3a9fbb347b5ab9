package rpc_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	formerSecret = "a former secret of at least 32 bytes"
	otherIssuer  = "https://other.example"
)

// withSecret configures a node as --jwt-secret-file does, or as --no-issuer if secret is empty.
func withSecret(secret string) func(*apitest.Setup) {
	return func(c *apitest.Setup) {
		apitest.SingleKey(c)
		c.Tokens.Remember = 1 << 20
		c.Issuer = func(i *token.Issuer) {
			*i = token.Issuer{NoKeys: secret == "", MaxTokenLifetime: 24 * time.Hour, LifetimeWithoutIAT: time.Hour}
			if secret != "" {
				i.Secret = []byte(secret)
			}
		}
	}
}

// withTwoIssuers configures a node as --issuers does. The second issuer has an audience.
func withTwoIssuers(secret string) func(*apitest.Setup) {
	return func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{
			{Name: apitest.AppIssuer, Secret: []byte(secret)},
			{Name: otherIssuer, Secret: []byte(secret), Audiences: []string{"shop"}},
		}
	}
}

// withGrant gives a node the one credential apitest.TokenOf("writer"), which may only log out within grant.
func withGrant(t *testing.T, grant string) func(*apitest.Setup) {
	return func(c *apitest.Setup) {
		c.API.Dev = nil
		c.API.Now = func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t, "tokens: [{name: app, sha256: $WRITER, role: writer, "+
			"expires: 2026-12-01T00:00:00Z, actions: [logout], grants: [{"+grant+"}]}]")
	}
}

// unusualTokens returns signed tokens whose claims are each usual, missing or shared with other tokens.
// sharedJTI is the JSON of the jti that several of them have.
func unusualTokens(t *testing.T, r *rand.Rand, sharedJTI string) (tokens []string) {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	for n := range 12 {
		iat := apitest.Noon.Unix() - int64(r.IntN(3))
		claims := []string{
			pick(`"sub":"ann"`, `"sub":"ann"`, `"sub":"bob"`, `"user_id":7`, `"role":"machine"`),
			`"sid":` + pick("null", "null", `"1"`, `"ann"`, fmt.Sprintf(`"3f2a9c41d7e8b605-%d"`, n/2)),
			`"jti":` + pick("null", sharedJTI, fmt.Sprintf(`"7c9e6679742540de-%d"`, n)),
			`"iat":` + pick("null", fmt.Sprint(iat), fmt.Sprint(iat), fmt.Sprint(iat)),
			fmt.Sprintf(`"exp":%d,"device":%d`, iat+3600, n),
			pick(`"typ":"refresh"`, `"typ":null`, `"typ":null`),
			pick(`"tenant_id":"t1"`, `"tenant_id":"t1"`, `"tenant_id":"t2"`),
			pick(`"header":{}`, `"header":{"kid":"k1"}`),
			pick(`"x":0`, `"x":0`, `"x":0`, `"x":0`, `"x":0`, `"iss":"`+otherIssuer+`"`, `"iss":"`+otherIssuer+`"`,
				`"iss":"`+otherIssuer+`","aud":"admin"`, `"iss":"https://unknown.example"`,
				fmt.Sprint(`"exp":`, iat-60), fmt.Sprint(`"nbf":`, iat+3000)),
		}
		tokens = append(tokens, apitest.Sign(t, "{"+strings.Join(claims, ",")+"}"))
	}
	return tokens
}

// tokenCalls has the calls that take a statement. A and B stand for tokens.
var tokenCalls = []string{
	`Logout {"token":A}`,
	`Logout {"token":A,"refreshToken":B}`,
	`Logout {"token":A,"scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
	`Logout {"token":A,"refreshToken":B,"scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
	`Logout {"token":A,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`,
	`Logout {"token":A,"refreshToken":B,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`,
	`Logout {"who":{"user":"ann"},"refreshToken":B,"scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
	`Revoke {"token":A}`,
	`Revoke {"token":A,"scope":"SCOPE_SESSION"}`,
	`Revoke {"who":{"user":"ann"},"keeps":[{"token":A}]}`,
	`Check {"token":A,"freshness":"FRESHNESS_NOW"}`,
	`Rotate {"token":A}`,
}

// post makes one of tokenCalls with the tokens a and b, and states that they are verified if stated is set.
func post(f *apitest.Fixture, call, a, b string, stated bool) apitest.Reply {
	a, b = `"`+a+`"`, `"`+b+`"`
	if stated {
		a, b = a+`,"verified":true`, b+`,"refreshTokenVerified":true`
	}
	method, body, _ := strings.Cut(call, " ")
	return f.Post(method, strings.NewReplacer(":A", ":"+a, ":B", ":"+b).Replace(body))
}

// gist returns a reply without its receipt, whose positions differ between nodes.
func gist(r apitest.Reply) string {
	text := []string{r.Code, r.Detail.GetKind(), r.Detail.GetField()}
	for _, field := range []string{"outcome", "verdict", "rule", "usableAfter", "next", "notes"} {
		text = append(text, r.Field(field))
	}
	return strings.Join(text, " ")
}

var verdictPattern = regexp.MustCompile(`"verdict":"\w+"`)

// verdictsOf returns what a library would be told about each token, and what a check of its payload gives.
func verdictsOf(f *apitest.Fixture, tokens []string) []string {
	_, body := f.Send("POST", "/v1/sync", "application/json", `{"position":0`+apitest.SyncTokens(tokens...)+`}`)
	verdicts := verdictPattern.FindAllString(body, -1)
	if len(verdicts) != len(tokens) {
		f.Fatalf("/v1/sync = %s, want %d verdicts", body, len(tokens))
	}
	for _, raw := range tokens {
		verdicts = append(verdicts, f.Post("Check", `{"payload":"`+strings.Split(raw, ".")[1]+`"}`).Field("verdict"))
	}
	return verdicts
}

// A node that cannot verify the tokens, and is told that they are verified, answers and revokes exactly as a node that
// verifies them.
func TestStatementRevokesWhatTheSignedCallWould(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		signed, stated func(*apitest.Setup)
		grant          string
	}{
		"no key":      {withSecret(apitest.AppSecret), withSecret(""), ""},
		"former key":  {withSecret(apitest.AppSecret), withSecret(formerSecret), ""},
		"two issuers": {withTwoIssuers(apitest.AppSecret), withTwoIssuers(formerSecret), ""},
		"one tenant": {
			withTwoIssuers(apitest.AppSecret), withTwoIssuers(formerSecret),
			"iss: '" + apitest.AppIssuer + "', tenant_id: t1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			calls, sharedJTI := tokenCalls, `"1"`
			start := func(t *testing.T, keys func(*apitest.Setup)) *apitest.Fixture { return apitest.Start(t, keys) }
			if c.grant != "" {
				// Leave out what such a caller may not state: see TestStatementNeedsTheRightToNameClaims.
				calls, sharedJTI = calls[:len(calls)-1], "null"
				start = func(t *testing.T, keys func(*apitest.Setup)) *apitest.Fixture {
					f := apitest.Start(t, keys, withGrant(t, c.grant))
					f.UseToken(apitest.TokenOf("writer"))
					return f
				}
			}

			stored := 0
			for seed := range sweep.Size[uint64](t, 10, 200) {
				r := rand.New(rand.NewPCG(seed, 0))
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
					tokens := unusualTokens(t, r, sharedJTI)
					stored += compareCalls(t, r, calls, tokens, start(t, c.signed), start(t, c.stated))
				})
			}
			if stored < 20 {
				t.Errorf("the calls have stored %d records, want at least 20 for a useful comparison", stored)
			}
		})
	}
}

// compareCalls makes the same random calls at both nodes, and returns how many records each has stored.
func compareCalls(t *testing.T, r *rand.Rand, calls, tokens []string, signed, stated *apitest.Fixture) (records int) {
	advanceToEndOfSecond(signed)
	advanceToEndOfSecond(stated)

	for step := range 10 {
		call, a, b := calls[r.IntN(len(calls))], tokens[r.IntN(len(tokens))], tokens[r.IntN(len(tokens))]
		want, got := gist(post(signed, call, a, b, false)), gist(post(stated, call, a, b, true))
		if got != want {
			t.Fatalf("step %d: %s with the statement = %s, want %s", step, call, got, want)
		}
		if got, want := verdictsOf(stated, tokens), verdictsOf(signed, tokens); !slices.Equal(got, want) {
			t.Fatalf("step %d: after %s the verdicts are %v, want %v", step, call, got, want)
		}

		records = signed.Node.Status().Table.Items
		if got := stated.Node.Status().Table.Items; got != records {
			t.Fatalf("step %d: after %s there are %d records, want %d", step, call, got, records)
		}
		signed.Advance(20 * time.Second)
		stated.Advance(20 * time.Second)
	}
	return records
}

// A statement is for one token in one call. The node does not remember it, and verifies the call's other token.
func TestStatementCoversNothingElse(t *testing.T) {
	t.Parallel()
	for _, secret := range []string{"", formerSecret} {
		f := apitest.Start(t, withSecret(secret))
		advanceToEndOfSecond(f)
		ann := apitest.Sign(t, `{"sub":"ann","sid":"3f2a9c41d7e8b605"}`)
		other := apitest.Sign(t, `{"sub":"ann","sid":"944be07fc1f90ae7"}`)

		for range 2 {
			if r := f.Post("Check", `{"token":"`+ann+`","verified":true}`); r.Field("verdict") != "VERDICT_ACTIVE" {
				t.Errorf("secret %q: Check with the statement = %+v, want VERDICT_ACTIVE", secret, r)
			}
		}
		for _, call := range tokenCalls {
			if r := post(f, call, ann, ann, false); !strings.Contains(call, "who") && r.Code != "invalid_argument" {
				t.Errorf("secret %q: %s without the statement = %+v, want invalid_argument", secret, call, r)
			}
		}

		// The calls by id have logged ann out, so begin again.
		f = apitest.Start(t, withSecret(secret))
		advanceToEndOfSecond(f)
		r := f.Post("Logout", `{"token":"`+ann+`","verified":true,"refreshToken":"`+other+
			`","scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`)
		got := verdictsOf(f, []string{ann, other})[2:]
		if r.Detail.GetField() != "refresh_token" || !slices.Equal(got, []string{"VERDICT_ACTIVE", "VERDICT_REVOKED"}) {
			t.Errorf("secret %q: Logout with an unverified refresh token = %+v and %v, want it refused and not exempt",
				secret, r, got)
		}
	}
}

// A caller with a grant for a part of an issuer may not make up the claims where they would reach beyond that part. The
// node then answers as without the statement.
func TestStatementNeedsTheRightToNameClaims(t *testing.T) {
	t.Parallel()
	const issuer = "iss: '" + apitest.AppIssuer + "'"
	raw := apitest.Sign(t, `{"sub":"ann","jti":null,"tenant_id":"t1","azp":"shop"}`)
	anonymous := apitest.Sign(t, `{"jti":"1","tenant_id":"t1"}`)
	for _, c := range []struct{ call, grant, secret, want string }{
		{`Rotate {"token":A}`, issuer, formerSecret, ""},
		{`Rotate {"token":A}`, issuer + ", tenant_id: t1", apitest.AppSecret, ""},
		{`Rotate {"token":A}`, issuer + ", tenant_id: t1", formerSecret, "signature"},
		{`Rotate {"token":A}`, issuer + ", tenant_id: t2", formerSecret, "grant"},
		{`Logout {"token":A}`, issuer + ", tenant_id: t1", formerSecret, ""},
		{`Logout {"token":A}`, issuer + ", tenant_id: t2", formerSecret, "grant"},
		// The revocation by the token's user and times has no room for the claims of this grant.
		{`Logout {"token":A}`, issuer + ", tenant_id: t1, azp: shop", apitest.AppSecret, ""},
		{`Logout {"token":A}`, issuer + ", tenant_id: t1, azp: shop", formerSecret, "signature"},
		{`Revoke {"token":A}`, issuer + ", tenant_id: t1, azp: shop", formerSecret, "signature"},
		// Neither has that of a token with a short jti and no user.
		{`Logout {"token":A,"refreshToken":B}`, issuer + ", tenant_id: t1", formerSecret, "signature"},
	} {
		f := apitest.Start(t, withTwoIssuers(c.secret), withGrant(t, c.grant))
		f.UseToken(apitest.TokenOf("writer"))
		if r := post(f, c.call, raw, anonymous, true); r.Detail.GetKind() != c.want {
			t.Errorf("%s with the grant %s and the secret %q = %+v, want %q", c.call, c.grant, c.secret, r, c.want)
		}
	}
}

// A statement is about a user's token. A provider's message needs its signature verified all the same.
func TestStatementCoversNoLogoutToken(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withTwoIssuers(formerSecret))
	raw := apitest.Sign(t, `{"sub":"ann","events":{"http://schemas.openid.net/event/backchannel-logout":{}}}`)
	for _, call := range []string{`Revoke {"token":A}`, `Logout {"token":A}`, `Check {"token":A}`} {
		if r := post(f, call, raw, "", true); r.Code != "invalid_argument" {
			t.Errorf("%s with a logout token = %+v, want invalid_argument", call, r)
		}
	}
}

// If a key of the node fits, a token without a kid still gets that key's id.
func TestStatementKeepsTheKeyID(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, Secret: []byte(apitest.AppSecret), KeyID: "k2"}}
	})
	for _, c := range [][2]string{{"k1", "VERDICT_ACTIVE"}, {"k2", "VERDICT_REVOKED"}} {
		match := fmt.Sprintf(`{"match":{"claims":{"iss":%q,"header.kid":%q}}}`, apitest.AppIssuer, c[0])
		if r := f.Post("Revoke", match); r.Code != "ok" {
			t.Fatalf("Revoke(%s) = %+v, want ok", match, r)
		}
		if r := post(f, `Check {"token":A}`, apitest.Sign(t, `{"sub":"ann"}`), "", true); r.Field("verdict") != c[1] {
			t.Errorf("Check after the revocation of %s = %+v, want %s", c[0], r, c[1])
		}
	}
}

// Logouts that rest on a statement do not hide that a former key fails other callers. On a node without a key they show
// that the set-up works, so that forged tokens page nobody.
func TestStatementsAndConditions(t *testing.T) {
	t.Parallel()
	for secret, want := range map[string]string{formerSecret: "logouts_refused", "": "foreign_tokens"} {
		f := apitest.Start(t, withSecret(secret))
		for n := range 6 {
			raw := apitest.Sign(t, fmt.Sprintf(`{"sub":"ann","sid":"3f2a9c41d7e8b605-%d"}`, n))
			post(f, `Logout {"token":A}`, raw, "", false)
			if n == 0 || secret != "" {
				post(f, `Logout {"token":A}`, raw, "", true)
			}
		}

		var got []string
		for _, c := range f.Server.Health.List() {
			got = append(got, c.Kind.Name)
		}
		if !slices.Equal(got, []string{want}) {
			t.Errorf("secret %q: the conditions are %v, want only %s", secret, got, want)
		}
	}
}

// If a statement does not suffice, a token of a key that the node has yet to fetch still gets a temporary refusal.
func TestInsufficientStatementKeepsTheRetry(t *testing.T) {
	t.Parallel()
	f := startWithOutdatedKey(t, withGrant(t, "iss: '"+apitest.AppIssuer+"', sub: ann"))
	f.UseToken(apitest.TokenOf("writer"))
	item := `{"token":"` + signWith(t, newKey, 0) + `","verified":true}`
	r := f.Post("RotateBatch", `{"items":[`+item+`,`+item+`]}`)
	first := r.Message.(*revokdv1.RotateBatchResponse).GetResults()[0]
	if first.GetError().GetCode() == "invalid_argument" {
		t.Errorf("RotateBatch = %v, want a rotation or a refusal that the caller retries", first)
	}
}

// After a restart, a refresh token of a former secret beside a stated access token pages nobody.
func TestUnverifiedRefreshTokensPageNobody(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withSecret(""))
	raw := apitest.Sign(t, `{"sub":"ann","sid":"3f2a9c41d7e8b605"}`)
	for range 5 {
		postAsAdapter(f, `Logout {"token":A,"refreshToken":B}`, raw, "token")
	}
	if got := f.Server.Health.List(); len(got) != 1 || got[0].Kind.Name != "foreign_tokens" {
		t.Errorf("the conditions are %v, want only foreign_tokens", got)
	}
}

// postAsAdapter makes a call like those of tokenCalls with the token raw, and lists fields in the adapters' header.
func postAsAdapter(f *apitest.Fixture, call, raw, fields string) apitest.Reply {
	method, body, _ := strings.Cut(call, " ")
	body = strings.NewReplacer(":A", `:"`+raw+`"`, ":B", `:"`+raw+`"`).Replace(body)
	res, text := f.Send("POST", "/revokd.v1.RevocationService/"+method, "application/json", body,
		"Revokd-Verified-If-Keyless", fields)
	return f.ReadJSON(method, res, []byte(text))
}

// In each call, only a node without a key relies on the adapters' header.
func TestStatementIfKeyless(t *testing.T) {
	t.Parallel()
	raw := apitest.Sign(t, `{"sub":"ann","sid":"3f2a9c41d7e8b605"}`)
	for _, secret := range []string{"", formerSecret} {
		for _, call := range tokenCalls {
			f, plain := apitest.Start(t, withSecret(secret)), apitest.Start(t, withSecret(secret))
			advanceToEndOfSecond(f)
			advanceToEndOfSecond(plain)

			got := gist(postAsAdapter(f, call, raw, "token, refreshToken,keeps.0"))
			if want := gist(post(plain, call, raw, raw, secret == "")); got != want {
				t.Errorf("secret %q: %s with the header = %s, want %s", secret, call, got, want)
			}
		}
	}
}

// The header covers only the tokens that it lists, and no later request on its connection.
func TestStatementIfKeylessCoversNoOtherToken(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, withSecret(""))
	raw := apitest.Sign(t, `{"sub":"ann","sid":"3f2a9c41d7e8b605"}`)
	for call, fields := range map[string]string{
		`Check {"token":A}`:                   "",
		`Rotate {"token":A}`:                  "tokens",
		`Logout {"token":A}`:                  "refreshToken",
		`Logout {"token":A,"refreshToken":B}`: "token",
		`CheckBatch {"items":[{"token":A}]}`:  "token",

		`Revoke {"who":{"user":"ann"},"keeps":[{"token":A},{"token":B}]}`: "token,keeps.0",
	} {
		postAsAdapter(f, `Check {"token":A}`, raw, "token")
		if r := postAsAdapter(f, call, raw, fields); !strings.Contains(fmt.Sprint(r.Text, r.Message), "--no-issuer") {
			t.Errorf("%s with the header %q = %s, want a refusal for lack of a key", call, fields, gist(r))
		}
	}
}
