package edge

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/token"
)

const otherSecret = "canary-0123456789abcdef0123456789"

// withIssuers starts a node whose issuers sign with appSecret. Their other files have otherSecret.
func withIssuers(t *testing.T, issuers ...token.Issuer) *fixture {
	file := func(secret string) string {
		path := filepath.Join(t.TempDir(), "secret.txt")
		if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for n := range issuers {
		i := &issuers[n]
		if i.SecretFiles = []string{file(appSecret)}; i.Webhook != nil {
			i.Webhook.SecretFiles = []string{file(otherSecret)}
		}
		if i.Keycloak != nil {
			i.Keycloak.SecretFile = file(otherSecret)
		}
	}
	return start(t, func(c *setup) { c.tokens.Issuers = issuers })
}

// passes reports whether a gateway lets a token pass. Any other answer than 200 and 401 fails the test.
func (f *fixture) passes(raw string) bool {
	f.Helper()
	w := f.ask("GET", local, "localhost", "/gateway/check", "", "Authorization", "Bearer "+raw)
	if w.Code != 200 && w.Code != 401 {
		f.Fatalf("the gateway answers %d %v", w.Code, w.Header())
	}
	return w.Code == 200
}

func (f *fixture) fromProvider(path, body string, header ...string) int {
	f.Helper()
	w := f.ask("POST", "203.0.113.9:443", "shop.example", path, body, header...)
	f.clean("an answer", w.Body.String())
	return w.Code
}

func (f *fixture) backchannel(t *testing.T, claims string) int {
	return f.fromProvider(provider.BackchannelPath, "logout_token="+signed(t, "{"+claims+","+logoutEvents+"}"))
}

// issuedAt returns the claims of a token that an issuer makes so long after noon by its own clock.
func issuedAt(d time.Duration) string {
	return fmt.Sprintf(`"iat":%d,"nbf":%[1]d`, noon.Add(d).Unix())
}

const (
	logoutEvents   = `"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`
	sessionRevoked = `"header":{"typ":"secevent+jwt"},` +
		`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}`
)

// A logout ends what a session or a user has got until then by the clock of the provider, and nothing later.
func TestLogoutUntilThen(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer})
	for way, send := range map[string]func(id, at string) bool{
		"session": func(id, at string) bool {
			return f.backchannel(t, `"sid":"`+id+`",`+at) == 200
		},
		"user": func(id, at string) bool {
			return f.backchannel(t, `"sub":"`+id+`",`+at) == 200
		},
		"signal": func(id, at string) bool {
			event := signed(t, `{"sub_id":{"format":"opaque","id":"`+id+`"},`+at+","+sessionRevoked+"}")
			return f.fromProvider(provider.SignalsPath, event) == 202
		},
		"handed on": func(id, at string) bool {
			return f.post("Revoke", `{"token":"`+signed(t, `{"sid":"`+id+`",`+at+","+logoutEvents+"}")+`"}`).code == "ok"
		},
	} {
		for _, ahead := range []time.Duration{-time.Minute, 0, 2 * time.Second, 50 * time.Second} {
			id := fmt.Sprint("canary-", way, ahead)
			login := func(d time.Duration) string {
				return signed(t, fmt.Sprintf(`{"sub":%q,"sid":%[1]q,%s}`, id, issuedAt(d)))
			}
			if !f.passes(login(ahead)) {
				t.Errorf("%s: a new token is refused", id)
			}
			for range 2 {
				taken := send(id, issuedAt(ahead))
				if last, next := f.passes(login(ahead)), f.passes(login(ahead+time.Second)); !taken || last || !next {
					t.Errorf("%s: taken: %t; the last token passes: %t; the next: %t", id, taken, last, next)
				}
			}
		}
	}
}

// No cutoff can be a minute ahead. A session ends anyway. The logout of a user is no success until it is whole.
func TestProviderFarAhead(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer})
	send := func(who string) int { return f.backchannel(t, who+","+issuedAt(time.Minute)) }
	login := func(who string, d time.Duration) string { return signed(t, "{"+who+","+issuedAt(d)+"}") }
	const session, user = `"sid":"canary"`, `"sub":"canary"`
	if got := send(session); got != 200 || f.passes(login(session, time.Minute)) {
		t.Errorf("a session: %d", got)
	}
	f.passes(login(user, 0))
	if got := send(user); got != 503 || f.passes(login(user, 50*time.Second)) {
		t.Errorf("a user: %d", got)
	}
	f.advance(10 * time.Second)
	if got := send(user); got != 200 || f.passes(login(user, time.Minute)) {
		t.Errorf("the same again, later: %d", got)
	}
}

