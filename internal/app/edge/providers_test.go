package edge

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/token"
)

const formType = "application/x-www-form-urlencoded; charset=UTF-8"

// sendForm sends a form from elsewhere, as a provider does that knows nothing of this API.
func (f *fixture) sendForm(path string, form url.Values, header ...string) (*http.Response, string) {
	f.Helper()
	w := f.ask("POST", "203.0.113.9:443", "revokd.example", path, form.Encode(), append([]string{"Content-Type", formType, "Origin", "https://shop.example"}, header...)...)
	res := w.Result()
	return res, w.Body.String()
}

// logoutToken is what the provider of the dev tokens would send.
func (f *fixture) logoutToken(p devissuer.Params) string {
	p.Claims = map[string]any{"events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": map[string]any{}}}
	p.TTL = 2 * time.Minute
	return f.mint(p)
}

// What a provider says has ended is refused, here and wherever its records go. The same token again changes nothing.
func TestBackchannelLogout(t *testing.T) {
	f := start(t, func(c *setup) {
		c.api.Dev, c.api.Credentials, c.api.Now = nil, tokens(t), func() time.Time { return noon }
	})
	verdict := func(raw string) string {
		t.Helper()
		w := f.ask("POST", local, "localhost", check, `{"token":"`+raw+`"}`, "Authorization", "Bearer "+tokenOf("reader"))
		_, text, _ := strings.Cut(w.Body.String(), "VERDICT_")
		text, _, _ = strings.Cut(text, `"`)
		return text
	}
	old := f.mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	phone := f.mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-2"})
	if verdict(old) != "ACTIVE" || verdict(phone) != "ACTIVE" {
		t.Fatal("tokens are not active")
	}
	one := f.logoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	all := f.logoutToken(devissuer.Params{Sub: "canary-ann"})
	f.advance(2 * time.Second)
	later := f.mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-3"})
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
		before, _ := f.auditLines()
		res, text := f.sendForm(provider.BackchannelPath, url.Values{"logout_token": {c.token}})
		if res.StatusCode != c.status || res.Header.Get("Cache-Control") != "no-store" || verdict(old) != c.old || verdict(phone) != c.phone || verdict(later) != "ACTIVE" {
			t.Errorf("%s: %s %s; %s, %s, %s", c.name, res.Status, text, verdict(old), verdict(phone), verdict(later))
		}
		f.clean("an answer", text)
		lines, _ := f.auditLines()
		if got := strings.Join(lines[len(before):], " "); got != c.line {
			t.Errorf("%s: the audit has %q, want %q", c.name, got, c.line)
		}
	}
	for _, l := range f.auditOf("write") {
		if l["who"] != "issuer:"+devissuer.Name || l["from"] != "203.0.113.9:443" {
			t.Errorf("the source is not in the audit: %v", l)
		}
	}
	if text := f.ask("GET", local, "localhost", "/metrics", "", "Authorization", "Bearer "+tokenOf("reader")).Body.String(); !strings.Contains(text, `revokd_api_requests_total{code="ok",method="/logout/backchannel"} 4`) ||
		!strings.Contains(text, `revokd_provider_logouts_total{outcome="refused"} 2`) {
		t.Error("logouts are not counted")
	}
	if w := f.ask("GET", local, "localhost", provider.BackchannelPath, ""); w.Code != 405 {
		t.Errorf("GET: %d", w.Code)
	}
	if res, _ := f.sendForm(provider.BackchannelPath, url.Values{"logout_token": {strings.Repeat("a", server.MaxForm)}}); res.StatusCode != 400 {
		t.Errorf("a form without end: %s", res.Status)
	}
}

