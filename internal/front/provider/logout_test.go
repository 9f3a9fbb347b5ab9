package provider_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/token"
)

// What a provider says has ended is refused, here and wherever its records go. The same token again changes nothing.
func TestBackchannelLogout(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials, c.API.Now = nil, apitest.Tokens(t), func() time.Time { return apitest.Noon }
	})
	verdict := func(raw string) string {
		t.Helper()
		w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", apitest.CheckPath, `{"token":"`+raw+`"}`, "Authorization", "Bearer "+apitest.TokenOf("reader"))
		_, text, _ := strings.Cut(w.Body.String(), "VERDICT_")
		text, _, _ = strings.Cut(text, `"`)
		return text
	}
	old := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	phone := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-2"})
	if verdict(old) != "ACTIVE" || verdict(phone) != "ACTIVE" {
		t.Fatal("tokens are not active")
	}
	one := f.LogoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	all := f.LogoutToken(devissuer.Params{Sub: "canary-ann"})
	f.Advance(2 * time.Second)
	later := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-3"})
	for _, c := range []struct {
		name, token      string
		status           int
		old, phone, line string
	}{
		{"no token", "a.b.c", 400, "ACTIVE", "ACTIVE", ""},
		{"an access token", old, 400, "ACTIVE", "ACTIVE", ""},
		{"a session", one, 200, "REVOKED", "ACTIVE", "/logout/backchannel|revoked|session|issued_before|[iss sid]|iat|logout||||"},
		{"the same again", one, 200, "REVOKED", "ACTIVE", ""},
		{"a user", all, 200, "REVOKED", "REVOKED", "/logout/backchannel|revoked|subject|issued_before|[iss sub]|iat|logout||||"},
		{"the same again, after the next login", all, 200, "REVOKED", "REVOKED", ""},
	} {
		before, _ := f.AuditLines()
		res, text := f.SendForm(provider.BackchannelPath, url.Values{"logout_token": {c.token}})
		if res.StatusCode != c.status || res.Header.Get("Cache-Control") != "no-store" || verdict(old) != c.old || verdict(phone) != c.phone || verdict(later) != "ACTIVE" {
			t.Errorf("%s: %s %s; %s, %s, %s", c.name, res.Status, text, verdict(old), verdict(phone), verdict(later))
		}
		f.NoSecrets("an answer", text)
		lines, _ := f.AuditLines()
		if got := strings.Join(lines[len(before):], " "); got != c.line {
			t.Errorf("%s: the audit has %q, want %q", c.name, got, c.line)
		}
	}
	for _, l := range f.AuditOf("write") {
		if l["who"] != "issuer:"+devissuer.Name || l["from"] != "203.0.113.9:443" {
			t.Errorf("the source is not in the audit: %v", l)
		}
	}
	if text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "", "Authorization", "Bearer "+apitest.TokenOf("reader")).Body.String(); !strings.Contains(text, `revokd_api_requests_total{code="ok",method="/logout/backchannel"} 4`) ||
		!strings.Contains(text, `revokd_provider_logouts_total{outcome="refused"} 2`) {
		t.Error("logouts are not counted")
	}
	if w := f.ServeFrom("GET", apitest.LocalAddr, "localhost", provider.BackchannelPath, ""); w.Code != 405 {
		t.Errorf("GET: %d", w.Code)
	}
	if res, _ := f.SendForm(provider.BackchannelPath, url.Values{"logout_token": {strings.Repeat("a", server.MaxForm)}}); res.StatusCode != 400 {
		t.Errorf("a form without end: %s", res.Status)
	}
}