// A cutoff of a user would lock these tokens out, and is refused. That of a session must not be.
func TestLogoutOfUndatedSession(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer})
	raw := signed(t, `{"sub":"canary","sid":"canary","iat":null}`)
	before := f.passes(raw)
	if got := f.backchannel(t, `"sid":"canary"`); !before || got != 200 || f.passes(raw) {
		t.Errorf("%t, %d", before, got)
	}
}

// Okta has several names for a user. Each ends the tokens, whatever the user claim is and whatever the node has seen.
func TestNamesOfOkta(t *testing.T) {
	const org = "https://org.example"
	for _, claim := range []string{"", "uid"} {
		f := withIssuers(t, token.Issuer{Name: appIssuer, UserClaim: claim},
			token.Issuer{Name: org, LogoutFor: []string{appIssuer}, LogoutUser: true})
		f.passes(signed(t, `{"sub":"0oa-canary"}`)) // of a service
		for n, subject := range []string{
			`{"format":"iss_sub","iss":"` + org + `","sub":"00uID"}`,
			`{"user":{"format":"opaque","id":"00uID"}}`,
			`{"user":{"format":"email","email":"ID@shop.example"},"session":{"format":"opaque","id":"idx1"}}`,
			`{"format":"email","email":"ID@Shop.example"}`,
			`{"format":"account","uri":"acct:ID@shop.example"}`,
			`{"format":"aliases","identifiers":[{"format":"phone_number"},{"format":"opaque","id":"00uID"}]}`,
		} {
			id := fmt.Sprint("canary", n)
			f.fromProvider(provider.SignalsPath, signed(t, fmt.Sprintf(`{"iss":%q,"sub_id":%s,%s}`,
				org, strings.ReplaceAll(subject, "ID", id), sessionRevoked)))
			if f.passes(signed(t, fmt.Sprintf(`{"sub":"%s@shop.example","uid":"00u%[1]s"}`, id))) {
				t.Errorf("user claim %q, %s: the token passes", claim, subject)
			}
		}
	}
}

// 200 would tell an application that its refresh token has ended.
func TestRevokeWhatCannotBeVerified(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer, Algorithms: []string{"HS256", "RS256"}, Audiences: []string{"shop"}})
	forged := func(claims string) string { raw := signed(t, claims); return raw[:len(raw)-7] + "AAAAAAA" }
	for name, form := range map[string]url.Values{
		"of Keycloak":               {"token": {signed(t, `{"header":{"alg":"HS512"},"typ":"Refresh"}`)}},
		"for the provider":          {"token": {signed(t, `{"aud":"`+appIssuer+`"}`)}},
		"with a secret of its own":  {"token": {forged(`{"type":"refresh"}`)}},
		"the same, known by a hint": {"token": {forged(`{}`)}, "token_type_hint": {"refresh_token"}},
	} {
		res, text := f.sendForm(oauth.RevokePath, form)
		if res.StatusCode != 400 || !strings.Contains(text, "unsupported_token_type") {
			t.Errorf("%s: %s %s", name, res.Status, text)
		}
	}
}

func TestWebhookWithSharedSecret(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer, Webhook: &token.Webhook{Provider: "supabase"}})
	raw := signed(t, `{"sub":"canary","session_id":"canary-1"}`)
	phone := signed(t, `{"sub":"canary","session_id":"canary-2"}`)
	const event = `{"type":"DELETE","schema":"auth","table":"sessions","record":null,"old_record":{"id":"canary-1"}}`
	if got := f.fromProvider(provider.WebhookPath, event, "Authorization", "Bearer canary"); got != 401 || !f.passes(raw) {
		t.Errorf("another secret: %d", got)
	}
	for range 2 {
		got := f.fromProvider(provider.WebhookPath, event, "Authorization", "Bearer "+otherSecret)
		if got != 204 || f.passes(raw) || !f.passes(phone) {
			t.Errorf("%d, %t, %t", got, f.passes(raw), f.passes(phone))
		}
		f.advance(time.Second)
	}
	if lines := f.auditOf("write"); len(lines) != 1 || lines[0]["who"] != "issuer:"+appIssuer {
		t.Errorf("the audit has %v", lines)
	}
}

