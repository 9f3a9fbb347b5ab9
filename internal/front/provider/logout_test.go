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
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A logout token revokes its session or its user, and is audited and counted. Sending it again changes nothing. Other
// tokens, other methods and oversized forms are refused.
func TestBackchannelLogoutRevokesSessionOrUser(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials, c.API.Now = nil, apitest.Tokens(t), func() time.Time { return apitest.Noon }
	})
	verdict := func(raw string) string {
		t.Helper()
		w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", apitest.CheckPath, `{"token":"`+raw+`"}`,
			"Authorization", "Bearer "+apitest.TokenOf("reader"))
		_, text, _ := strings.Cut(w.Body.String(), "VERDICT_")
		text, _, _ = strings.Cut(text, `"`)
		return text
	}

	// Ann has two sessions when the logout tokens are made, and starts a third one afterwards.
	old := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	phone := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-2"})
	if verdict(old) != "ACTIVE" || verdict(phone) != "ACTIVE" {
		t.Fatalf("the verdicts before any logout are %s and %s, want ACTIVE", verdict(old), verdict(phone))
	}
	one := f.LogoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	all := f.LogoutToken(devissuer.Params{Sub: "canary-ann"})
	f.Advance(2 * time.Second)
	later := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-3"})

	for _, c := range []struct {
		name, token                   string
		status                        int
		wantOld, wantPhone, wantAudit string // the verdicts of the two sessions afterwards, and the new audit line
	}{
		{name: "no token", token: "a.b.c", status: 400, wantOld: "ACTIVE", wantPhone: "ACTIVE"},
		{name: "an access token", token: old, status: 400, wantOld: "ACTIVE", wantPhone: "ACTIVE"},
		{
			name:      "a session",
			token:     one,
			status:    200,
			wantOld:   "REVOKED",
			wantPhone: "ACTIVE",
			wantAudit: "/logout/backchannel|revoked|session|issued_before|[iss sid]|iat|logout||||",
		},
		{name: "the same again", token: one, status: 200, wantOld: "REVOKED", wantPhone: "ACTIVE"},
		{
			name:      "a user",
			token:     all,
			status:    200,
			wantOld:   "REVOKED",
			wantPhone: "REVOKED",
			wantAudit: "/logout/backchannel|revoked|subject|issued_before|[iss sub]|iat|logout||||",
		},
		{
			name:      "the same again, after the next login",
			token:     all,
			status:    200,
			wantOld:   "REVOKED",
			wantPhone: "REVOKED",
		},
	} {
		before, _ := f.AuditLines()
		res, text := f.SendForm(provider.BackchannelPath, url.Values{"logout_token": {c.token}})
		if res.StatusCode != c.status || res.Header.Get("Cache-Control") != "no-store" || verdict(old) != c.wantOld ||
			verdict(phone) != c.wantPhone || verdict(later) != "ACTIVE" {
			t.Errorf("%s: POST = %s %s, verdicts %s, %s, %s; want %d with no-store, and %s, %s, ACTIVE",
				c.name, res.Status, text, verdict(old), verdict(phone), verdict(later),
				c.status, c.wantOld, c.wantPhone)
		}
		f.NoSecrets("an answer", text)
		lines, _ := f.AuditLines()
		if got := strings.Join(lines[len(before):], " "); got != c.wantAudit {
			t.Errorf("%s: the audit has %q, want %q", c.name, got, c.wantAudit)
		}
	}

	// The audit log names the issuer, and the address from which SendForm pretends to call.
	for _, l := range f.AuditOf("write") {
		if l["who"] != "issuer:"+devissuer.Name || l["from"] != "203.0.113.9:443" {
			t.Errorf("the audited write is %v, want the provider's issuer and address", l)
		}
	}

	// The metrics count the six cases above.
	if text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "", "Authorization", "Bearer "+apitest.TokenOf("reader")).Body.String(); !strings.Contains(text, `revokd_api_requests_total{code="ok",method="/logout/backchannel"} 4`) ||
		!strings.Contains(text, `revokd_provider_logouts_total{outcome="refused"} 2`) {
		t.Errorf("GET /metrics = %s, want 4 successful requests and 2 refused logouts", text)
	}

	// Only a POST of limited size is accepted.
	if w := f.ServeFrom("GET", apitest.LocalAddr, "localhost", provider.BackchannelPath, ""); w.Code != 405 {
		t.Errorf("GET %s = %d, want 405", provider.BackchannelPath, w.Code)
	}
	if res, _ := f.SendForm(provider.BackchannelPath, url.Values{"logout_token": {strings.Repeat("a", server.MaxForm)}}); res.StatusCode != 400 {
		t.Errorf("POST of an oversized form = %s, want 400", res.Status)
	}
}