// A node that cannot write says so in a way that makes providers try again, and then the same token will do.
func TestLogoutLater(t *testing.T) {
	t.Parallel()
	disk := &apitest.FaultyFS{FS: journal.OS()}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Durability, c.Node.Dir, c.Node.FS = node.DurabilityDisk, t.TempDir(), disk
	})
	form := url.Values{"logout_token": {f.LogoutToken(devissuer.Params{Sub: "canary"})}}
	disk.On.Store(true)
	if res, _ := f.SendForm(provider.BackchannelPath, form); res.StatusCode != 503 || res.Header.Get("Retry-After") == "" {
		t.Errorf("with a full disk: %s %v", res.Status, res.Header)
	}
	disk.On.Store(false)
	apitest.Eventually(t, "the same token is taken", func() bool {
		res, _ := f.SendForm(provider.BackchannelPath, form)
		return res.StatusCode == 200
	})
	if r := f.Post("Check", `{"token":"`+f.Mint(devissuer.Params{Sub: "canary"})+`"}`); r.Field("verdict") != "VERDICT_REVOKED" { // of the same second
		t.Error(r.Field("verdict"))
	}
}

// A logout that can end nothing is no silent success: the status says so, and what helps. With the setting it ends what the user has, unless it does not name him,
// as those of Ory Hydra.
func TestLogoutOfUnnamedSession(t *testing.T) {
	t.Parallel()
	const setting = `"logout": "user"`
	for _, c := range []struct {
		user             bool
		sub, want, helps string
	}{
		{false, "canary-ann", "unnamed_sessions provider_logouts_refused logouts VERDICT_ACTIVE", setting},
		{true, "canary-ann", "logouts VERDICT_REVOKED", ""},
		{true, "", "unnamed_sessions provider_logouts_refused logouts VERDICT_ACTIVE", "access tokens"},
	} {
		f := apitest.Start(t, func(s *apitest.Setup) { s.Issuer = func(i *token.Issuer) { i.LogoutUser = c.user } })
		raw := f.Mint(devissuer.Params{Sub: "canary-ann"})
		if r := f.Post("Check", `{"token":"`+raw+`"}`); r.Field("verdict") != "VERDICT_ACTIVE" {
			t.Fatal(r)
		}
		if res, text := f.SendForm(provider.BackchannelPath, url.Values{"logout_token": {f.LogoutToken(devissuer.Params{Sub: c.sub, Sid: "canary-1"})}}); (res.StatusCode == 200) != (c.helps == "") {
			t.Fatal(res.Status, text)
		}
		kinds, said := "", ""
		for _, n := range f.Post("Status", `{}`).Message.(*revokdv1.StatusResponse).GetNotes() {
			kinds, said = kinds+n.GetKind()+" ", said+n.GetMessage()
		}
		verdict := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict")
		if kinds+verdict != c.want || !strings.Contains(said, c.helps) || strings.Contains(said, setting) != (c.helps == setting) {
			t.Errorf("%+v: %s%s, %s", c, kinds, verdict, said)
		}
	}
}

// Whoever receives a logout token himself can hand it on.
func TestRevokeByLogoutToken(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	raw := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	l := f.LogoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	for _, c := range []struct{ method, body, want string }{
		{"Revoke", `{"token":"` + l + `","scope":"SCOPE_SUBJECT"}`, "conflict"},
		{"Revoke", `{"token":"` + l + `","expiresAt":"2026-11-03T00:00:00Z"}`, "conflict"},
		{"Revoke", `{"token":"` + l + `","keep":{"token":"` + raw + `"}}`, "conflict"},
		{"Check", `{"token":"` + l + `"}`, "type"},
		{"Revoke", `{"token":" ` + l + `\n"}`, "OUTCOME_REVOKED"},
		{"Revoke", `{"token":"` + l + `"}`, "OUTCOME_COVERED"},
		{"Check", `{"token":"` + raw + `"}`, "VERDICT_REVOKED"},
	} {
		r := f.Post(c.method, c.body)
		got := r.Detail.GetKind()
		if r.Code == "ok" {
			got = r.Field("outcome") + r.Field("verdict")
		}
		if got != c.want {
			t.Errorf("%s %.60s: %s %s, want %s", c.method, c.body, got, r.Text, c.want)
		}
	}
}

