package rpc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// The field who of a revocation names a user, client or session without naming a claim. It matches that id in each of
// the claims that frameworks commonly use, such as sub, user_id and id.
func TestWhoFindsIDsInUsualClaims(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.SingleKey)
	login := func(claims map[string]any) string {
		t.Helper()
		return f.Mint(devissuer.Params{Sub: "x", Claims: claims})
	}

	type claims = map[string]any
	for _, c := range []struct {
		body            string
		revoked, active claims // of a token that the revocation matches, and of one that it does not
	}{
		{
			body: `{"who":{"user":"canary1"}}`, revoked: claims{"sub": nil, "user_id": "canary1"},
			active: claims{"sub": "canary2"},
		},
		{body: `{"who":{"user":"11"}}`, revoked: claims{"sub": 11}, active: claims{"sub": "011"}},
		{body: `{"who":{"user":12}}`, revoked: claims{"sub": nil, "id": 12}, active: claims{"sub": 13}},
		{
			body: `{"who":{"client":"canary-shop"}}`, revoked: claims{"azp": "canary-shop"},
			active: claims{"azp": "canary-web"},
		},
		{
			body: `{"who":{"session":"canary-s"}}`, revoked: claims{"session_id": "canary-s"},
			active: claims{"session_id": "canary-t"},
		},
		{
			body:    `{"who":{"user":"canary5","match":{"claims":{"device":"tv"}}}}`,
			revoked: claims{"sub": "canary5", "device": "tv"}, active: claims{"sub": "canary5"},
		},
	} {
		revoked, active := login(c.revoked), login(c.active)
		f.Clock.Advance(2 * time.Second)
		if r := f.Post("Revoke", c.body); r.Field("outcome") != "OUTCOME_REVOKED" {
			t.Errorf("Revoke(%s) = %+v, want OUTCOME_REVOKED", c.body, r)
		}

		for token, want := range map[string]string{revoked: "VERDICT_REVOKED", active: "VERDICT_ACTIVE"} {
			for _, ask := range []string{`{"token":"` + token + `"}`, `{"payload":"` + strings.Split(token, ".")[1] + `"}`} {
				if r := f.Post("Check", ask); r.Field("verdict") != want {
					t.Errorf("after Revoke(%s), Check(%.9s...) = %+v, want %s", c.body, ask, r, want)
				}
			}
		}
	}

	// A request is refused if who has no id, or if it also sets scope.
	for body, field := range map[string]string{
		`{"who":{}}`: "who", `{"who":{"match":{"claims":{"a":"b"}}}}`: "who",
		`{"who":{"user":"a"},"scope":"SCOPE_SESSION"}`: "scope",
	} {
		if r := f.Post("Revoke", body); r.Code != "invalid_argument" || r.Detail.GetField() != field {
			t.Errorf("Revoke(%s) = %+v, want a refusal of %s", body, r, field)
		}
	}
}

// A revocation by who matches each claim that the table in docs/api/who.md lists. TestEveryFallbackClaimFillsItsRole of
// package revocation shows that the table lacks none.
func TestWhoMatchesEveryDocumentedClaim(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../../docs/api/who.md")
	if err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, apitest.SingleKey)

	// Each row has a field of who, and its claims. Revoke by the field, and check a token with each claim.
	documented := 0
	for _, row := range regexp.MustCompile("(?m)^\\| `(user|session|client|tenant)` \\| (`.*`) \\|$").FindAllStringSubmatch(string(doc), -1) {
		field, claimList := row[1], row[2]
		if r := f.Post("Revoke", `{"who":{"`+field+`":"canary"}}`); r.Code != "ok" {
			t.Fatalf("Revoke(who.%s) = %+v, want ok", field, r)
		}
		for _, claim := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(claimList, -1) {
			documented++
			name := claim[1]
			value := `"canary"`
			if name == "identity" { // this claim names the user only in tokens that also have orig_iat
				value += fmt.Sprintf(`,"orig_iat":%d`, apitest.Noon.Add(-time.Minute).Unix())
			}
			// A name such as /user/id is a JSON pointer. Build the nested objects that it refers to.
			if path, nested := strings.CutPrefix(name, "/"); nested {
				names := strings.Split(path, "/")
				for _, inner := range slices.Backward(names[1:]) {
					value = `{"` + inner + `":` + value + `}`
				}
				name = strings.ReplaceAll(names[0], "~1", "/")
			}

			body := fmt.Sprintf(`{"claims":{%q:%s,"iat":%d,"exp":%d}}`, name, value,
				apitest.Noon.Add(-time.Minute).Unix(), apitest.Noon.Add(time.Hour).Unix())
			if r := f.Post("Check", body); r.Field("verdict") != "VERDICT_REVOKED" {
				t.Errorf("after Revoke(who.%s), Check with the claim %s = %+v, want revoked", field, name, r)
			}
		}
	}

	if documented == 0 {
		t.Errorf("found no claims in docs/api/who.md, want a table of them")
	}
}

