package gateway_test

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

// startGateway starts a node with these gateway settings, and with the cache of verified tokens turned on.
func startGateway(t *testing.T, s gateway.Settings) *apitest.Fixture {
	return apitest.Start(t, func(c *apitest.Setup) { c.Gateway, c.Tokens.Remember = &s, 1<<20 })
}

// refreshToken mints a refresh token of the user rita. gen is the number of rotations that the session sid has had.
func refreshToken(f *apitest.Fixture, sid string, gen int) string {
	return f.Mint(devissuer.Params{Sub: "rita", Sid: sid, Claims: map[string]any{"type": "refresh", "gen": gen}})
}

// ask sends a request to the gateway path mode, and summarizes the response: the HTTP status, X-Revokd-Status, and the
// user or the name of a deleted cookie, as in "200 active ann". It asks three times, so that the token cache is used
// too, and fails the test if the answers differ or Envoy's protocol gives another one.
func ask(t *testing.T, f *apitest.Fixture, mode string, headers ...string) (answer string) {
	t.Helper()
	envoy := connect.NewClient[envoyv1.CheckRequest, envoyv1.CheckResponse](
		f.H2C(), f.URL+gateway.EnvoyPath, connect.WithGRPC())
	sent := map[string]string{}
	for i := 0; i < len(headers); i += 2 {
		sent[strings.ToLower(headers[i])] = headers[i+1]
	}
	question := &envoyv1.CheckRequest{Attributes: &envoyv1.Attributes{
		ContextExtensions: map[string]string{"revokd": path.Base(mode)},
		Request:           &envoyv1.Request{Http: &envoyv1.HttpRequest{Headers: sent}},
	}}

	for range 3 {
		res, _ := f.Send(http.MethodGet, mode, "", "", headers...)
		user := res.Header.Get("X-User")
		cleared, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), "=")
		got := strings.TrimSpace(fmt.Sprint(res.StatusCode, " ", res.Header.Get("X-Revokd-Status"), " ", user, cleared))
		if answer != "" && got != answer {
			t.Errorf("repeated GET %s = %q, want %q as before", mode, got, answer)
		}
		answer = got

		m, err := envoy.CallUnary(t.Context(), connect.NewRequest(question))
		if err != nil {
			t.Fatal(err)
		}
		named := ""
		for _, h := range m.Msg.GetOkResponse().GetHeaders() {
			named += h.GetHeader().GetValue()
		}
		if passes := m.Msg.GetStatus().GetCode() == 0; passes != (res.StatusCode == 200) || named != user {
			t.Errorf("Envoy's check for %s = %v, want the same as over HTTP, %q", mode, m.Msg, got)
		}
	}
	return answer
}

// A refresh token does not authenticate a request, but must reach the application's refresh route unless it is revoked.
// An expected answer has the HTTP status, X-Revokd-Status ("none" if the request counts as having no token), and the
// authenticated user or the name of a deleted cookie.
func TestRefreshTokenPassesButDoesNotAuthenticate(t *testing.T) {
	t.Parallel()
	f := startGateway(t, gateway.Settings{UserHeader: "X-User", Cookie: "first,second"})
	access, refresh, revoked := f.Mint(devissuer.Params{Sub: "ann"}), refreshToken(f, "s1", 0), refreshToken(f, "s2", 0)
	f.LogOut(t, revoked)
	authWithClaim := func(name, value string) []string {
		return []string{"Authorization", f.Mint(devissuer.Params{Sub: "rita", Claims: map[string]any{name: value}})}
	}
	cookies := func(text string) []string { return []string{"Cookie", text} }

	for _, c := range []struct {
		name                        string
		headers                     []string
		wantOtherModes, wantRequire string // the expected answers in all other modes, and in the mode require
	}{
		{
			name: "an access token", headers: authWithClaim("type", "access"), wantOtherModes: "200 active rita",
			wantRequire: "200 active rita",
		},
		{
			name: "as bearer token", headers: []string{"Authorization", "Bearer " + refresh},
			wantOtherModes: "200 none", wantRequire: "401 invalid",
		},
		{
			name: "in quotes", headers: []string{"Authorization", `Token token="` + refresh + `"`},
			wantOtherModes: "200 none", wantRequire: "401 invalid",
		},
		{name: "typ", headers: authWithClaim("typ", "Refresh"), wantOtherModes: "200 none", wantRequire: "401 invalid"},
		{
			name: "token_type", headers: authWithClaim("token_type", "refresh"), wantOtherModes: "200 none",
			wantRequire: "401 invalid",
		},
		{
			name: "tokenType", headers: authWithClaim("tokenType", "refresh-token"), wantOtherModes: "200 none",
			wantRequire: "401 invalid",
		},
		{
			name: "token_use", headers: authWithClaim("token_use", "refresh"), wantOtherModes: "200 none",
			wantRequire: "401 invalid",
		},
		{
			name: "revoked", headers: []string{"Authorization", "Bearer " + revoked},
			wantOtherModes: "401 revoked", wantRequire: "401 revoked",
		},
		{
			name: "in the URL", headers: []string{"X-Forwarded-Uri", "/?token=" + refresh},
			wantOtherModes: "200 none", wantRequire: "401 required",
		},
		{
			name: "as subprotocol", headers: []string{"Sec-WebSocket-Protocol", "chat, " + refresh},
			wantOtherModes: "200 none", wantRequire: "401 required",
		},
		{
			name: "in a cookie, which stays", headers: cookies("first=" + refresh), wantOtherModes: "200 none",
			wantRequire: "401 required",
		},
		{
			name: "before an access token", headers: cookies("first=" + refresh + "; second=" + access),
			wantOtherModes: "200 active ann", wantRequire: "200 active ann",
		},
		{
			name: "after an access token", headers: cookies("first=" + access + "; second=" + refresh),
			wantOtherModes: "200 active ann", wantRequire: "200 active ann",
		},
		{
			name: "in one cookie", headers: cookies(`first=["` + refresh + `","` + access + `"]`),
			wantOtherModes: "200 active ann", wantRequire: "200 active ann",
		},
		{
			name:    "revoked, beside an access token",
			headers: cookies("first=" + access + "; second=" + revoked), wantOtherModes: "401 revoked second",
			wantRequire: "401 revoked second",
		},
		{
			name:           "as bearer token, beside an access token",
			headers:        append(cookies("first="+access), "Authorization", refresh),
			wantOtherModes: "200 active ann", wantRequire: "401 invalid",
		},
	} {
		for mode, want := range map[string]string{
			gateway.CheckPath: c.wantOtherModes, gateway.RenewPath: c.wantOtherModes,
			gateway.OpenPath:    c.wantOtherModes,
			gateway.RequirePath: c.wantRequire,
		} {
			if got := ask(t, f, mode, c.headers...); got != want {
				t.Errorf("%s: GET %s = %q, want %q", c.name, mode, got, want)
			}
		}
	}
}

