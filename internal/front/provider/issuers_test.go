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
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
)

// gatewayAllows reports whether a gateway lets a token pass. Any other answer than 200 and 401 fails the test.
func gatewayAllows(f *apitest.Fixture, raw string) bool {
	f.Helper()
	w := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/gateway/check", "", "Authorization", "Bearer "+raw)
	if w.Code != 200 && w.Code != 401 {
		f.Fatalf("GET /gateway/check = %d %v, want 200 or 401", w.Code, w.Header())
	}
	return w.Code == 200
}

// postAsProvider passes a provider's POST to the node's handler, and returns the status.
func postAsProvider(f *apitest.Fixture, path, body string, header ...string) int {
	f.Helper()
	w := f.ServeFrom("POST", "203.0.113.9:443", "shop.example", path, body, header...)
	f.NoSecrets("an answer", w.Body.String())
	return w.Code
}

// sendLogoutToken posts a back-channel logout token with these JSON members, and returns the HTTP status.
func sendLogoutToken(f *apitest.Fixture, t *testing.T, claims string) int {
	return postAsProvider(f, provider.BackchannelPath, "logout_token="+apitest.Sign(t, "{"+claims+","+logoutEvents+"}"))
}

// issuedAt returns the iat and nbf claims of a token that is issued d after noon.
func issuedAt(d time.Duration) string {
	return fmt.Sprintf(`"iat":%d,"nbf":%[1]d`, apitest.Noon.Add(d).Unix())
}

const (
	logoutEvents   = `"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`
	sessionRevoked = `"header":{"typ":"secevent+jwt"},` +
		`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}`
)

// Each kind of logout revokes the tokens issued up to its time on the provider's clock, and no later ones.
func TestLogoutCutoffFollowsProviderClock(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})

	// Each function sends a logout of id with the time claims at, and reports whether the node has accepted it.
	for way, send := range map[string]func(id, at string) bool{
		"session": func(id, at string) bool {
			return sendLogoutToken(f, t, `"sid":"`+id+`",`+at) == 200
		},
		"user": func(id, at string) bool {
			return sendLogoutToken(f, t, `"sub":"`+id+`",`+at) == 200
		},
		"signal": func(id, at string) bool {
			event := apitest.Sign(t, `{"sub_id":{"format":"opaque","id":"`+id+`"},`+at+","+sessionRevoked+"}")
			return postAsProvider(f, provider.SignalsPath, event) == 202
		},
		"via Revoke": func(id, at string) bool {
			return f.Post("Revoke", `{"token":"`+apitest.Sign(t,
				`{"sid":"`+id+`",`+at+","+logoutEvents+"}")+`"}`).Code == "ok"
		},
	} {
		// ahead is how far the provider's clock is ahead of the node's.
		for _, ahead := range []time.Duration{-time.Minute, 0, 2 * time.Second, 50 * time.Second} {
			id := fmt.Sprint("canary-", way, ahead)
			login := func(d time.Duration) string {
				return apitest.Sign(t, fmt.Sprintf(`{"sub":%q,"sid":%[1]q,%s}`, id, issuedAt(d)))
			}

			if !gatewayAllows(f, login(ahead)) {
				t.Errorf("%s: the gateway refuses a token before the logout, want it allowed", id)
			}

			// The logout has the same effect if it is delivered twice.
			for range 2 {
				taken := send(id, issuedAt(ahead))
				if last, next := gatewayAllows(f, login(ahead)), gatewayAllows(f, login(ahead+time.Second)); !taken || last || !next {
					t.Errorf("%s: accepted: %t, last token allowed: %t, next: %t; want true, false, true",
						id, taken, last, next)
				}
			}
		}
	}
}

// A node limits how far into the future it revokes tokens, and a logout dated a minute ahead exceeds that limit. For a
// session, it revokes the whole session instead. For a user, it revokes as much as it can and answers 503, so that the
// provider retries.
func TestFastProviderClockRevokesSessionAndRetriesUser(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	send := func(who string) int { return sendLogoutToken(f, t, who+","+issuedAt(time.Minute)) }
	login := func(who string, d time.Duration) string { return apitest.Sign(t, "{"+who+","+issuedAt(d)+"}") }
	const session, user = `"sid":"canary"`, `"sub":"canary"`

	if got := send(session); got != 200 || gatewayAllows(f, login(session, time.Minute)) {
		t.Errorf("logout of a session = %d, want 200 and its token refused", got)
	}

	// Let the node see a token with sub, so that it knows that a user's logout can match.
	gatewayAllows(f, login(user, 0))
	if got := send(user); got != 503 || gatewayAllows(f, login(user, 50*time.Second)) {
		t.Errorf("logout of a user = %d, want 503 and the user's older token refused", got)
	}

	// Ten seconds later the cutoff is within the limit, so the provider's retry succeeds.
	f.Advance(10 * time.Second)
	if got := send(user); got != 200 || gatewayAllows(f, login(user, time.Minute)) {
		t.Errorf("retried logout of the user = %d, want 200 and the newest token refused", got)
	}
}

