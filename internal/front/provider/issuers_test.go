package provider_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

// gatewayAllows reports whether a gateway lets a token pass. Any other answer than 200 and 401 fails the test.
func gatewayAllows(f *apitest.Fixture, raw string) bool {
	f.Helper()
	w := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/gateway/check", "", "Authorization", "Bearer "+raw)
	if w.Code != 200 && w.Code != 401 {
		f.Fatalf("the gateway answers %d %v", w.Code, w.Header())
	}
	return w.Code == 200
}

func fromProvider(f *apitest.Fixture, path, body string, header ...string) int {
	f.Helper()
	w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", path, body, header...)
	f.NoSecrets("an answer", w.Body.String())
	return w.Code
}

func backchannel(f *apitest.Fixture, t *testing.T, claims string) int {
	return fromProvider(f, provider.BackchannelPath, "logout_token="+apitest.Sign(t, "{"+claims+","+logoutEvents+"}"))
}

// issuedAt returns the claims of a token that an issuer makes so long after noon by its own clock.
func issuedAt(d time.Duration) string {
	return fmt.Sprintf(`"iat":%d,"nbf":%[1]d`, apitest.Noon.Add(d).Unix())
}

const (
	logoutEvents   = `"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`
	sessionRevoked = `"header":{"typ":"secevent+jwt"},` +
		`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}`
)

// A logout ends what a session or a user has got until then by the clock of the provider, and nothing later.
func TestLogoutUntilThen(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	for way, send := range map[string]func(id, at string) bool{
		"session": func(id, at string) bool {
			return backchannel(f, t, `"sid":"`+id+`",`+at) == 200
		},
		"user": func(id, at string) bool {
			return backchannel(f, t, `"sub":"`+id+`",`+at) == 200
		},
		"signal": func(id, at string) bool {
			event := apitest.Sign(t, `{"sub_id":{"format":"opaque","id":"`+id+`"},`+at+","+sessionRevoked+"}")
			return fromProvider(f, provider.SignalsPath, event) == 202
		},
		"handed on": func(id, at string) bool {
			return f.Post("Revoke", `{"token":"`+apitest.Sign(t, `{"sid":"`+id+`",`+at+","+logoutEvents+"}")+`"}`).Code == "ok"
		},
	} {
		for _, ahead := range []time.Duration{-time.Minute, 0, 2 * time.Second, 50 * time.Second} {
			id := fmt.Sprint("canary-", way, ahead)
			login := func(d time.Duration) string {
				return apitest.Sign(t, fmt.Sprintf(`{"sub":%q,"sid":%[1]q,%s}`, id, issuedAt(d)))
			}
			if !gatewayAllows(f, login(ahead)) {
				t.Errorf("%s: a new token is refused", id)
			}
			for range 2 {
				taken := send(id, issuedAt(ahead))
				if last, next := gatewayAllows(f, login(ahead)), gatewayAllows(f, login(ahead+time.Second)); !taken || last || !next {
					t.Errorf("%s: taken: %t; the last token passes: %t; the next: %t", id, taken, last, next)
				}
			}
		}
	}
}

// No cutoff can be a minute ahead. A session ends anyway. The logout of a user is no success until it is whole.
func TestProviderFarAhead(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	send := func(who string) int { return backchannel(f, t, who+","+issuedAt(time.Minute)) }
	login := func(who string, d time.Duration) string { return apitest.Sign(t, "{"+who+","+issuedAt(d)+"}") }
	const session, user = `"sid":"canary"`, `"sub":"canary"`
	if got := send(session); got != 200 || gatewayAllows(f, login(session, time.Minute)) {
		t.Errorf("a session: %d", got)
	}
	gatewayAllows(f, login(user, 0))
	if got := send(user); got != 503 || gatewayAllows(f, login(user, 50*time.Second)) {
		t.Errorf("a user: %d", got)
	}
	f.Advance(10 * time.Second)
	if got := send(user); got != 200 || gatewayAllows(f, login(user, time.Minute)) {
		t.Errorf("the same again, later: %d", got)
	}
}

// A cutoff of a user would lock these tokens out, and is refused. That of a session must not be.
func TestLogoutOfUndatedSession(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	raw := apitest.Sign(t, `{"sub":"canary","sid":"canary","iat":null}`)
	before := gatewayAllows(f, raw)
	if got := backchannel(f, t, `"sid":"canary"`); !before || got != 200 || gatewayAllows(f, raw) {
		t.Errorf("%t, %d", before, got)
	}
}