// A spent refresh token is one that was already exchanged for a new one. It passes the gateway, so that the
// application's call of Rotate detects the reuse and revokes the session.
func TestSpentRefreshTokenPassesUntilReuse(t *testing.T) {
	t.Parallel()
	f := startGateway(t, gateway.Settings{UserHeader: "X-User"})
	spent := refreshToken(f, "s1", 0)
	rotate := func(raw, want string) {
		t.Helper()
		if got := f.Post("Rotate", fmt.Sprintf(`{"token":%q}`, raw)).Field("outcome"); got != want {
			t.Fatalf("Rotate = %s, want %s", got, want)
		}
	}
	expect := func(mode, want string) {
		t.Helper()
		if got := ask(t, f, mode, "Authorization", "Bearer "+spent); got != want {
			t.Errorf("GET %s with the spent token = %q, want %q", mode, got, want)
		}
	}

	// Rotate the token and then its successor, so that another use of the first cannot pass for a retry.
	rotate(spent, "ROTATION_ROTATED")
	rotate(refreshToken(f, "s1", 1), "ROTATION_ROTATED")
	expect(gateway.RequirePath, "401 invalid")
	expect(gateway.CheckPath, "200 none")
	expect(gateway.RenewPath, "200 none")

	// Reusing the spent token revokes its session.
	rotate(spent, "ROTATION_REUSED")
	expect(gateway.CheckPath, "401 revoked")
}

// A refresh token does not authenticate a request even with --gateway-verified, where the proxy verifies signatures. It
// passes /gateway/check as if there were no token, and /gateway/require rejects it.
func TestProxyVerifiedRefreshTokenDoesNotAuthenticate(t *testing.T) {
	t.Parallel()
	f := startGateway(t, gateway.Settings{Verified: true})
	for mode, want := range map[string]string{gateway.CheckPath: "200 none", gateway.RequirePath: "401 invalid"} {
		if got := ask(t, f, mode, "Authorization", "Bearer "+refreshToken(f, "s1", 0)); got != want {
			t.Errorf("GET %s with a refresh token = %q, want %q", mode, got, want)
		}
	}
}

// While the node is not ready, a refresh token still names no user and does not satisfy the mode require.
func TestRefreshTokenDoesNotAuthenticateWhileNotReady(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Gateway, c.NoRun = &gateway.Settings{UserHeader: "X-User", Cookie: "session"}, true
	})
	refresh := refreshToken(f, "s1", 0)
	for mode, want := range map[string]string{
		gateway.CheckPath: "503 unknown", gateway.RequirePath: "401 invalid", gateway.OpenPath: "200 unchecked",
	} {
		if got := ask(t, f, mode, "Authorization", refresh); got != want {
			t.Errorf("GET %s with a refresh token = %q, want %q", mode, got, want)
		}
	}

	// The mode open lets tokens pass unchecked. It names the user of the access token, and not rita of the refresh
	// token.
	cookie := "session=" + f.Mint(devissuer.Params{Sub: "ann"})
	if got := ask(t, f, gateway.OpenPath, "Authorization", refresh, "Cookie", cookie); got != "200 unchecked ann" {
		t.Errorf("GET %s with a refresh and an access token = %q, want 200 unchecked ann", gateway.OpenPath, got)
	}
}

// A real node finds a revoked token outside the named places on every transport, also once the token is cached. Other
// sites' cookies do not count as invalid tokens, which would raise an alert.
func TestUnnamedCookieOnEveryTransport(t *testing.T) {
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	old, bob := apitest.Sign(t, `{"sub":"ann","sid":"s1"}`), "Bearer "+apitest.Sign(t, `{"sub":"bob"}`)
	cookies := "other=" + old[:len(old)-8] + "AAAAAAAA; jwt=" + old
	wantAnswer := func(authorization, want string) {
		t.Helper()
		got := ask(t, f, gateway.CheckPath, "Authorization", authorization, "Cookie", cookies)
		if !strings.HasPrefix(got, want) {
			t.Errorf("check = %q, want %s", got, want)
		}
	}

	wantAnswer(bob, "200 active")
	f.Post("Revoke", `{"who":{"session":"s1"}}`)
	wantAnswer(bob, "401 revoked")
	wantAnswer("Bearer "+apitest.Sign(t, `{"sub":"ann","sid":"s2"}`), "200 active")

	const want = `revokd_checks_total{cause="",verdict="invalid"} 0`
	if _, page := f.Get("/metrics"); !strings.Contains(page, want) {
		t.Errorf("/metrics lacks %s", want)
	}
}