// A node that cannot write says so in a way that makes providers try again, and then the same token will do.
func TestLogoutLater(t *testing.T) {
	disk := &full{FS: journal.OS()}
	f := start(t, func(c *setup) { c.node.Durability, c.node.Dir, c.node.FS = node.DurabilityDisk, t.TempDir(), disk })
	form := url.Values{"logout_token": {f.logoutToken(devissuer.Params{Sub: "canary"})}}
	disk.on.Store(true)
	if res, _ := f.sendForm(provider.BackchannelPath, form); res.StatusCode != 503 || res.Header.Get("Retry-After") == "" {
		t.Errorf("with a full disk: %s %v", res.Status, res.Header)
	}
	disk.on.Store(false)
	eventually(t, "the same token is taken", func() bool {
		res, _ := f.sendForm(provider.BackchannelPath, form)
		return res.StatusCode == 200
	})
	if r := f.post("Check", `{"token":"`+f.mint(devissuer.Params{Sub: "canary"})+`"}`); r.field("verdict") != "VERDICT_REVOKED" { // of the same second
		t.Error(r.field("verdict"))
	}
}

// A logout that can end nothing is no silent success: the status says so, and what helps. With the setting it ends what the user has, unless it does not name him,
// as those of Ory Hydra.
func TestLogoutOfUnnamedSession(t *testing.T) {
	const setting = `"logout": "user"`
	for _, c := range []struct {
		user             bool
		sub, want, helps string
	}{
		{false, "canary-ann", "logouts unnamed_sessions VERDICT_ACTIVE", setting},
		{true, "canary-ann", "logouts VERDICT_REVOKED", ""},
		{true, "", "logouts unnamed_sessions VERDICT_ACTIVE", "access tokens"},
	} {
		f := start(t, func(s *setup) { s.issuer = func(i *token.Issuer) { i.LogoutUser = c.user } })
		raw := f.mint(devissuer.Params{Sub: "canary-ann"})
		if r := f.post("Check", `{"token":"`+raw+`"}`); r.field("verdict") != "VERDICT_ACTIVE" {
			t.Fatal(r)
		}
		if res, text := f.sendForm(provider.BackchannelPath, url.Values{"logout_token": {f.logoutToken(devissuer.Params{Sub: c.sub, Sid: "canary-1"})}}); (res.StatusCode == 200) != (c.helps == "") {
			t.Fatal(res.Status, text)
		}
		kinds, said := "", ""
		for _, n := range f.post("Status", `{}`).message.(*revokdv1.StatusResponse).GetNotes() {
			kinds, said = kinds+n.GetKind()+" ", said+n.GetMessage()
		}
		verdict := f.post("Check", `{"token":"`+raw+`"}`).field("verdict")
		if kinds+verdict != c.want || !strings.Contains(said, c.helps) || strings.Contains(said, setting) != (c.helps == setting) {
			t.Errorf("%+v: %s%s, %s", c, kinds, verdict, said)
		}
	}
}

// Whoever receives a logout token himself can hand it on.
func TestRevokeByLogoutToken(t *testing.T) {
	f := start(t)
	raw := f.mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	l := f.logoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	for _, c := range []struct{ method, body, want string }{
		{"Revoke", `{"token":"` + l + `","scope":"SCOPE_SUBJECT"}`, "conflict"},
		{"Revoke", `{"token":"` + l + `","expiresAt":"2026-11-03T00:00:00Z"}`, "conflict"},
		{"Revoke", `{"token":"` + l + `","keep":{"token":"` + raw + `"}}`, "conflict"},
		{"Check", `{"token":"` + l + `"}`, "type"},
		{"Revoke", `{"token":" ` + l + `\n"}`, "OUTCOME_REVOKED"},
		{"Revoke", `{"token":"` + l + `"}`, "OUTCOME_COVERED"},
		{"Check", `{"token":"` + raw + `"}`, "VERDICT_REVOKED"},
	} {
		r := f.post(c.method, c.body)
		got := r.detail.GetKind()
		if r.code == "ok" {
			got = r.field("outcome") + r.field("verdict")
		}
		if got != c.want {
			t.Errorf("%s %.60s: %s %s, want %s", c.method, c.body, got, r.text, c.want)
		}
	}
}

