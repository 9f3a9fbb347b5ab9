package edge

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
	"github.com/revokd/revokd/token"
)

// oneFlag makes the fixture's tokens those of a node that was started with one secret or key set.
func oneFlag(c *setup) {
	c.api.Dev, c.tokens.Together = nil, true
	c.issuer = func(i *token.Issuer) { i.Name = "" }
}

// Frameworks put the user anywhere, and an application asks as it can. A user who was logged out is
// out, and logs in again.
func TestWho(t *testing.T) {
	f := start(t, oneFlag)
	login := func(claims map[string]any) string {
		t.Helper()
		return f.mint(devissuer.Params{Sub: "x", Claims: claims})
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
		f.clock.Advance(2 * time.Second)
		if r := f.post("Revoke", c.body); r.field("outcome") != c.outcome {
			t.Errorf("%s: %+v", c.body, r)
		}
		for token, want := range map[string]string{in: "VERDICT_REVOKED", out: "VERDICT_ACTIVE"} {
			for _, ask := range []string{`{"token":"` + token + `"}`, `{"payload":"` + strings.Split(token, ".")[1] + `"}`} {
				if r := f.post("Check", ask); r.field("verdict") != want {
					t.Errorf("%s, asked by %.9s: %+v, want %s", c.body, ask, r, want)
				}
			}
		}
	}
	for body, field := range map[string]string{
		`{"who":{}}`: "who", `{"who":{"match":{"claims":{"a":"b"}}}}`: "who",
		`{"who":{"user":"a"},"scope":"SCOPE_SESSION"}`: "scope",
	} {
		if r := f.post("Revoke", body); r.code != "invalid_argument" || r.detail.GetField() != field {
			t.Errorf("%s: %+v, want a refusal of %s", body, r, field)
		}
	}
}

// Each claim in the table of docs/api/who.md says who a token is for. TestEveryStandInNamesItsRole of package
// revocation shows that the table lacks none.
func TestWhoIsDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../../docs/api/who.md")
	if err != nil {
		t.Fatal(err)
	}
	f := start(t, oneFlag)
	documented := 0
	for _, row := range regexp.MustCompile("(?m)^\\| `(user|session|client|tenant)` \\| (`.*`) \\|$").FindAllStringSubmatch(string(doc), -1) {
		if r := f.post("Revoke", `{"who":{"`+row[1]+`":"canary"}}`); r.code != "ok" {
			t.Fatalf("%+v", r)
		}
		for _, claim := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[2], -1) {
			documented++
			value := `"canary"`
			if path, nested := strings.CutPrefix(claim[1], "/"); nested {
				names := strings.Split(path, "/")
				for _, inner := range slices.Backward(names[1:]) {
					value = `{"` + inner + `":` + value + `}`
				}
				claim[1] = strings.ReplaceAll(names[0], "~1", "/")
			}
			body := fmt.Sprintf(`{"claims":{%q:%s,"iat":%d,"exp":%d}}`, claim[1], value, noon.Add(-time.Minute).Unix(), noon.Add(time.Hour).Unix())
			if r := f.post("Check", body); r.field("verdict") != "VERDICT_REVOKED" {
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
	f := start(t, oneFlag)
	mint := func(kind string) string {
		return f.mint(devissuer.Params{Sub: "canary", Claims: map[string]any{"jti": nil, "sid": nil, "type": kind}})
	}
	access, refresh := mint("access"), mint("refresh")
	f.clock.Advance(time.Second)
	other := mint("other")
	f.clock.Advance(2 * time.Second)
	body := fmt.Sprintf(`{"who":{"user":"canary"},"keeps":[{"token":%q},{"token":%q}]}`, access, refresh)
	if r := f.post("Revoke", body); r.code != "ok" {
		t.Fatalf("%+v", r)
	}
	for token, want := range map[string]string{access: "VERDICT_ACTIVE", refresh: "VERDICT_ACTIVE", other: "VERDICT_REVOKED"} {
		if r := f.post("Check", `{"token":"`+token+`"}`); r.field("verdict") != want {
			t.Errorf("%+v, want %s", r, want)
		}
	}
}

// A writer who names no issuer means the only one; if there are several, the refusal lists them.
func TestOnlyIssuer(t *testing.T) {
	one := start(t, func(c *setup) { c.api.Dev = nil })
	token := one.mint(devissuer.Params{Sub: "canary"})
	one.clock.Advance(2 * time.Second)
	if r := one.post("Revoke", `{"who":{"user":"canary"}}`); r.code != "ok" {
		t.Fatalf("%+v", r)
	}
	if r := one.post("Check", `{"token":"`+token+`"}`); r.field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("%+v", r)
	}
	several := start(t, func(c *setup) { c.api.Dev, c.others = nil, []string{"", "https://other.example"} })
	for _, body := range []string{`{"who":{"user":"canary"}}`, `{"match":{"claims":{"sub":"canary"}}}`} {
		if r := several.post("Revoke", body); r.code != "permission_denied" || !strings.Contains(r.detail.GetLimit(), `"https://other.example"`) {
			t.Errorf("%s: %+v", body, r)
		}
	}
	if r := several.post("Revoke", `{"who":{"issuer":"","user":"canary"}}`); r.code != "ok" {
		t.Errorf("%+v", r)
	}
}

// What was revoked while there was one issuer holds for all, and an operator can see how much that is.
func TestForAllIssuers(t *testing.T) {
	notes := func(f *fixture) string {
		for _, body := range []string{`{"match":{"claims":{"sub":"canary"}}}`, `{"match":{"claims":{"iss":"https://b.example","sub":"canary"}}}`} {
			if r := f.post("Revoke", body); r.code != "ok" {
				t.Fatalf("%+v", r)
			}
		}
		f.node.Recount()
		return fmt.Sprint(f.post("Status", "{}").message)
	}
	if text := notes(start(t)); strings.Contains(text, "all_issuers") {
		t.Errorf("with one issuer: %s", text)
	}
	text := notes(start(t, func(c *setup) { c.others = []string{"https://b.example"} }))
	if !strings.Contains(text, "all_issuers") || !strings.Contains(text, "sub (records: 1, until 2") || strings.Contains(text, "iss and") {
		t.Errorf("with two: %s", text)
	}
}

// A token may end in ten years. A retry of its revocation is the same request, and it stays revoked for as long as it counts.
func TestRevokeLongToken(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(appSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := start(t, oneFlag, func(c *setup) { c.issuer = func(i *token.Issuer) { *i = token.Issuer{SecretFiles: []string{secret}} } })
	for _, exp := range []string{fmt.Sprint(noon.AddDate(10, 0, 0).Unix()), "null"} {
		token := signed(t, fmt.Sprintf(`{"exp":%s,"jti":"canary%[1]s"}`, exp))
		body := fmt.Sprintf(`{"token":%q,"options":{"idempotencyKey":"canary%s"}}`, token, exp)
		for range 2 {
			if r := f.post("Revoke", body); r.field("outcome") != "OUTCOME_REVOKED" {
				t.Errorf("exp %s: %+v", exp, r)
			}
			f.clock.Advance(time.Second)
		}
		body = fmt.Sprintf(`{"token":%q,"expiresAt":%q}`, token, noon.Add(time.Hour).Format(time.RFC3339))
		if r := f.post("Revoke", body); r.code != "invalid_argument" || r.detail.GetField() != "expires_at" {
			t.Errorf("exp %s, to be forgotten after an hour: %+v", exp, r)
		}
	}
}
