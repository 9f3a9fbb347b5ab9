package edge_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// keyRemedy is part of every answer that is due to a missing key.
const keyRemedy = "replace --no-issuer by --jwt-secret-file"

// Without a key, a gateway lets no request pass, and deletes no cookie. The log has the remedy once.
func TestKeylessGateway(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey, func(c *apitest.Setup) {
		c.API.Gateway.Cookie, c.API.Gateway.OtherIssuers = "session", true
	})
	raw := apitest.Sign(t, `{"sub":"bob"}`)
	for _, path := range []string{"check", "require", "renew", "open"} {
		for _, header := range [][]string{
			{"Authorization", "Bearer " + raw},
			{"Cookie", "session=" + raw},
			{"X-Forwarded-Uri", "/feed?access_token=" + raw},
			{"Accept", "*/*"},
		} {
			res, _ := f.Send("GET", "/gateway/"+path, "", "", header...)
			if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("X-Revokd-Cause") != "no_key" ||
				res.Header.Get("Set-Cookie") != "" {
				t.Errorf("%s with %s = %s, %v; want 503 for no_key, and no cookie",
					path, header[0], res.Status, res.Header)
			}
		}
	}
	if n := strings.Count(f.Logs.String(), keyRemedy); n != 1 {
		t.Errorf("the log has the remedy %d times, want once", n)
	}

	f.Post("Check", `{"claims":{"sub":"bob"}}`)
	if !strings.Contains(f.Logs.String(), "tokens cannot be checked") {
		t.Errorf("the log is %s, want also the hint for a token without times", f.Logs)
	}
}

// A proxy that verifies tokens itself gets verdicts from a node without a key.
func TestKeylessGatewayTrustsVerifyingProxy(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey, func(c *apitest.Setup) { c.API.Gateway.Verified = true })
	f.Post("Revoke", `{"who":{"user":"ann"}}`)
	for user, want := range map[string]string{"ann": "revoked", "bob": "active"} {
		raw := apitest.Sign(t, `{"sub":"`+user+`"}`)
		res, _ := f.Send("GET", "/gateway/check", "", "", "Authorization", "Bearer "+raw)
		if got := res.Header.Get("X-Revokd-Status"); got != want {
			t.Errorf("the token of %s is %s, want %s", user, got, want)
		}
	}
}

// OAuth clients and identity providers learn that the key is missing, and never get a plain success.
func TestKeylessSignedMessagesNameTheRemedy(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey)
	raw := apitest.Sign(t, `{"sub":"ann"}`)
	logout := f.LogoutToken(devissuer.Params{Sub: "ann"})
	form := func(name, value string) string { return url.Values{name: {value}}.Encode() }

	for _, c := range []struct {
		path, kind, body string
		header           []string
		status           int
		want             string
	}{
		{"/oauth2/revoke", apitest.FormType, form("token", raw), nil, 400, "unsupported_token_type"},
		{"/oauth2/introspect", apitest.FormType, form("token", raw), nil, 200, `"active":false`},
		{"/logout/backchannel", apitest.FormType, form("logout_token", logout), nil, 400, "invalid_request"},
		{"/ssf/push", "application/secevent+jwt", logout, nil, 400, "invalid_issuer"},
		{"/logout/keycloak/k_logout", "text/plain", logout, nil, 401, ""},
		{"/global-token-revocation", "application/json", "{}", []string{"Authorization", "Bearer " + logout}, 401, ""},
	} {
		res, body := f.Send("POST", c.path, c.kind, c.body, c.header...)
		if res.StatusCode != c.status || !strings.Contains(body, c.want) || !strings.Contains(body, keyRemedy) ||
			strings.Contains(body, keyless.Mark) {
			t.Errorf("POST %s = %s, %s; want %d with %q and only the remedy",
				c.path, res.Status, body, c.status, c.want)
		}
	}
}

// To mark a provider's logout token as verified does not help, so neither the API nor the console advises that.
func TestKeylessLogoutTokenNeedsTheKey(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey)
	logout := f.LogoutToken(devissuer.Params{Sub: "ann"})

	r := f.Post("Revoke", `{"verified":true,"token":"`+logout+`"}`)
	if !strings.Contains(r.Text, keyRemedy) || strings.Contains(r.Text, keyless.Mark) {
		t.Errorf("Revoke = %s, %s; want only the remedy", r.Code, r.Text)
	}
	if _, page := f.Person().Visit("/", "text", logout); strings.Contains(page, "as verified") {
		t.Errorf("the console shows %s, want no advice to mark the token", page)
	}
}