// Okta names a user by his e-mail address. Tokens that have it are refused then; if none has, Okta is told so.
func TestUniversalLogout(t *testing.T) {
	const address = "https://shop.example/global-token-revocation"
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(appSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, claim := range []string{"email", "name"} {
		f := start(t, func(c *setup) {
			c.tokens.Issuers = []token.Issuer{{Name: appIssuer, SecretFiles: []string{secret}, LogoutAddress: address}}
		})
		raw := signed(t, `{"sub":"canary-1","`+claim+`":"canary@shop.example"}`)
		if r := f.post("Check", `{"token":"`+raw+`"}`); r.field("verdict") != "VERDICT_ACTIVE" {
			t.Fatal(r)
		}
		bearer := "Bearer " + signed(t, fmt.Sprintf(`{"header":{"typ":"global-token-revocation+jwt"},"sub":"client","aud":%q,"iat":%d}`, address, noon.Unix()))
		body := `{"sub_id":{"format":"email","email":"canary@shop.example"}}`
		want, verdict := 204, "VERDICT_REVOKED"
		if claim != "email" {
			want, verdict = 422, "VERDICT_ACTIVE"
		}
		for range 2 { // the same again changes nothing
			if w := f.ask("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body, "Authorization", bearer); w.Code != want {
				t.Errorf("%s: %d %s", claim, w.Code, w.Body)
			}
		}
		if got := f.post("Check", `{"token":"`+raw+`"}`).field("verdict"); got != verdict {
			t.Errorf("%s: %s, want %s", claim, got, verdict)
		}
		if w := f.ask("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body); w.Code != 401 {
			t.Errorf("without a token: %d", w.Code)
		}
	}
}

// An event that is pushed ends the tokens of its user; one that is no reason to log him out is taken, and changes nothing.
func TestSharedSignals(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(appSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := start(t, func(c *setup) { c.tokens.Issuers = []token.Issuer{{Name: appIssuer, SecretFiles: []string{secret}}} })
	raw := signed(t, `{"sub":"canary-1"}`)
	for _, c := range []struct{ event, verdict string }{
		{"risc/event-type/account-enabled", "VERDICT_ACTIVE"}, {"risc/event-type/account-disabled", "VERDICT_REVOKED"}, {"risc/event-type/account-disabled", "VERDICT_REVOKED"},
	} {
		event := signed(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"exp":null,"iat":%d,"sub_id":{"format":"iss_sub","iss":%q,"sub":"canary-1"},"events":{"https://schemas.openid.net/secevent/%s":{}}}`, noon.Unix(), appIssuer, c.event))
		w := f.ask("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event, "Content-Type", "application/secevent+jwt")
		if verdict := f.post("Check", `{"token":"`+raw+`"}`).field("verdict"); w.Code != 202 || verdict != c.verdict {
			t.Errorf("%s: %d %s, %s", c.event, w.Code, w.Body, verdict)
		}
	}
	if lines := f.auditOf("write"); len(lines) != 1 || lines[0]["outcome"] != "revoked" || lines[0]["who"] != "issuer:"+appIssuer {
		t.Errorf("the audit has %v", lines)
	}
}

// A node that has just started has seen few kinds of tokens. It must not drop the logouts of the others.
func TestSignalsAboutUnseenTokens(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(appSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	const uuid = "0b6f4c1e-6d0a-4a52-9c57-1f1f6a3c9d10"
	for subject, claims := range map[string]string{
		`"format":"jwt_id","jti":"` + uuid + `"`:      `{"sub":"7","jti":"` + uuid + `"}`,
		`"format":"iss_sub","sub":"canary@shop.test"`: `{"sub":"canary@shop.test"}`,
	} {
		f := start(t, func(c *setup) { c.tokens.Issuers = []token.Issuer{{Name: appIssuer, SecretFiles: []string{secret}}} })
		f.post("Check", `{"token":"`+signed(t, `{"sub":"1008","jti":"canary"}`)+`"}`)
		event := signed(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"iat":%d,"exp":null,"sub_id":{"iss":%q,%s},`+
			`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}}`,
			noon.Unix(), appIssuer, subject))
		if w := f.ask("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event); w.Code != 400 ||
			!strings.Contains(w.Body.String(), "stored anyway") {
			t.Errorf("%s: %d %s", subject, w.Code, w.Body)
		}
		if got := f.post("Check", `{"token":"`+signed(t, claims)+`"}`).field("verdict"); got != "VERDICT_REVOKED" {
			t.Errorf("%s: %s", subject, got)
		}
	}
}
