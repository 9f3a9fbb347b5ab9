package provider_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// Which tokens without a session end with one depends on whether the issuer's logins name theirs.
func TestSessionLogoutTellsSessionlessTokensApart(t *testing.T) {
	t.Parallel()
	expires := func(d time.Duration) string { return fmt.Sprint(`"exp":`, apitest.Noon.Add(d).Unix()) }
	tokens := map[string]string{
		"login":   `"sid":"s1"`,
		"access":  expires(24*time.Hour - time.Minute),
		"API":     expires(80 * 24 * time.Hour),
		"endless": `"exp":null`,
		"refresh": `"type":"refresh"`,
		"undated": `"iat":null`,
	}
	sign := func(name string) string { return apitest.Sign(t, `{"sub":"ann",`+tokens[name]+`}`) }
	clerk := fmt.Sprintf(`{"type":"session.ended","timestamp":%d,"data":{"id":"s1","user_id":"ann"}}`,
		apitest.Noon.Unix())

	for name, c := range map[string]struct {
		claim         string
		seen, revoked []string
	}{
		"no token seen": {"", nil, []string{"login", "access", "API", "endless", "refresh"}},
		"no sid seen":   {"", []string{"access", "undated"}, []string{"login", "access", "API", "endless", "refresh"}},
		"sessions seen": {"", []string{"login"}, []string{"login", "access"}},
		"all seen":      {"", []string{"login", "access", "API", "refresh", "undated"}, []string{"login", "access"}},
		"sid is stated": {"sid", nil, []string{"login"}},
	} {
		for _, path := range []string{provider.BackchannelPath, provider.WebhookPath} {
			f := apitest.WithIssuers(t, token.Issuer{
				Name: apitest.AppIssuer, SessionClaim: c.claim, MaxTokenLifetime: 90 * 24 * time.Hour,
				Webhook: &token.Webhook{Provider: "clerk"},
			})
			for _, seen := range c.seen {
				gatewayAllows(f, sign(seen))
			}

			body := clerk
			if path == provider.BackchannelPath {
				body = "logout_token=" + apitest.Sign(t, `{"sub":"ann","sid":"s1",`+issuedAt(0)+`,`+logoutEvents+`}`)
			}
			if got := postAsProvider(f, path, body, "Authorization", apitest.OtherSecret); got >= 300 {
				t.Fatalf("%s: POST %s = %d, want a success", name, path, got)
			}
			for kind := range tokens {
				if got, want := !gatewayAllows(f, sign(kind)), slices.Contains(c.revoked, kind); got != want {
					t.Errorf("%s, %s: the %s token is revoked: %t, want %t", name, path, kind, got, want)
				}
			}
		}
	}
}

// If tokens have neither a session nor iat, the logout fails and does not lock the user out.
func TestSessionLogoutOfUndatedTokensFails(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	undated := apitest.Sign(t, `{"sub":"ann","iat":null}`)
	gatewayAllows(f, undated)
	if got := sendLogoutToken(f, t, `"sub":"ann","sid":"s1",`+issuedAt(0)); got != http.StatusBadRequest {
		t.Errorf("logout = %d, want 400", got)
	}
	if !gatewayAllows(f, undated) {
		t.Error("tokens without iat are rejected, and so are those of the next login")
	}
}