// A revocation of a user exempts the tokens in the request's field "keeps", even if they have no jti and no sid.
func TestKeepsExemptsGivenTokens(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.SingleKey)
	mint := func(kind string) string {
		return f.Mint(devissuer.Params{Sub: "canary", Claims: map[string]any{"jti": nil, "sid": nil, "type": kind}})
	}
	access, refresh := mint("access"), mint("refresh")
	f.Clock.Advance(time.Second)
	other := mint("other")
	f.Clock.Advance(2 * time.Second)

	body := fmt.Sprintf(`{"who":{"user":"canary"},"keeps":[{"token":%q},{"token":%q}]}`, access, refresh)
	if r := f.Post("Revoke", body); r.Code != "ok" {
		t.Fatalf("Revoke with keeps = %+v, want ok", r)
	}
	for _, c := range []struct{ name, token, want string }{
		{"the exempt access token", access, "VERDICT_ACTIVE"},
		{"the exempt refresh token", refresh, "VERDICT_ACTIVE"},
		{"another token of the user", other, "VERDICT_REVOKED"},
	} {
		if r := f.Post("Check", `{"token":"`+c.token+`"}`); r.Field("verdict") != c.want {
			t.Errorf("Check(%s) = %+v, want %s", c.name, r, c.want)
		}
	}
}

// A write that names no issuer applies to the only one. If there are several, the refusal lists them.
func TestIssuerIsOptionalIfThereIsOnlyOne(t *testing.T) {
	t.Parallel()

	// Turn off development mode, in which a write may apply to all issuers.
	one := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev = nil })
	token := one.Mint(devissuer.Params{Sub: "canary"})
	one.Clock.Advance(2 * time.Second)
	if r := one.Post("Revoke", `{"who":{"user":"canary"}}`); r.Code != "ok" {
		t.Fatalf("Revoke with one issuer = %+v, want ok", r)
	}
	if r := one.Post("Check", `{"token":"`+token+`"}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check = %+v, want VERDICT_REVOKED", r)
	}

	// Add two more issuers. The one with the empty name stands for tokens without iss, and can be named too.
	several := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"", "https://other.example"} })
	for _, body := range []string{`{"who":{"user":"canary"}}`, `{"match":{"claims":{"sub":"canary"}}}`} {
		if r := several.Post("Revoke", body); r.Code != "permission_denied" ||
			!strings.Contains(r.Detail.GetLimit(), `"https://other.example"`) {
			t.Errorf("Revoke(%s) with several issuers = %+v, want permission_denied that lists them", body, r)
		}
	}
	if r := several.Post("Revoke", `{"who":{"issuer":"","user":"canary"}}`); r.Code != "ok" {
		t.Errorf("Revoke for the issuer with the empty name = %+v, want ok", r)
	}
}

// A token that expires in ten years, or never, is revoked for its whole life, and a retry with the same idempotency key
// succeeds. Revoke refuses an expiresAt that would end the revocation while such a token is still accepted.
func TestRevokeAcceptsLongLivedTokenButNoEarlyExpiry(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, apitest.SingleKey, func(c *apitest.Setup) {
		c.Issuer = func(i *token.Issuer) { *i = token.Issuer{SecretFiles: []string{secret}} }
	})

	tokens := map[string]string{}
	for _, exp := range []string{fmt.Sprint(apitest.Noon.AddDate(10, 0, 0).Unix()), "null"} {
		token := apitest.Sign(t, fmt.Sprintf(`{"exp":%s,"jti":"canary%[1]s"}`, exp))
		tokens[exp] = token
		body := fmt.Sprintf(`{"token":%q,"options":{"idempotencyKey":"canary%s"}}`, token, exp)

		// Revoke the token, and repeat the request a second later.
		for _, attempt := range []string{"first", "retried"} {
			if r := f.Post("Revoke", body); r.Field("outcome") != "OUTCOME_REVOKED" {
				t.Errorf("%s Revoke(token with exp %s) = %+v, want OUTCOME_REVOKED", attempt, exp, r)
			}
			f.Clock.Advance(time.Second)
		}

		// A revocation for only an hour is refused.
		body = fmt.Sprintf(`{"token":%q,"expiresAt":%q}`, token, apitest.Noon.Add(time.Hour).Format(time.RFC3339))
		if r := f.Post("Revoke", body); r.Code != "invalid_argument" || r.Detail.GetField() != "expires_at" {
			t.Errorf("Revoke(token with exp %s) for one hour = %+v, want a refusal of expires_at", exp, r)
		}
	}

	// The token lifetime is a day. After that the record may expire, but the token must not become active again.
	for _, age := range []time.Duration{23 * time.Hour, 25 * time.Hour, 9 * 365 * 24 * time.Hour} {
		f.Advance(apitest.Noon.Add(age).Sub(f.Clock.Now()))
		for exp, token := range tokens {
			r := f.Post("Check", `{"token":"`+token+`"}`)
			ended := age > 24*time.Hour && r.Field("unknownCause") == "expired"
			if r.Field("verdict") != "VERDICT_REVOKED" && !ended {
				t.Errorf("Check(token with exp %s) after %s = %+v, want revoked, or expired after a day", exp, age, r)
			}
		}
	}
}
