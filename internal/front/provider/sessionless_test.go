package provider_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// The end of a session also revokes its user's earlier tokens that name no session, by whichever message it arrives.
func TestSessionLogoutRevokesTokensWithoutSession(t *testing.T) {
	t.Parallel()
	noon := apitest.Noon.Unix()
	logoutToken := apitest.Sign(t, `{"sub":"ann","sid":"s1",`+issuedAt(0)+`,`+logoutEvents+`}`)
	signal := apitest.Sign(t, `{`+issuedAt(0)+`,`+sessionRevoked+`,"sub_id":{"format":"complex",`+
		`"session":{"format":"opaque","id":"s1"},"user":{"format":"opaque","id":"ann"}}}`)
	event := fmt.Sprintf(`{"user":"ann","session":"s1","time":%d}`, noon)
	clerk := fmt.Sprintf(`{"type":"session.ended","timestamp":%d,"data":{"id":"s1","user_id":"ann"}}`, noon)
	rules := []token.WebhookRule{{User: "/user", Session: "/session", Time: "/time"}}

	for name, c := range map[string]struct {
		path, body string
		webhook    token.Webhook
	}{
		"back channel":   {path: provider.BackchannelPath, body: "logout_token=" + logoutToken},
		"Revoke":         {body: `{"token":"` + logoutToken + `"}`},
		"Shared Signals": {path: provider.SignalsPath, body: signal},
		"webhook":        {path: provider.WebhookPath, body: event},
		"webhook rule":   {provider.WebhookPath, event, token.Webhook{Rules: rules}},
		"Clerk":          {provider.WebhookPath, clerk, token.Webhook{Provider: "clerk"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &c.webhook})
			gatewayAllows(f, apitest.Sign(t, `{"sub":"ann"}`)) // all tokens that the node has seen lack sid

			if c.path == "" {
				if r := f.Post("Revoke", c.body); r.Code != "ok" {
					t.Fatalf("Revoke = %s, want ok", r.Text)
				}
			} else if got := postAsProvider(f, c.path, c.body, "Authorization", apitest.OtherSecret); got >= 300 {
				t.Fatalf("POST %s = %d, want a success", c.path, got)
			}
			if notes := f.Post("Status", `{}`).Field("notes"); strings.Contains(notes, "provider_logouts_refused") {
				t.Errorf("the status notes are %s, want no refused logout", notes)
			}

			for claims, want := range map[string]bool{
				`"sub":"ann"`:                            false,
				`"sub":"ann","sid":"s1"`:                 false,
				`"sub":"ann","sid":"s2"`:                 true,
				`"sub":"ann","session_id":"s2"`:          true,
				`"sub":"ann",` + issuedAt(2*time.Second): true,
				`"sub":"bob"`:                            true,
			} {
				if got := gatewayAllows(f, apitest.Sign(t, "{"+claims+"}")); got != want {
					t.Errorf("the token with %s is accepted: %t, want %t", claims, got, want)
				}
			}
		})
	}
}

// Tokens that name their session in a configured claim have no sid, and yet the user's other sessions stay.
func TestSessionLogoutRespectsSessionClaim(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, SessionClaim: "login"})
	if got := sendLogoutToken(f, t, `"sub":"ann","sid":"s1",`+issuedAt(0)); got != http.StatusOK {
		t.Fatalf("logout = %d, want 200", got)
	}
	for session, want := range map[string]bool{"s1": false, "s2": true} {
		if got := gatewayAllows(f, apitest.Sign(t, `{"sub":"ann","login":"`+session+`"}`)); got != want {
			t.Errorf("the token of %s is accepted: %t, want %t", session, got, want)
		}
	}
}

// A logout token for another client is refused, and revokes only that client's tokens.
func TestLogoutTokenOfAnotherClient(t *testing.T) {
	t.Parallel()
	for aud, want := range map[string]string{
		`"shop"`:         "200, shop false, quiz false",
		`["x","portal"]`: "200, shop false, quiz false",
		`"quiz"`:         "400, shop true, quiz false",
		`null`:           "400, shop true, quiz true",
	} {
		for _, who := range []string{`"sub":"ann"`, `"sub":"ann","sid":"s1"`} {
			f := apitest.WithIssuers(t, token.Issuer{
				Name: apitest.AppIssuer, Audiences: []string{"shop"}, LogoutAudiences: []string{"portal"},
			})
			got := fmt.Sprint(sendLogoutToken(f, t, who+`,"aud":`+aud+`,`+issuedAt(0)))
			for _, client := range []string{"shop", "quiz"} {
				raw := apitest.Sign(t, `{"sub":"ann","azp":"`+client+`"}`)
				got += fmt.Sprint(", ", client, " ", gatewayAllows(f, raw))
			}
			advised := strings.Contains(f.Logs.String(), "logout_audiences")
			if got != want || advised != strings.HasPrefix(want, "400") {
				t.Errorf("logout of %s for %s = %s, with advice in the log: %t; want %s", who, aud, got, advised, want)
			}
		}
	}
}