// Okta has several names for a user. Each ends the tokens, whatever the user claim is and whatever the node has seen.
func TestNamesOfOkta(t *testing.T) {
	t.Parallel()
	const org = "https://org.example"
	for _, claim := range []string{"", "uid"} {
		f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, UserClaim: claim},
			token.Issuer{Name: org, LogoutFor: []string{apitest.AppIssuer}, LogoutUser: true})
		gatewayAllows(f, apitest.Sign(t, `{"sub":"0oa-canary"}`)) // of a service
		for n, subject := range []string{
			`{"format":"iss_sub","iss":"` + org + `","sub":"00uID"}`,
			`{"user":{"format":"opaque","id":"00uID"}}`,
			`{"user":{"format":"email","email":"ID@shop.example"},"session":{"format":"opaque","id":"idx1"}}`,
			`{"format":"email","email":"ID@Shop.example"}`,
			`{"format":"account","uri":"acct:ID@shop.example"}`,
			`{"format":"aliases","identifiers":[{"format":"phone_number"},{"format":"opaque","id":"00uID"}]}`,
		} {
			id := fmt.Sprint("canary", n)
			fromProvider(f, provider.SignalsPath, apitest.Sign(t, fmt.Sprintf(`{"iss":%q,"sub_id":%s,%s}`,
				org, strings.ReplaceAll(subject, "ID", id), sessionRevoked)))
			if gatewayAllows(f, apitest.Sign(t, fmt.Sprintf(`{"sub":"%s@shop.example","uid":"00u%[1]s"}`, id))) {
				t.Errorf("user claim %q, %s: the token passes", claim, subject)
			}
		}
	}
}

func TestWebhookWithSharedSecret(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{Provider: "supabase"}})
	raw := apitest.Sign(t, `{"sub":"canary","session_id":"canary-1"}`)
	phone := apitest.Sign(t, `{"sub":"canary","session_id":"canary-2"}`)
	const event = `{"type":"DELETE","schema":"auth","table":"sessions","record":null,"old_record":{"id":"canary-1"}}`
	if got := fromProvider(f, provider.WebhookPath, event, "Authorization", "Bearer canary"); got != 401 || !gatewayAllows(f, raw) {
		t.Errorf("another secret: %d", got)
	}
	for range 2 {
		got := fromProvider(f, provider.WebhookPath, event, "Authorization", "Bearer "+apitest.OtherSecret)
		if got != 204 || gatewayAllows(f, raw) || !gatewayAllows(f, phone) {
			t.Errorf("%d, %t, %t", got, gatewayAllows(f, raw), gatewayAllows(f, phone))
		}
		f.Advance(time.Second)
	}
	if lines := f.AuditOf("write"); len(lines) != 1 || lines[0]["who"] != "issuer:"+apitest.AppIssuer {
		t.Errorf("the audit has %v", lines)
	}
}

// One event that has ended tokens does not make a success of another one in the same list.
func TestWebhookListWithMiss(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})
	raw := apitest.Sign(t, `{"sub":"canary",`+issuedAt(-time.Minute)+`}`)
	if !gatewayAllows(f, raw) {
		t.Fatal("a new token is refused")
	}
	events := fmt.Sprintf(`[{"session":"canary-1","time":%d},{"user":"canary","time":%[1]d}]`, apitest.Noon.Unix())
	if got := fromProvider(f, provider.WebhookPath, events, "Authorization", apitest.OtherSecret); got != 422 || gatewayAllows(f, raw) {
		t.Errorf("%d, and the token of the user passes: %t", got, gatewayAllows(f, raw))
	}
}

// withKeycloak starts a node beside a realm that has these admin events.
func withKeycloak(t *testing.T, recording bool, events string) (f *apitest.Fixture, issuer string) {
	answers := map[string]string{
		"/realms/shop/protocol/openid-connect/token": `{"access_token":"t"}`,
		"/admin/realms/shop/admin-events":            events,
		"/admin/realms/shop/events":                  `[]`,
		"/admin/realms/shop/events/config": fmt.Sprintf(
			`{"eventsEnabled":true,"adminEventsEnabled":%t,"adminEventsDetailsEnabled":true}`, recording),
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, answers[r.URL.Path])
	}))
	t.Cleanup(s.Close)
	issuer = s.URL + "/realms/shop"
	return apitest.WithIssuers(t, token.Issuer{Name: issuer, Keycloak: &token.Keycloak{}}, token.Issuer{Name: apitest.AppIssuer}), issuer
}