// Over Redis a whole token can be neither read nor written, and both the client and the operator learn why.
func TestKeylessRedisNamesTheRemedy(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey)
	c := apitest.DialRedis(t, f.ServeRedis())
	raw := apitest.Sign(t, `{"sub":"ann"}`)

	for _, command := range [][]string{
		{"SET", "blacklist:" + raw, "1", "EX", "60"},
		{"EXISTS", "blacklist:" + raw},
		{"REVOKD.CHECK", raw},
		{"REVOKD.REVOKE", "TOKEN", raw},
		{"REVOKD.REVOKE", "TOKEN", raw, "LOGOUT", "SESSION"},
		{"REVOKD.ROTATE", raw},
		{"SADD", "blacklist", raw},
	} {
		if got := c.Do(command...); !strings.Contains(got, keyRemedy) || strings.Contains(got, "verified") {
			t.Errorf("%s = %s, want the remedy, and no advice to mark the token", command[0], got)
		}
	}
	if logs := f.Logs.String(); strings.Contains(logs, keyless.Mark) {
		t.Errorf("the log is %s, want no advice to mark the token", logs)
	}
	got := fmt.Sprint(f.Post("Status", "{}").Message)
	if !strings.Contains(got, "replace --no-issuer") || strings.Contains(got, "second secret") {
		t.Errorf("the conditions are %s, want one about --no-issuer, and none about a second secret", got)
	}
}

// If no logout marks its token as verified, the condition says so.
func TestKeylessRefusedLogoutsNameTheRemedy(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey)
	raw := apitest.Sign(t, `{"sub":"ann"}`)
	for range 5 {
		r := f.Post("Logout", `{"token":"`+raw+`"}`)
		if !strings.Contains(r.Text, keyRemedy) {
			t.Fatalf("Logout = %s, %s; want the remedy", r.Code, r.Text)
		}
	}
	_, got := f.Get("/conditions")
	if !strings.Contains(got, "logouts_refused") || !strings.Contains(got, "mark the token as verified") {
		t.Errorf("the conditions are %s, want logouts_refused with the advice to mark it", got)
	}
}

// The console takes a pasted token for its claims, and warns of that. A node with a key still refuses a forged one.
func TestKeylessConsole(t *testing.T) {
	p := apitest.Start(t, apitest.NoKey).Person()
	laptop := apitest.Sign(t, `{"sub":"ann","sid":"session-of-laptop","jti":"l"}`)
	phone := apitest.Sign(t, `{"sub":"ann","sid":"session-of-phone","jti":"p"}`)
	lookUp := func(raw, want string) string {
		t.Helper()
		_, page := p.Visit("/", "text", raw)
		p.Reads(page, want, "has not checked the signature")
		return page
	}

	p.Perform(lookUp(phone, "Active"), "Log out all other devices")
	lookUp(laptop, "Revoked")
	p.Perform(lookUp(phone, "Active"), "Log out this token")
	lookUp(phone, "Revoked")

	p = apitest.Start(t, apitest.SingleKey).Person()
	p.Says(p.Visit("/", "text", laptop))(http.StatusBadRequest)
}

// A pasted token may be forged, so the node learns nothing from it. A logout by a row number still fails afterwards.
func TestKeylessConsoleTeachesTheNodeNothing(t *testing.T) {
	f := apitest.Start(t, apitest.NoKey)
	f.Post("Check", `{"verified":true,"token":"`+apitest.Sign(t, `{"sub":"ann@shop.example"}`)+`"}`)

	p := f.Person()
	_, page := p.Visit("/", "text", apitest.Sign(t, `{"sub":"7","jti":"7c9e6679742540de"}`))
	p.Perform(page, "Log out this token")

	r := f.Post("Logout", `{"who":{"user":"41"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
	if !strings.Contains(r.Text, "matches no token") {
		t.Errorf("Logout by a row number = %s, %s; want that it matches no token", r.Code, r.Text)
	}
}
