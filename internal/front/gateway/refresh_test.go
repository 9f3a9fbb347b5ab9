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
	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

func startGateway(t *testing.T, s gateway.Settings) *apitest.Fixture {
	return apitest.Start(t, func(c *apitest.Setup) { c.Gateway, c.Tokens.Remember = &s, 1<<20 })
}

func refreshToken(f *apitest.Fixture, sid string, gen int) string {
	return f.Mint(devissuer.Params{Sub: "rita", Sid: sid, Claims: map[string]any{"type": "refresh", "gen": gen}})
}

// ask returns the status, X-Revokd-Status and user of the answer, and the cookie that it clears. It asks often enough
// to reach the token cache, and expects the same from Envoy's protocol.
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
func TestRefreshTokenPassesButDoesNotAuthenticate(t *testing.T) {
	t.Parallel()
	f := startGateway(t, gateway.Settings{UserHeader: "X-User", Cookie: "first,second"})
	access, refresh, revoked := f.Mint(devissuer.Params{Sub: "ann"}), refreshToken(f, "s1", 0), refreshToken(f, "s2", 0)
	f.LogOut(t, revoked)
	marked := func(name, value string) []string {
		return []string{"Authorization", f.Mint(devissuer.Params{Sub: "rita", Claims: map[string]any{name: value}})}
	}
	cookies := func(text string) []string { return []string{"Cookie", text} }

	for _, c := range []struct {
		name            string
		headers         []string
		others, require string // the expected answers in all other modes, and in the mode require
	}{
		{"an access token", marked("type", "access"), "200 active rita", "200 active rita"},
		{"as bearer token", []string{"Authorization", "Bearer " + refresh}, "200 none", "401 invalid"},
		{"in quotes", []string{"Authorization", `Token token="` + refresh + `"`}, "200 none", "401 invalid"},
		{"typ", marked("typ", "Refresh"), "200 none", "401 invalid"},
		{"token_type", marked("token_type", "refresh"), "200 none", "401 invalid"},
		{"tokenType", marked("tokenType", "refresh-token"), "200 none", "401 invalid"},
		{"token_use", marked("token_use", "refresh"), "200 none", "401 invalid"},
		{"revoked", []string{"Authorization", "Bearer " + revoked}, "401 revoked", "401 revoked"},
		{"in the URL", []string{"X-Forwarded-Uri", "/?token=" + refresh}, "200 none", "401 required"},
		{"as subprotocol", []string{"Sec-WebSocket-Protocol", "chat, " + refresh}, "200 none", "401 required"},
		{"in a cookie, which stays", cookies("first=" + refresh), "200 none", "401 required"},
		{"before a login", cookies("first=" + refresh + "; second=" + access), "200 active ann", "200 active ann"},
		{"after a login", cookies("first=" + access + "; second=" + refresh), "200 active ann", "200 active ann"},
		{"in one cookie", cookies(`first=["` + refresh + `","` + access + `"]`), "200 active ann", "200 active ann"},
		{
			"revoked, beside an access token", cookies("first=" + access + "; second=" + revoked),
			"401 revoked second", "401 revoked second",
		},
		{
			"as bearer token, beside an access token", append(cookies("first="+access), "Authorization", refresh),
			"200 active ann", "401 invalid",
		},
	} {
		for mode, want := range map[string]string{
			gateway.CheckPath: c.others, gateway.RenewPath: c.others, gateway.OpenPath: c.others,
			gateway.RequirePath: c.require,
		} {
			if got := ask(t, f, mode, c.headers...); got != want {
				t.Errorf("%s: GET %s = %q, want %q", c.name, mode, got, want)
			}
		}
	}
}

// A spent refresh token passes the gateway, so that the application's Rotate detects the reuse and revokes the session.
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

	rotate(spent, "ROTATION_ROTATED")
	rotate(refreshToken(f, "s1", 1), "ROTATION_ROTATED")
	expect(gateway.RequirePath, "401 invalid")
	expect(gateway.CheckPath, "200 none")
	expect(gateway.RenewPath, "200 none")

	rotate(spent, "ROTATION_REUSED")
	expect(gateway.CheckPath, "401 revoked")
}

// With --gateway-verified too, a refresh token does not authenticate a request.
func TestRefreshTokenVerifiedByProxy(t *testing.T) {
	t.Parallel()
	f := startGateway(t, gateway.Settings{Verified: true})
	for mode, want := range map[string]string{gateway.CheckPath: "200 none", gateway.RequirePath: "401 invalid"} {
		if got := ask(t, f, mode, "Authorization", "Bearer "+refreshToken(f, "s1", 0)); got != want {
			t.Errorf("GET %s with a refresh token = %q, want %q", mode, got, want)
		}
	}
}

// While the node is not ready, a refresh token still names no user and does not satisfy the mode require.
func TestRefreshTokenInOutage(t *testing.T) {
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

	cookie := "session=" + f.Mint(devissuer.Params{Sub: "ann"})
	if got := ask(t, f, gateway.OpenPath, "Authorization", refresh, "Cookie", cookie); got != "200 unchecked ann" {
		t.Errorf("GET %s with a refresh and an access token = %q, want 200 unchecked ann", gateway.OpenPath, got)
	}
}