// One event that has ended tokens does not make a success of another one in the same list.
func TestWebhookListWithMiss(t *testing.T) {
	f := withIssuers(t, token.Issuer{Name: appIssuer, Webhook: &token.Webhook{}})
	raw := signed(t, `{"sub":"canary",`+issuedAt(-time.Minute)+`}`)
	if !f.passes(raw) {
		t.Fatal("a new token is refused")
	}
	events := fmt.Sprintf(`[{"session":"canary-1","time":%d},{"user":"canary","time":%[1]d}]`, noon.Unix())
	if got := f.fromProvider(provider.WebhookPath, events, "Authorization", otherSecret); got != 422 || f.passes(raw) {
		t.Errorf("%d, and the token of the user passes: %t", got, f.passes(raw))
	}
}

// withKeycloak starts a node beside a realm that has these admin events.
func withKeycloak(t *testing.T, recording bool, events string) (f *fixture, issuer string) {
	answers := map[string]string{
		"/realms/shop/protocol/openid-connect/token": `{"access_token":"t"}`,
		"/admin/realms/shop/admin-events":            events,
		"/admin/realms/shop/events/config": fmt.Sprintf(
			`{"adminEventsEnabled":%t,"adminEventsDetailsEnabled":true}`, recording),
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, answers[r.URL.Path])
	}))
	t.Cleanup(s.Close)
	issuer = s.URL + "/realms/shop"
	return withIssuers(t, token.Issuer{Name: issuer, Keycloak: &token.Keycloak{}}, token.Issuer{Name: appIssuer}), issuer
}

// A node that starts finds what has happened before. A realm ends its own tokens only, and needs no confirmation.
func TestKeycloak(t *testing.T) {
	f, realm := withKeycloak(t, true, fmt.Sprintf(`[
		{"id":"2","time":%d,"operationType":"UPDATE","resourceType":"USER","resourcePath":"users/canary-ann",
			"representation":"{\"enabled\":false}"},
		{"id":"1","time":%d,"operationType":"ACTION","resourceType":"REALM","resourcePath":"logout-all"}]`,
		noon.Add(-time.Minute).UnixMilli(), noon.Add(-time.Hour).UnixMilli()))
	passes := func(issuer, user, client string, d time.Duration) bool {
		return f.passes(signed(t, fmt.Sprintf(`{"iss":%q,"sub":"canary-%s","azp":%q,%s}`, issuer, user, client, issuedAt(d))))
	}
	eventually(t, "both events are carried out", func() bool { return len(f.auditOf("write")) == 2 })
	if passes(realm, "ann", "web", -time.Minute) || passes(realm, "bob", "web", -time.Hour) {
		t.Error("a token from before its event passes")
	}
	if !passes(realm, "ann", "web", 0) || !passes(realm, "bob", "web", -time.Minute) ||
		!passes(appIssuer, "ann", "web", -time.Hour) {
		t.Error("a later token is refused, or one of another issuer")
	}
	l := f.auditOf("write")[1]
	if l["who"] != "issuer:"+realm || l["method"] != "keycloak-events" || l["target"] != "match" {
		t.Errorf("the audit has %v", l)
	}
	for path, c := range map[string][2]string{
		"/k_logout": {"LOGOUT", "web"}, "/k_push_not_before": {"PUSH_NOT_BEFORE", "app"},
	} {
		before := passes(realm, "bob", c[1], 0)
		got := f.fromProvider(provider.KeycloakPath+path, signed(t, fmt.Sprintf(
			`{"iss":null,"iat":null,"exp":null,"expiration":%d,"action":%q,"resource":%q,"notBefore":%d}`,
			noon.Unix()+30, c[0], c[1], noon.Unix())))
		if !before || got != 204 || passes(realm, "bob", c[1], 0) || !passes(realm, "bob", c[1], time.Second) {
			t.Errorf("%s: %t, %d", path, before, got)
		}
	}
}

func TestKeycloakEventsMissed(t *testing.T) {
	f, _ := withKeycloak(t, false, "[]")
	eventually(t, "the status says so", func() bool {
		return strings.Contains(f.post("Status", `{}`).field("notes"), "keycloak_events")
	})
	text := f.ask("GET", local, "localhost", "/metrics", "").Body.String()
	if !regexp.MustCompile(`outcome="unread"} [1-9]`).MatchString(text) {
		t.Error("the metric does not say so")
	}
}

func TestKeysWithoutTLS(t *testing.T) {
	const name = "http://keycloak:8080/realms/shop" // nothing is fetched: the verifier does not run
	f := start(t, func(c *setup) { c.tokens.Issuers = []token.Issuer{{Name: name, Discovery: true}} })
	notes := f.post("Status", `{}`).field("notes")
	if !strings.Contains(notes, "keys_without_tls") || !strings.Contains(f.log.String(), "without TLS") {
		t.Errorf("no warning: %s", notes)
	}
}