// A session's logout is accepted even if tokens have no iat, and revokes them. Unlike a user's logout, it cannot lock
// the user out, because the next login gets a new session.
func TestSessionLogoutRevokesTokensWithoutIAT(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	raw := apitest.Sign(t, `{"sub":"canary","sid":"canary","iat":null}`)
	before := gatewayAllows(f, raw)
	if got := sendLogoutToken(f, t, `"sid":"canary"`); !before || got != 200 || gatewayAllows(f, raw) {
		t.Errorf("logout = %d, token allowed before: %t; want 200, true, and the token refused now", got, before)
	}
}

// Okta names a user in several formats. Each revokes the user's tokens, whichever user claim is configured.
func TestEveryOktaSubjectFormatRevokesUser(t *testing.T) {
	t.Parallel()
	const org = "https://org.example"
	for _, claim := range []string{"", "uid"} {
		// As at Okta, the organization sends the events, and another issuer signs the tokens. A token has the user's
		// email address in sub, and an id that begins with "00u" in uid.
		f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, UserClaim: claim},
			token.Issuer{Name: org, LogoutFor: []string{apitest.AppIssuer}, LogoutUser: true})
		gatewayAllows(f, apitest.Sign(t, `{"sub":"0oa-canary"}`)) // the node has seen only a service's token
		for n, subject := range []string{
			`{"format":"iss_sub","iss":"` + org + `","sub":"00uID"}`,
			`{"user":{"format":"opaque","id":"00uID"}}`,
			`{"user":{"format":"email","email":"ID@shop.example"},"session":{"format":"opaque","id":"idx1"}}`,
			`{"format":"email","email":"ID@Shop.example"}`,
			`{"format":"account","uri":"acct:ID@shop.example"}`,
			`{"format":"aliases","identifiers":[{"format":"phone_number"},{"format":"opaque","id":"00uID"}]}`,
		} {
			id := fmt.Sprint("canary", n)
			postAsProvider(f, provider.SignalsPath, apitest.Sign(t, fmt.Sprintf(`{"iss":%q,"sub_id":%s,%s}`,
				org, strings.ReplaceAll(subject, "ID", id), sessionRevoked)))
			if gatewayAllows(f, apitest.Sign(t, fmt.Sprintf(`{"sub":"%s@shop.example","uid":"00u%[1]s"}`, id))) {
				t.Errorf("user claim %q: the token is allowed after an event for %s, want it refused", claim, subject)
			}
		}
	}
}

// A webhook with the right secret in Authorization revokes its session, and is audited once even if it is repeated. One
// with a wrong secret gets 401, and other sessions stay active.
func TestWebhookWithSharedSecretRevokesSession(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{Provider: "supabase"}})
	raw := apitest.Sign(t, `{"sub":"canary","session_id":"canary-1"}`)
	phone := apitest.Sign(t, `{"sub":"canary","session_id":"canary-2"}`)
	const event = `{"type":"DELETE","schema":"auth","table":"sessions","record":null,"old_record":{"id":"canary-1"}}`

	if got := postAsProvider(f, provider.WebhookPath, event, "Authorization", "Bearer canary"); got != 401 ||
		!gatewayAllows(f, raw) {
		t.Errorf("webhook with a wrong secret = %d, want 401 and the token still allowed", got)
	}

	for range 2 {
		got := postAsProvider(f, provider.WebhookPath, event, "Authorization", "Bearer "+apitest.OtherSecret)
		if got != 204 || gatewayAllows(f, raw) || !gatewayAllows(f, phone) {
			t.Errorf("webhook = %d, its session allowed: %t, the other: %t; want 204, false, true",
				got, gatewayAllows(f, raw), gatewayAllows(f, phone))
		}
		f.Advance(time.Second)
	}

	if lines := f.AuditOf("write"); len(lines) != 1 || lines[0]["who"] != "issuer:"+apitest.AppIssuer {
		t.Errorf("the audited writes are %v, want one by the issuer", lines)
	}
}