// A node that cannot write answers 503, so that the provider retries. The same logout token then succeeds.
func TestLogoutCanBeRetriedAfterDiskFailure(t *testing.T) {
	t.Parallel()
	disk := &apitest.FaultyFS{FS: journal.OS()}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Durability, c.Node.Dir, c.Node.FS = node.DurabilityDisk, t.TempDir(), disk
	})
	form := url.Values{"logout_token": {f.LogoutToken(devissuer.Params{Sub: "canary"})}}

	// While On is set, the disk fails writes.
	disk.On.Store(true)
	if res, _ := f.SendForm(provider.BackchannelPath, form); res.StatusCode != 503 ||
		res.Header.Get("Retry-After") == "" {
		t.Errorf("logout with a full disk = %s %v, want 503 with Retry-After", res.Status, res.Header)
	}

	disk.On.Store(false)
	wait.ForSuccess(t, 20*time.Second, "the same token is taken", func() error {
		if res, _ := f.SendForm(provider.BackchannelPath, form); res.StatusCode != 200 {
			return fmt.Errorf("retried logout = %s, want 200", res.Status)
		}
		return nil
	})

	// The fake clock has not moved, so the logout covers a token that is minted now.
	sameSecond := f.Mint(devissuer.Params{Sub: "canary"})
	if r := f.Post("Check", `{"token":"`+sameSecond+`"}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check after the retry = %s, want VERDICT_REVOKED", r.Field("verdict"))
	}
}

// If access tokens have no session id, a logout that names only a session, like those of Ory Hydra, fails with advice.
func TestSessionLogoutNeedsSIDInTokensOrUser(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)

	// From this check, the node learns that access tokens have no sid.
	raw := f.Mint(devissuer.Params{Sub: "canary-ann"})
	if r := f.Post("Check", `{"token":"`+raw+`"}`); r.Field("verdict") != "VERDICT_ACTIVE" {
		t.Fatalf("Check before the logout = %v, want VERDICT_ACTIVE", r)
	}

	form := url.Values{"logout_token": {f.LogoutToken(devissuer.Params{Sid: "canary-1"})}}
	if res, text := f.SendForm(provider.BackchannelPath, form); res.StatusCode != 400 {
		t.Fatalf("logout = %s %s, want 400", res.Status, text)
	}

	kinds, said := "", ""
	for _, n := range f.Post("Status", `{}`).Message.(*revokdv1.StatusResponse).GetNotes() {
		kinds, said = kinds+n.GetKind()+" ", said+n.GetMessage()
	}
	const want, advice = "provider_logouts_refused logouts ", "put the session into its access tokens"
	if kinds != want || !strings.Contains(said, advice) {
		t.Errorf("Status notes = %q with the text %q, want %q with the advice %q", kinds, said, want, advice)
	}
}

// An application that receives a logout token can pass it to Revoke, but not with options that change its meaning.
func TestRevokeAcceptsLogoutTokenWithoutOptions(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	raw := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})
	l := f.LogoutToken(devissuer.Params{Sub: "canary-ann", Sid: "canary-1"})

	// The calls run in order. want is the kind of error, the outcome or the verdict. Check refuses the logout token for
	// its type, and a repeated revocation is "covered" by the first.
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
			t.Errorf("%s(%.60s) = %s (message %q), want %s", c.method, c.body, got, r.Text, c.want)
		}
	}
}

// A Universal Logout by email address revokes the tokens with that email claim. If tokens have none, it gets 422.
// Without a bearer token, it gets 401.
func TestUniversalLogoutRevokesByEmailClaim(t *testing.T) {
	t.Parallel()
	const address = "https://shop.example/global-token-revocation"
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, claim := range []string{"email", "name"} {
		f := apitest.Start(t, func(c *apitest.Setup) {
			c.Tokens.Issuers = []token.Issuer{
				{Name: apitest.AppIssuer, SecretFiles: []string{secret}, LogoutAddress: address},
			}
		})
		raw := apitest.Sign(t, `{"sub":"canary-1","`+claim+`":"canary@shop.example"}`)
		if r := f.Post("Check", `{"token":"`+raw+`"}`); r.Field("verdict") != "VERDICT_ACTIVE" {
			t.Fatalf("Check before the logout = %v, want VERDICT_ACTIVE", r)
		}

		bearer := "Bearer " + apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"global-token-revocation+jwt"},"sub":"client","aud":%q,"iat":%d}`, address, apitest.Noon.Unix()))
		body := `{"sub_id":{"format":"email","email":"canary@shop.example"}}`
		want, verdict := 204, "VERDICT_REVOKED"
		if claim != "email" {
			want, verdict = 422, "VERDICT_ACTIVE"
		}
		for attempt := 1; attempt <= 2; attempt++ { // a repeated request gets the same response
			if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body, "Authorization", bearer); w.Code != want {
				t.Errorf("address in the claim %s: logout %d = %d %s, want %d", claim, attempt, w.Code, w.Body, want)
			}
		}

		if got := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != verdict {
			t.Errorf("address in the claim %s: Check = %s, want %s", claim, got, verdict)
		}
		if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.UniversalPath, body); w.Code != 401 {
			t.Errorf("logout without a bearer token = %d, want 401", w.Code)
		}
	}
}