// A node that starts finds what has happened before. A realm ends its own tokens only, and needs no confirmation.
func TestKeycloak(t *testing.T) {
	t.Parallel()
	f, realm := withKeycloak(t, true, fmt.Sprintf(`[
		{"id":"2","time":%d,"operationType":"UPDATE","resourceType":"USER","resourcePath":"users/canary-ann",
			"representation":"{\"enabled\":false}"},
		{"id":"1","time":%d,"operationType":"ACTION","resourceType":"REALM","resourcePath":"logout-all"}]`,
		apitest.Noon.Add(-time.Minute).UnixMilli(), apitest.Noon.Add(-time.Hour).UnixMilli()))
	passes := func(issuer, user, client string, d time.Duration) bool {
		return gatewayAllows(f, apitest.Sign(t, fmt.Sprintf(`{"iss":%q,"sub":"canary-%s","azp":%q,%s}`, issuer, user, client, issuedAt(d))))
	}
	apitest.Eventually(t, "both events are carried out", func() bool { return len(f.AuditOf("write")) == 2 })
	if passes(realm, "ann", "web", -time.Minute) || passes(realm, "bob", "web", -time.Hour) {
		t.Error("a token from before its event passes")
	}
	if !passes(realm, "ann", "web", 0) || !passes(realm, "bob", "web", -time.Minute) ||
		!passes(apitest.AppIssuer, "ann", "web", -time.Hour) {
		t.Error("a later token is refused, or one of another issuer")
	}
	l := f.AuditOf("write")[1]
	if l["who"] != "issuer:"+realm || l["method"] != "keycloak-events" || l["target"] != "match" {
		t.Errorf("the audit has %v", l)
	}
	for path, c := range map[string][2]string{
		"/k_logout": {"LOGOUT", "web"}, "/k_push_not_before": {"PUSH_NOT_BEFORE", "app"},
	} {
		before := passes(realm, "bob", c[1], 0)
		got := fromProvider(f, provider.KeycloakPath+path, apitest.Sign(t, fmt.Sprintf(
			`{"iss":null,"iat":null,"exp":null,"expiration":%d,"action":%q,"resource":%q,"notBefore":%d}`,
			apitest.Noon.Unix()+30, c[0], c[1], apitest.Noon.Unix())))
		if !before || got != 204 || passes(realm, "bob", c[1], 0) || !passes(realm, "bob", c[1], time.Second) {
			t.Errorf("%s: %t, %d", path, before, got)
		}
	}
}

func TestKeycloakEventsMissed(t *testing.T) {
	t.Parallel()
	f, _ := withKeycloak(t, false, "[]")
	apitest.Eventually(t, "the status says so", func() bool {
		return strings.Contains(f.Post("Status", `{}`).Field("notes"), "keycloak_events")
	})
	text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
	if !regexp.MustCompile(`outcome="unread"} [1-9]`).MatchString(text) {
		t.Error("the metric does not say so")
	}
}

func TestSignalsMissed(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	event := apitest.Sign(t, `{"header":{"typ":"secevent+jwt"},"sub_id":{"format":"opaque","id":"s"},"events":{`+
		`"https://schemas.openid.net/secevent/ssf/event-type/stream-updated":{"status":"disabled"}},`+issuedAt(0)+"}")
	if got := fromProvider(f, provider.SignalsPath, event); got != 202 {
		t.Fatalf("POST stream-updated = %d, want 202", got)
	}

	apitest.Eventually(t, "the status says so, and the metric of the alert keeps rising", func() bool {
		text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
		return regexp.MustCompile(`outcome="unread"} ([2-9]|\d\d)`).MatchString(text) &&
			strings.Contains(f.Post("Status", `{}`).Field("notes"), "has disabled the stream")
	})
}

// A logout counts as carried out only if it can match a token.
func TestLogoutThatMatchesNothing(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})
	for event, age := range map[string]time.Duration{"session": 0, "user": 1000 * time.Hour} {
		body := fmt.Sprintf(`{%q:"canary","time":%d}`, event, apitest.Noon.Add(-age).Unix())
		if got := fromProvider(f, provider.WebhookPath, body, "Authorization", apitest.OtherSecret); got != 204 {
			t.Fatal(event, got)
		}
	}
	if notes := f.Post("Status", `{}`).Field("notes"); !strings.Contains(notes, "1 carried out, 0 not") {
		t.Errorf("an event that is older than all tokens: %s", notes)
	}
	gatewayAllows(f, apitest.Sign(t, `{"sub":"canary",`+issuedAt(-time.Minute)+`}`))
	apitest.Eventually(t, "the first token shows that tokens name no session", func() bool {
		notes := f.Post("Status", `{}`).Field("notes")
		return strings.Contains(notes, "0 carried out, 1 not") && strings.Contains(notes, "unnamed_sessions")
	})
}

// A node whose provider has never answered is not ready. Its revocations, which replicas need, are served anyway.
func TestNotReadyWithoutKeys(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { // nothing is fetched: the verifier does not run
		c.Issuer = func(i *token.Issuer) { i.KeysJSON, i.JWKSURL = nil, "https://id.example/keys" }
	})
	res := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/readyz", "")
	if res.Code != http.StatusServiceUnavailable || !strings.Contains(res.Body.String(), "no issuer has keys") {
		t.Errorf("%d %s", res.Code, res.Body)
	}
	if r := f.Post("Revoke", `{"who":{"user":"canary"}}`); r.Field("outcome") != "OUTCOME_REVOKED" || len(f.Node.Ready()) > 0 {
		t.Error(r, f.Node.Ready())
	}
}