// If one event of a list matches no token, the webhook gets an error, although the other events take effect.
func TestWebhookFailsIfOneEventMatchesNoToken(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})

	// The only token that the node checks has no sid. It concludes that the session event below cannot match any token.
	raw := apitest.Sign(t, `{"sub":"canary",`+issuedAt(-time.Minute)+`}`)
	if !gatewayAllows(f, raw) {
		t.Fatal("the gateway refuses a token before the webhook, want it allowed")
	}

	events := fmt.Sprintf(`[{"session":"canary-1","time":%d},{"user":"canary","time":%[1]d}]`, apitest.Noon.Unix())
	if got := postAsProvider(f, provider.WebhookPath, events, "Authorization", apitest.OtherSecret); got != 422 ||
		gatewayAllows(f, raw) {
		t.Errorf("webhook = %d, user's token allowed: %t; want 422, false", got, gatewayAllows(f, raw))
	}
}

// withKeycloak starts a node that polls a fake realm with these admin events. recording says whether the realm's
// settings have admin events switched on.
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
	return apitest.WithIssuers(t, token.Issuer{Name: issuer, Keycloak: &token.Keycloak{}},
		token.Issuer{Name: apitest.AppIssuer}), issuer
}

// A node applies the events from before its start, and the actions that Keycloak pushes. They revoke only earlier
// tokens of their own realm.
func TestKeycloakEventsAndActionsRevokeTokens(t *testing.T) {
	t.Parallel()
	f, realm := withKeycloak(t, true, fmt.Sprintf(`[
		{"id":"2","time":%d,"operationType":"UPDATE","resourceType":"USER","resourcePath":"users/canary-ann",
			"representation":"{\"enabled\":false}"},
		{"id":"1","time":%d,"operationType":"ACTION","resourceType":"REALM","resourcePath":"logout-all"}]`,
		apitest.Noon.Add(-time.Minute).UnixMilli(), apitest.Noon.Add(-time.Hour).UnixMilli()))
	passes := func(issuer, user, client string, d time.Duration) bool {
		return gatewayAllows(f, apitest.Sign(t,
			fmt.Sprintf(`{"iss":%q,"sub":"canary-%s","azp":%q,%s}`, issuer, user, client, issuedAt(d))))
	}

	// Ann was disabled a minute ago, and the whole realm was logged out an hour ago.
	wait.ForSuccess(t, 20*time.Second, "both events are carried out", func() error {
		if lines := f.AuditOf("write"); len(lines) != 2 {
			return fmt.Errorf("the audited writes are %v, want 2", lines)
		}
		return nil
	})
	for _, c := range []struct {
		issuer, user string
		age          time.Duration
		wantAllowed  bool
	}{
		{issuer: realm, user: "ann", age: time.Minute, wantAllowed: false},
		{issuer: realm, user: "bob", age: time.Hour, wantAllowed: false},
		{issuer: realm, user: "ann", age: 0, wantAllowed: true},
		{issuer: realm, user: "bob", age: time.Minute, wantAllowed: true},
		{issuer: apitest.AppIssuer, user: "ann", age: time.Hour, wantAllowed: true},
	} {
		if got := passes(c.issuer, c.user, "web", -c.age); got != c.wantAllowed {
			t.Errorf("gatewayAllows(%s of %s, issued %s ago) = %t, want %t",
				c.user, c.issuer, c.age, got, c.wantAllowed)
		}
	}

	// The audit log names the realm as the author.
	l := f.AuditOf("write")[1]
	if l["who"] != "issuer:"+realm || l["method"] != "keycloak-events" || l["target"] != "match" {
		t.Errorf("the audited write is %v, want a match by the realm, with the method keycloak-events", l)
	}

	// Keycloak also pushes actions, each for one client.
	for path, c := range map[string]struct{ action, client string }{
		"/k_logout": {"LOGOUT", "web"}, "/k_push_not_before": {"PUSH_NOT_BEFORE", "app"},
	} {
		before := passes(realm, "bob", c.client, 0)
		got := postAsProvider(f, provider.KeycloakPath+path, apitest.Sign(t, fmt.Sprintf(
			`{"iss":null,"iat":null,"exp":null,"expiration":%d,"action":%q,"resource":%q,"notBefore":%d}`,
			apitest.Noon.Unix()+30, c.action, c.client, apitest.Noon.Unix())))
		if !before || got != 204 || passes(realm, "bob", c.client, 0) || !passes(realm, "bob", c.client, time.Second) {
			t.Errorf("POST %s = %d, token allowed before: %t; want 204, true, and only later tokens allowed",
				path, got, before)
		}
	}
}