// A pushed account-disabled event revokes its user's tokens. An account-enabled event is accepted, and revokes nothing.
func TestAccountDisabledSignalRevokesUser(t *testing.T) {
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
		{
			"risc/event-type/account-enabled", "VERDICT_ACTIVE",
		},
		{"risc/event-type/account-disabled", "VERDICT_REVOKED"},
		{"risc/event-type/account-disabled", "VERDICT_REVOKED"},
	} {
		event := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"exp":null,"iat":%d,"sub_id":{"format":"iss_sub","iss":%q,"sub":"canary-1"},"events":{"https://schemas.openid.net/secevent/%s":{}}}`, apitest.Noon.Unix(), apitest.AppIssuer, c.event))
		w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event, "Content-Type",
			"application/secevent+jwt")
		if verdict := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); w.Code != 202 || verdict != c.verdict {
			t.Errorf("push of %s = %d %s, then %s; want 202, then %s", c.event, w.Code, w.Body, verdict, c.verdict)
		}
	}

	// The event account-disabled was sent twice, but is audited once.
	if lines := f.AuditOf("write"); len(lines) != 1 || lines[0]["outcome"] != "revoked" ||
		lines[0]["who"] != "issuer:"+apitest.AppIssuer {
		t.Errorf("the audited writes are %v, want one revocation by the issuer", lines)
	}
}

// A node remembers the formats of the ids in the tokens that it checks, such as number or UUID. A Shared Signals event
// with an id of another format gets an error, because it probably matches no token. It is stored anyway, because a node
// that has just started has checked few tokens.
func TestSignalWithUnseenIDFormatFailsButIsStored(t *testing.T) {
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
		// The only token that the node has seen has ids of another format.
		f.Post("Check", `{"token":"`+apitest.Sign(t, `{"sub":"1008","jti":"canary"}`)+`"}`)

		event := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"iat":%d,"exp":null,"sub_id":{"iss":%q,%s},`+
			`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}}`,
			apitest.Noon.Unix(), apitest.AppIssuer, subject))
		if w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event); w.Code != 400 ||
			!strings.Contains(w.Body.String(), "stored anyway") {
			t.Errorf("push for %s = %d %s, want 400 and \"stored anyway\"", subject, w.Code, w.Body)
		}
		if got := f.Post("Check", `{"token":"`+apitest.Sign(t, claims)+`"}`).Field("verdict"); got != "VERDICT_REVOKED" {
			t.Errorf("Check after the push for %s = %s, want VERDICT_REVOKED", subject, got)
		}
	}
}
