package oauth_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// Introspection calls a refresh token active only while Rotate would accept it. The access tokens of its session stay
// active, and the session goes on.
func TestSpentRefreshTokenIsInactive(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	refresh := func(sid string, gen int) string {
		return f.Mint(devissuer.Params{Sub: "ann", Sid: sid, Claims: map[string]any{"type": "refresh", "gen": gen}})
	}
	rotate := func(token, grace string) string {
		t.Helper()
		r := f.Post("Rotate", fmt.Sprintf(`{"token":%q,"grace":%q}`, token, grace))
		if r.Field("outcome") != "ROTATION_ROTATED" {
			t.Fatalf("Rotate = %+v, want ROTATION_ROTATED", r)
		}
		return token
	}
	want := func(active bool, name, token string) {
		t.Helper()
		body := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.IntrospectPath, "token="+token,
			"Content-Type", apitest.FormType).Body.String()
		if !strings.Contains(body, fmt.Sprintf(`"active":%t`, active)) {
			t.Errorf("introspection of %s = %s, want active %t", name, body, active)
		}
	}

	sid := rand.Text()
	access := f.Mint(devissuer.Params{Sub: "ann", Sid: sid})
	first, second := rotate(refresh(sid, 0), "30s"), rotate(refresh(sid, 1), "30s")
	unmarked := rotate(f.Mint(devissuer.Params{Sub: "ann"}), "30s")
	patient := rotate(refresh(rand.Text(), 0), "3600s")
	want(false, "a token whose successor is spent", first)

	f.Advance(30 * time.Second)
	want(true, "a token at the end of its grace period", second)
	want(true, "such a token without type and session", unmarked)

	f.Advance(time.Second)
	want(false, "a token after its grace period", second)
	want(false, "such a token without type and session", unmarked)
	want(true, "a token with a long grace period", patient)
	want(true, "the first access token", access)
	want(true, "a token that was never rotated", refresh(rand.Text(), 0))
	want(true, "the newest token", refresh(sid, 2))
	rotate(refresh(sid, 2), "30s")
}

// Introspection answers with the types of RFC 7662, whatever the token has: ids are strings, and times are integers.
func TestIntrospectionHasStandardTypes(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	now := apitest.Noon.Unix()
	for _, c := range []struct{ claim, value, want string }{
		{"sub", `42`, `"42"`},
		{"sub", `123456789012345`, `"123456789012345"`},
		{"sub", `"007"`, `"007"`},
		{"sub", `{"id":42}`, `{"id":42}`},
		{"jti", `42`, `"42"`},
		{"aud", `42`, `"42"`},
		{"aud", `[1,"a"]`, `["1","a"]`},
		{"exp", fmt.Sprint(now+60, ".999"), fmt.Sprint(now + 60)},
		{"iat", fmt.Sprint(now-60, ".5"), fmt.Sprint(now - 60)},
		{"nbf", fmt.Sprint(now-60, ".5"), fmt.Sprint(now - 60)},
	} {
		raw := apitest.Sign(t, fmt.Sprintf(`{%q:%s}`, c.claim, c.value))
		body := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.IntrospectPath, "token="+raw,
			"Content-Type", apitest.FormType).Body.Bytes()
		var got map[string]json.RawMessage
		if err := json.Unmarshal(body, &got); err != nil || string(got[c.claim]) != c.want {
			t.Errorf("introspection with %s %s = %s, want %s there", c.claim, c.value, body, c.want)
		}
	}
}