// Okta names a user by his e-mail address. Tokens that have it are refused then; if none has, Okta is told so.
func TestUniversalLogout(t *testing.T) {
	t.Parallel()
	const address = "https://shop.example/global-token-revocation"
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, claim := range []string{"email", "name"} {
		f := apitest.Start(t, func(c *apitest.Setup) {
			c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, SecretFiles: []string{secret}, LogoutAddress: address}}
		})
		raw := apitest.Sign(t, `{"sub":"canary-1","`+claim+`":"canary@shop.example"}`)
		if r := f.Post("Check", `{"token":"`+raw+`"}`); r.Field("verdict") != "VERDICT_ACTIVE" {
			t.Fatal(r)
		}
		bearer := "Bearer " + apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"global-token-revocation+jwt"},"sub":"client","aud":%q,"iat":%d}`, address, apitest.Noon.Unix()))
		body := `{"sub_id":{"format":"email","email":"canary@shop.example"}}`
		want, verdict := 204, "VERDICT_REVOKED"
		if claim != "email" {
			want, verdict = 422, "VERDICT_ACTIVE"
		}
		for range 2 { // the same again changes nothing
			if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body, "Authorization", bearer); w.Code != want {
				t.Errorf("%s: %d %s", claim, w.Code, w.Body)
			}
		}
		if got := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != verdict {
			t.Errorf("%s: %s, want %s", claim, got, verdict)
		}
		if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body); w.Code != 401 {
			t.Errorf("without a token: %d", w.Code)
		}
	}
}

// An event that is pushed ends the tokens of its user; one that is no reason to log him out is taken, and changes nothing.
func TestSharedSignals(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, SecretFiles: []string{secret}}}
	})
	raw := apitest.Sign(t, `{"sub":"canary-1"}`)
	for _, c := range []struct{ event, verdict string }{
		{"risc/event-type/account-enabled", "VERDICT_ACTIVE"}, {"risc/event-type/account-disabled", "VERDICT_REVOKED"}, {"risc/event-type/account-disabled", "VERDICT_REVOKED"},
	} {
		event := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"exp":null,"iat":%d,"sub_id":{"format":"iss_sub","iss":%q,"sub":"canary-1"},"events":{"https://schemas.openid.net/secevent/%s":{}}}`, apitest.Noon.Unix(), apitest.AppIssuer, c.event))
		w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event, "Content-Type", "application/secevent+jwt")
		if verdict := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); w.Code != 202 || verdict != c.verdict {
			t.Errorf("%s: %d %s, %s", c.event, w.Code, w.Body, verdict)
		}
	}
	if lines := f.AuditOf("write"); len(lines) != 1 || lines[0]["outcome"] != "revoked" || lines[0]["who"] != "issuer:"+apitest.AppIssuer {
		t.Errorf("the audit has %v", lines)
	}
}

// A node that has just started has seen few kinds of tokens. It must not drop the logouts of the others.
func TestSignalsAboutUnseenTokens(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	const uuid = "0b6f4c1e-6d0a-4a52-9c57-1f1f6a3c9d10"
	for subject, claims := range map[string]string{
		`"format":"jwt_id","jti":"` + uuid + `"`:      `{"sub":"7","jti":"` + uuid + `"}`,
		`"format":"iss_sub","sub":"canary@shop.test"`: `{"sub":"canary@shop.test"}`,
	} {
		f := apitest.Start(t, func(c *apitest.Setup) {
			c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, SecretFiles: []string{secret}}}
		})
		f.Post("Check", `{"token":"`+apitest.Sign(t, `{"sub":"1008","jti":"canary"}`)+`"}`)
		event := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"iat":%d,"exp":null,"sub_id":{"iss":%q,%s},`+
			`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}}`,
			apitest.Noon.Unix(), apitest.AppIssuer, subject))
		if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event); w.Code != 400 ||
			!strings.Contains(w.Body.String(), "stored anyway") {
			t.Errorf("%s: %d %s", subject, w.Code, w.Body)
		}
		if got := f.Post("Check", `{"token":"`+apitest.Sign(t, claims)+`"}`).Field("verdict"); got != "VERDICT_REVOKED" {
			t.Errorf("%s: %s", subject, got)
		}
	}
}
