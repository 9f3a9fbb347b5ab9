package edge_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// stopAndReadSummaries stops the server, and returns the lines about requests that changed nothing.
func stopAndReadSummaries(f *apitest.Fixture) (lines []string) {
	f.Helper()
	if err := f.Stop(); err != nil {
		f.Fatal(err)
	}
	for _, l := range f.AuditOf("unchanged") {
		line := fmt.Sprintln(l["method"], l["who"], l["from"], l["outcome"], l["count"])
		lines = append(lines, strings.TrimSpace(strings.ReplaceAll(line, "<nil>", "-")))
	}
	return lines
}

// On the routes that need no credential, a request that changes nothing gets no audit line of its own. It is counted in
// a summary line instead.
func TestRepeatedWritesAreAuditedAsSummary(t *testing.T) {
	t.Parallel()
	const address, proxy = "https://shop.example/global-token-revocation", "203.0.113.9"
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{{
			Name: apitest.AppIssuer, SecretFiles: []string{secret},
			LogoutAddress: address,
		}}
	})

	old := apitest.Noon.Add(-365 * 24 * time.Hour)
	event := func(kind string) string {
		return apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"exp":null,"iat":%d,`+
			`"sub_id":{"format":"opaque","id":"canary-1"},"events":{"https://schemas.openid.net/secevent/%s":{}}}`,
			apitest.Noon.Unix(), kind))
	}
	okta := "Bearer " + apitest.Sign(t, fmt.Sprintf(
		`{"header":{"typ":"global-token-revocation+jwt"},"sub":"client","aud":%q,"iat":%d}`, address,
		apitest.Noon.Unix()))
	session := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-9", IssuedAt: old})
	requests := []struct {
		path, body, authorization string
		status                    int
	}{
		{oauth.RevokePath, "token=" + f.Mint(devissuer.Params{Sub: "canary-ann", IssuedAt: old}), "", 200},
		{oauth.RevokePath, "token=" + f.Mint(devissuer.Params{Sub: "canary-ann"}), "", 200},
		{oauth.RevokePath, "token_type_hint=refresh_token&token=" + session, "", 200},
		{provider.BackchannelPath, "logout_token=" + f.LogoutToken(devissuer.Params{Sid: "canary-2"}), "", 200},
		{provider.BackchannelPath, "logout_token=" + f.LogoutToken(devissuer.Params{Sid: "x", IssuedAt: old}), "", 400},
		{provider.SignalsPath, event("risc/event-type/account-disabled"), "", 202},
		{provider.SignalsPath, event("risc/event-type/account-enabled"), "", 202},
		{provider.UniversalPath, `{"sub_id":{"format":"opaque","id":"canary-3"}}`, okta, 204},
	}

	// Send each request three times. Five of them change something, and only the first time.
	for range 3 {
		for i, r := range requests {
			header := []string{"Content-Type", apitest.FormType}
			if r.authorization != "" {
				header = append(header, "Authorization", r.authorization)
			}
			if w := f.ServeFrom("POST", proxy+":443", "shop.example", r.path, r.body, header...); w.Code != r.status {
				t.Fatalf("request %d: POST %s = %d %s, want %d", i, r.path, w.Code, w.Body, r.status)
			}
		}
		f.Advance(2 * time.Second) // a repeat must count as one even if its expiry would now be later
	}

	if lines := f.AuditOf("write", "access"); len(lines) != 5 {
		t.Errorf("the audit log has %d lines, want one for each of the 5 changes: %v", len(lines), lines)
	}

	dev := " issuer:" + devissuer.Name + " " + proxy
	app := " issuer:" + apitest.AppIssuer + " " + proxy
	// Each summary has the path, the caller, its address, the outcome and the count. "covered" means already revoked.
	want := []string{
		provider.UniversalPath + app + " covered 2",
		provider.BackchannelPath + dev + " covered 2",
		provider.BackchannelPath + dev + " expired 3",
		oauth.RevokePath + " - " + proxy + " already_expired 6", // the old token, and the jti of the session's
		oauth.RevokePath + " - " + proxy + " covered 4",
		provider.SignalsPath + app + " covered 2",
		provider.SignalsPath + app + " ignored 3",
	}
	if got := stopAndReadSummaries(f); !slices.Equal(got, want) {
		t.Errorf("the sums are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Requests that change nothing use up neither rate limits nor quotas, so they cannot block real logouts from the same
// address. The clock stands still, so the limits never refill.
func TestRepeatedWritesDoNotUseUpLimits(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Rates = edge.Rates{Writer: 50, Bulk: 50, Issuer: 50}
		c.Node.IssuerRecords = 4
	})
	send := func(path, field, raw string) {
		t.Helper()
		if res, text := f.SendForm(path, url.Values{field: {raw}}); res.StatusCode != 200 {
			t.Fatalf("POST %s = %s %s, want 200", path, res.Status, text)
		}
	}

	expired := f.Mint(devissuer.Params{Sub: "canary-ann", IssuedAt: apitest.Noon.Add(-3 * time.Hour)})
	live := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-0"})
	logout := f.LogoutToken(devissuer.Params{Sid: "canary-1"})
	for range 350 { // 1050 requests, which is more than the allowed burst
		send(oauth.RevokePath, "token", expired)
		send(oauth.RevokePath, "token", live)
		send(provider.BackchannelPath, "logout_token", logout)
	}

	// Two new logouts still fit into the rate limits and the quota of 4 records.
	bob := f.Mint(devissuer.Params{Sub: "canary-bob"})
	eve := f.Mint(devissuer.Params{Sub: "canary-eve", Sid: "canary-2"})
	send(oauth.RevokePath, "token", bob)
	send(provider.BackchannelPath, "logout_token", f.LogoutToken(devissuer.Params{Sid: "canary-2"}))
	for _, raw := range []string{bob, eve} {
		if got := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_REVOKED" {
			t.Errorf("Check after a real logout = %s, want VERDICT_REVOKED", got)
		}
	}
}

// A flood of malformed requests cannot crowd refused credentials out of the audit log. Every refusal has a line or is
// counted in a summary.
func TestRefusedCredentialsAreAuditedDuringFlood(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev = nil
		c.API.Credentials = apitest.Tokens(t)
		c.API.Now = func() time.Time { return apitest.Noon }
	})
	const malformed = 150 // more than the 100 refusals that are audited one by one
	flood := func() {
		for range malformed {
			f.SendForm(provider.BackchannelPath, nil)
		}
	}

	// Between two floods, send a wrong credential to OAuth and another to the console.
	flood()
	f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.RevokePath, "client_secret=wrong", "Content-Type",
		apitest.FormType)
	f.ServeFrom("POST", apitest.LocalAddr, "localhost", "/console/sign-in", "token=wrong", "Content-Type",
		apitest.FormType)
	flood()
	stopAndReadSummaries(f) // stops the server, which writes the summaries

	// A summary line has a count. Any other line stands for one refusal.
	var all float64
	var methods []any
	for _, l := range f.AuditOf("access") {
		count, _ := l["count"].(float64)
		all += max(count, 1)
		if l["error"] == "unauthenticated" {
			methods = append(methods, l["method"])
		}
	}
	if all != 2*malformed+2 || !slices.Equal(methods, []any{oauth.RevokePath, "sign-in"}) {
		t.Errorf("the audit log has %v refusals and wrong credentials at %v, want %d, and OAuth and sign-in",
			all, methods, 2*malformed+2)
	}
}

// A node that is not ready limits the audit lines for refused anonymous writes to 100, plus 10 a second.
func TestUnreadyNodeLimitsAuditOfRefusals(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.NoRun = true })
	form := url.Values{"token": {f.Mint(devissuer.Params{Sub: "canary-ann"})}}

	began := time.Now()
	for range 300 {
		if res, _ := f.SendForm(oauth.RevokePath, form); res.StatusCode != 503 {
			t.Fatalf("OAuth revocation = %s, want 503", res.Status)
		}
	}

	if got, most := len(f.AuditOf("write")), 100+int(10*time.Since(began).Seconds()); got == 0 || got > most {
		t.Errorf("the audit log has %d lines, want 1 to %d", got, most)
	}
}