// If a realm does not save admin events, the node's status and metrics report that events are missed.
func TestUnsavedAdminEventsAreReportedAsMissed(t *testing.T) {
	t.Parallel()
	f, _ := withKeycloak(t, false, "[]")
	wait.ForSuccess(t, 20*time.Second, "the status reports missed events", func() error {
		notes := f.Post("Status", `{}`).Field("notes")
		if !strings.Contains(notes, "keycloak_events") {
			return fmt.Errorf("the status notes are %s, want 'keycloak_events'", notes)
		}
		return nil
	})
	text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
	if !regexp.MustCompile(`outcome="unread"} [1-9]`).MatchString(text) {
		t.Errorf("GET /metrics = %s, want a count above 0 for the outcome unread", text)
	}
}

// If a provider disables its Shared Signals stream, the node's status and metrics report that events are missed.
func TestDisabledSignalsStreamIsReported(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	event := apitest.Sign(t, `{"header":{"typ":"secevent+jwt"},"sub_id":{"format":"opaque","id":"s"},"events":{`+
		`"https://schemas.openid.net/secevent/ssf/event-type/stream-updated":{"status":"disabled"}},`+issuedAt(0)+"}")
	if got := postAsProvider(f, provider.SignalsPath, event); got != 202 {
		t.Fatalf("POST stream-updated = %d, want 202", got)
	}

	// An alert fires only while the counter of unread events rises, so the one message must raise it more than once.
	wait.ForSuccess(t, 20*time.Second, "the status says so, and the metric of the alert keeps rising", func() error {
		text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
		if !regexp.MustCompile(`outcome="unread"} ([2-9]|\d\d)`).MatchString(text) {
			return fmt.Errorf("GET /metrics = %s, want at least 2 for the outcome unread", text)
		}
		notes := f.Post("Status", `{}`).Field("notes")
		if !strings.Contains(notes, "has disabled the stream") {
			return fmt.Errorf("the status notes are %s, want 'has disabled the stream'", notes)
		}
		return nil
	})
}

// The node's status counts a provider's logout as "carried out" only if it can match a token.
func TestLogoutMatchingNoTokenDoesNotCountAsDone(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})

	// The user's logout is so old that all its tokens have expired, so only the session's logout is counted.
	for event, age := range map[string]time.Duration{"session": 0, "user": 1000 * time.Hour} {
		body := fmt.Sprintf(`{%q:"canary","time":%d}`, event, apitest.Noon.Add(-age).Unix())
		if got := postAsProvider(f, provider.WebhookPath, body, "Authorization", apitest.OtherSecret); got != 204 {
			t.Fatalf("webhook for a %s = %d, want 204", event, got)
		}
	}
	if notes := f.Post("Status", `{}`).Field("notes"); !strings.Contains(notes, "1 carried out, 0 not") {
		t.Errorf("the status notes are %s, want \"1 carried out, 0 not\"", notes)
	}

	// The first token that the node sees has no session id, so the session's logout is recounted as failed.
	gatewayAllows(f, apitest.Sign(t, `{"sub":"canary",`+issuedAt(-time.Minute)+`}`))
	wait.ForSuccess(t, 20*time.Second, "the first token shows that tokens name no session", func() error {
		notes := f.Post("Status", `{}`).Field("notes")
		if !strings.Contains(notes, "0 carried out, 1 not") || !strings.Contains(notes, "names a session") {
			return fmt.Errorf("the status notes are %s, want '0 carried out, 1 not' and the reason", notes)
		}
		return nil
	})
}

// A node that has no issuer's keys fails its readiness probe, but still accepts revocations.
func TestNotReadyWithoutKeys(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { // nothing is fetched: the verifier does not run
		c.Issuer = func(i *token.Issuer) { i.KeysJSON, i.JWKSURL = nil, "https://id.example/keys" }
	})
	res := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/readyz", "")
	if res.Code != http.StatusServiceUnavailable || !strings.Contains(res.Body.String(), "no issuer has keys") {
		t.Errorf("GET /readyz = %d %s, want 503 and \"no issuer has keys\"", res.Code, res.Body)
	}

	if r := f.Post("Revoke", `{"who":{"user":"canary"}}`); r.Field("outcome") != "OUTCOME_REVOKED" ||
		len(f.Node.Ready()) > 0 {
		t.Errorf("Revoke = %v and Node.Ready() = %v, want OUTCOME_REVOKED and no reasons", r, f.Node.Ready())
	}
}
