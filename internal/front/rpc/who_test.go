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
	"github.com/revokd/revokd/token"
)

// Frameworks put the user anywhere, and an application asks as it can. A user who was logged out is
// out, and logs in again.
func TestWho(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.SingleKey)
	login := func(claims map[string]any) string {
		t.Helper()
		return f.Mint(devissuer.Params{Sub: "x", Claims: claims})
	}
	for _, c := range []struct {
		body          string
		in, out       map[string]any
		outcome, kind string
	}{
		{`{"who":{"user":"canary1"}}`, map[string]any{"sub": nil, "user_id": "canary1"}, map[string]any{"sub": "canary2"}, "OUTCOME_REVOKED", ""},
		{`{"who":{"user":"11"}}`, map[string]any{"sub": 11}, map[string]any{"sub": "011"}, "OUTCOME_REVOKED", ""},
		{`{"who":{"user":12}}`, map[string]any{"sub": nil, "id": 12}, map[string]any{"sub": 13}, "OUTCOME_REVOKED", ""},
		{`{"who":{"client":"canary-shop"}}`, map[string]any{"azp": "canary-shop"}, map[string]any{"azp": "canary-web"}, "OUTCOME_REVOKED", ""},
		{`{"who":{"session":"canary-s"}}`, map[string]any{"session_id": "canary-s"}, map[string]any{"session_id": "canary-t"}, "OUTCOME_REVOKED", ""},
		{`{"who":{"user":"canary5","match":{"claims":{"device":"tv"}}}}`, map[string]any{"sub": "canary5", "device": "tv"}, map[string]any{"sub": "canary5"}, "OUTCOME_REVOKED", ""},
	} {
		in, out := login(c.in), login(c.out)
		f.Clock.Advance(2 * time.Second)
		if r := f.Post("Revoke", c.body); r.Field("outcome") != c.outcome {
			t.Errorf("%s: %+v", c.body, r)
		}
		for token, want := range map[string]string{in: "VERDICT_REVOKED", out: "VERDICT_ACTIVE"} {
			for _, ask := range []string{`{"token":"` + token + `"}`, `{"payload":"` + strings.Split(token, ".")[1] + `"}`} {
				if r := f.Post("Check", ask); r.Field("verdict") != want {
					t.Errorf("%s, asked by %.9s: %+v, want %s", c.body, ask, r, want)
				}
			}
		}
	}
	for body, field := range map[string]string{
		`{"who":{}}`: "who", `{"who":{"match":{"claims":{"a":"b"}}}}`: "who",
		`{"who":{"user":"a"},"scope":"SCOPE_SESSION"}`: "scope",
	} {
		if r := f.Post("Revoke", body); r.Code != "invalid_argument" || r.Detail.GetField() != field {
			t.Errorf("%s: %+v, want a refusal of %s", body, r, field)
		}
	}
}

// Each claim in the table of docs/api/who.md says who a token is for. TestEveryFallbackClaimFillsItsRole of package
// revocation shows that the table lacks none.
func TestWhoIsDocumented(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../../docs/api/who.md")
	if err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, apitest.SingleKey)
	documented := 0
	for _, row := range regexp.MustCompile("(?m)^\\| `(user|session|client|tenant)` \\| (`.*`) \\|$").FindAllStringSubmatch(string(doc), -1) {
		if r := f.Post("Revoke", `{"who":{"`+row[1]+`":"canary"}}`); r.Code != "ok" {
			t.Fatalf("%+v", r)
		}
		for _, claim := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[2], -1) {
			documented++
			value := `"canary"`
			if claim[1] == "identity" { // the page says that it needs orig_iat beside it
				value += fmt.Sprintf(`,"orig_iat":%d`, apitest.Noon.Add(-time.Minute).Unix())
			}
			if path, nested := strings.CutPrefix(claim[1], "/"); nested {
				names := strings.Split(path, "/")
				for _, inner := range slices.Backward(names[1:]) {
					value = `{"` + inner + `":` + value + `}`
				}
				claim[1] = strings.ReplaceAll(names[0], "~1", "/")
			}
			body := fmt.Sprintf(`{"claims":{%q:%s,"iat":%d,"exp":%d}}`, claim[1], value, apitest.Noon.Add(-time.Minute).Unix(), apitest.Noon.Add(time.Hour).Unix())
			if r := f.Post("Check", body); r.Field("verdict") != "VERDICT_REVOKED" {
				t.Errorf("%s: %s: %+v", row[1], claim[1], r)
			}
		}
	}
	if documented == 0 {
		t.Error("docs/api/who.md has no table of claims")
	}
}

// "Log out all other devices" keeps the access and the refresh token that it is given.
func TestKeeps(t *testing.T) {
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
		t.Fatalf("%+v", r)
	}
	for token, want := range map[string]string{access: "VERDICT_ACTIVE", refresh: "VERDICT_ACTIVE", other: "VERDICT_REVOKED"} {
		if r := f.Post("Check", `{"token":"`+token+`"}`); r.Field("verdict") != want {
			t.Errorf("%+v, want %s", r, want)
		}
	}
}

// A writer who names no issuer means the only one; if there are several, the refusal lists them.
func TestOnlyIssuer(t *testing.T) {
	t.Parallel()
	one := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev = nil })
	token := one.Mint(devissuer.Params{Sub: "canary"})
	one.Clock.Advance(2 * time.Second)
	if r := one.Post("Revoke", `{"who":{"user":"canary"}}`); r.Code != "ok" {
		t.Fatalf("%+v", r)
	}
	if r := one.Post("Check", `{"token":"`+token+`"}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("%+v", r)
	}
	several := apitest.Start(t, func(c *apitest.Setup) { c.API.Dev, c.Others = nil, []string{"", "https://other.example"} })
	for _, body := range []string{`{"who":{"user":"canary"}}`, `{"match":{"claims":{"sub":"canary"}}}`} {
		if r := several.Post("Revoke", body); r.Code != "permission_denied" || !strings.Contains(r.Detail.GetLimit(), `"https://other.example"`) {
			t.Errorf("%s: %+v", body, r)
		}
	}
	if r := several.Post("Revoke", `{"who":{"issuer":"","user":"canary"}}`); r.Code != "ok" {
		t.Errorf("%+v", r)
	}
}

// A token may end in ten years. A retry of its revocation is the same request, and it stays revoked for as long as it counts.
func TestRevokeLongToken(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, apitest.SingleKey, func(c *apitest.Setup) {
		c.Issuer = func(i *token.Issuer) { *i = token.Issuer{SecretFiles: []string{secret}} }
	})
	for _, exp := range []string{fmt.Sprint(apitest.Noon.AddDate(10, 0, 0).Unix()), "null"} {
		token := apitest.Sign(t, fmt.Sprintf(`{"exp":%s,"jti":"canary%[1]s"}`, exp))
		body := fmt.Sprintf(`{"token":%q,"options":{"idempotencyKey":"canary%s"}}`, token, exp)
		for range 2 {
			if r := f.Post("Revoke", body); r.Field("outcome") != "OUTCOME_REVOKED" {
				t.Errorf("exp %s: %+v", exp, r)
			}
			f.Clock.Advance(time.Second)
		}
		body = fmt.Sprintf(`{"token":%q,"expiresAt":%q}`, token, apitest.Noon.Add(time.Hour).Format(time.RFC3339))
		if r := f.Post("Revoke", body); r.Code != "invalid_argument" || r.Detail.GetField() != "expires_at" {
			t.Errorf("exp %s, to be forgotten after an hour: %+v", exp, r)
		}
	}
}
