package provider

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// describeLogout formats each revocation of l as its claims without iss, and its cutoff relative to noon, as in "sub:u
// -1h0m0s". A revocation without a cutoff has "deny" instead. If err is not nil, it returns its text.
func describeLogout(t testing.TB, l service.ProviderLogout, err error) string {
	t.Helper()
	if err != nil {
		return err.Error()
	}

	var orders []string
	for _, o := range l.Requests {
		match, err := json.Marshal(o.Match)
		if err != nil {
			t.Fatal(err)
		}
		rule := "deny"
		if o.IssuedBefore != 0 {
			rule = time.UnixMilli(o.IssuedBefore - 999).Sub(noon).String()
		}
		claims := strings.NewReplacer(`"iss":"https://id.example"`, "", `"`, "").Replace(string(match))
		orders = append(orders, strings.Trim(claims, "{,}")+" "+rule)
	}
	return strings.Join(orders, ", ")
}

// secretFile writes text to a temporary file and returns its path.
func secretFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A webhook is attributed to the issuer whose secret has signed it or is in its Authorization header. Any other is
// refused.
func TestWebhookSenderIsFoundBySecret(t *testing.T) {
	// The example that the libraries of Standard Webhooks test themselves with.
	const (
		secret, body = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", `{"test": 2432232314}`
		id, at, sig  = "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	)
	other := &token.Issuer{Webhook: &token.Webhook{SecretFiles: []string{secretFile(t, strings.Repeat("x", 32))}}}

	// The secret file may have any of these spellings.
	for _, saved := range []string{secret, "\uFEFF " + secret + "\r\n", "v1," + secret, secret[len("whsec_"):]} {
		ours := &token.Issuer{Webhook: &token.Webhook{SecretFiles: []string{secretFile(t, saved)}}}
		plain := strings.Trim(saved, "\uFEFF \r\n")
		signed := func(prefix, id, at, sig string) http.Header {
			return http.Header{prefix + "-Id": {id}, prefix + "-Timestamp": {at}, prefix + "-Signature": {sig}}
		}

		for name, c := range map[string]struct {
			header http.Header
			body   string
			wantOK bool
		}{
			"signed":           {header: signed("Webhook", id, at, sig), body: body, wantOK: true},
			"by Svix":          {header: signed("Svix", id, at, sig), body: body, wantOK: true},
			"among others":     {header: signed("Svix", id, at, "v1,AAAA v1a,AAAA "+sig), body: body, wantOK: true},
			"another body":     {header: signed("Svix", id, at, sig), body: body + " ", wantOK: false},
			"another id":       {header: signed("Svix", id+"x", at, sig), body: body, wantOK: false},
			"another time":     {header: signed("Svix", id, at+"0", sig), body: body, wantOK: false},
			"another version":  {header: signed("Svix", id, at, "v2"+sig[2:]), body: body, wantOK: false},
			"shared":           {header: http.Header{"Authorization": {"bearer " + plain}}, body: body, wantOK: true},
			"without a scheme": {header: http.Header{"Authorization": {plain}}, body: body, wantOK: true},
			"a part of it": {
				header: http.Header{"Authorization": {plain[:len(plain)-1]}}, body: body, wantOK: false,
			},
			"nothing": {header: http.Header{}, body: body, wantOK: false},
		} {
			got, err := signatureOf(c.header).sender([]*token.Issuer{{}, other, ours}, []byte(c.body))
			authenticated, refused := got == ours, errors.Is(err, errWebhookSecret)
			if c.wantOK && !authenticated || !c.wantOK && !refused {
				t.Errorf("secret %q, %s: sender = %v, %v, want it authenticated: %t", saved, name, got, err, c.wantOK)
			}
		}
	}
}

// If a secret file is empty or missing, the provider is told to retry.
func TestUnreadableWebhookSecretIsTemporary(t *testing.T) {
	for _, path := range []string{secretFile(t, ""), filepath.Join(t.TempDir(), "gone")} {
		_, err := signatureOf(nil).sender([]*token.Issuer{{Webhook: &token.Webhook{SecretFiles: []string{path}}}}, nil)
		if status, _ := statusAndMessage(err); status != http.StatusServiceUnavailable {
			t.Errorf("sender with the file %s = %v, status %d, want 503", path, err, status)
		}
	}
}

// A signature's timestamp may be at most five minutes from now.
func TestWebhookTimestampMustBeWithinFiveMinutes(t *testing.T) {
	for by, ok := range map[int64]bool{-301: false, -300: true, 300: true, 301: false} {
		s := signature{signatures: "v1,AAAA", timestamp: fmt.Sprint(noon.Unix() + by)}
		if _, err := s.sentAt(noon.UnixMilli()); ok != (err == nil) {
			t.Errorf("sentAt for a timestamp %d s from now = %v, want success: %t", by, err, ok)
		}
	}
}

var webhookMappings = map[string]*token.Webhook{
	"clerk": {Provider: "clerk"}, "supabase": {Provider: "supabase"}, "plain": {},
	"rules": {Rules: []rule{
		{If: map[string]any{"/kind": []any{"off", "out"}, "/ok": true, "/v": 2.0}, User: "/who/0/a~1b", Time: "/at"},
		{If: map[string]any{"/kind": "gone"}, Session: "/s", Final: true},
	}},
}

// webhookEvents has webhook bodies and what they revoke, as describeLogout formats it. HOUR stands for the Unix time an
// hour ago.
var webhookEvents = []struct{ mapping, body, want string }{
	{"clerk", `{"type":"session.ended","data":{"id":"sess_1","user_id":"user_1"}}`, "sid:sess_1 deny"},
	{"clerk", `{"type":"session.created","data":{"id":"sess_1"}}`, ""},
	{"clerk", `{"type":"session.revoked","data":{}}`, "/data/id: missing"},
	{"clerk", `{"type":"user.deleted","data":{"id":"user_1","deleted":true}}`, "sub:user_1 5s"},
	{"clerk", `{"type":"user.updated","timestamp":HOUR250,"data":{"id":"user_1","banned":true}}`, "sub:user_1 -1h0m0s"},
	{
		"clerk", `{"type":"user.updated","data":{"id":"user_1","locked":true,"updated_at":HOUR000}}`,
		"sub:user_1 -1h0m0s",
	},
	{"clerk", `{"type":"user.updated","timestamp":HOUR000,"data":{"id":"user_1","banned":false}}`, ""},
	{"supabase", `{"type":"DELETE","schema":"auth","table":"sessions","old_record":{"id":"s"}}`, "sid:s deny"},
	{"supabase", `{"type":"UPDATE","schema":"auth","table":"sessions","record":{"id":"s"},"old_record":{"id":"s"}}`, ""},
	{"supabase", `{"type":"DELETE","schema":"public","table":"sessions","old_record":{"id":"s"}}`, ""},
	{"supabase", `{"type":"DELETE","schema":"auth","table":"users","old_record":{"id":"u"}}`, "sub:u 5s"},
	{"supabase", updatedUser + `"2026-11-02T12:30:00+00:00"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"2026-11-02 12:30:00+00"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"9999-12-31T23:59:59+00:00"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"12026-11-02T12:00:00+00:00"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"infinity"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"infinity","updated_at":null}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"2026-11-02T12:30:00Z","updated_at":"2027-01-01T00:00:00Z"}}`, "sub:u 0s"},
	{"supabase", updatedUser + `"infinity","updated_at":"2026-11-02T12:00:20Z"}}`, "sub:u 20s"},
	{"supabase", updatedUser + `"soon"}}`, "/record/banned_until: out_of_range"},
	{"supabase", updatedUser + `"-infinity"}}`, ""},
	{"supabase", updatedUser + `"0001-01-01T00:00:00+00:00"}}`, ""},
	{"supabase", updatedUser + `"0044-03-15T00:00:00+00:00 BC"}}`, ""},
	{"supabase", updatedUser + `"2026-11-02T11:30:00+00:00"}}`, ""},
	{"supabase", updatedUser + `"2026-11-01T11:30:00+00:00"}}`, ""},
	{"supabase", updatedUser + `null}}`, ""},
	{"plain", `{"user":9007199254740993,"time":HOUR}`, "sub:9007199254740993 -1h0m0s"},
	{"plain", `[{"session":"s","time":"HOUR"},{"user":"u","time":"2026-11-02T12:00:30Z"}]`, "sid:s -1h0m0s, sub:u 30s"},
	{"plain", "\uFEFF" + `{"user":"u","time":HOUR}` + "\r\n", "sub:u -1h0m0s"},
	{"plain", `{"user":"u"}`, "/time: out_of_range"},
	{"plain", `{"user":"u","time":"2026-11-02T11:00:00"}`, "/time: out_of_range"},
	{"plain", `{"user":"u","time":"2026-11-02T13:00:00Z"}`, "/time: out_of_range"},
	{"plain", `{"User":"u","time":HOUR}`, "/user: missing"},
	{"plain", `{"user":"u","time":HOUR}` + "\n" + `{"user":"v","time":HOUR}`, "sub:u -1h0m0s, sub:v -1h0m0s"},
	{"rules", `{"kind":"in"}` + "\r\n\r\n" + `{"kind":"gone","s":"s"}` + "\r\n", "sid:s deny"},
	{"plain", `{"user":"u","time":HOUR}` + "\n{}", "/user: missing"},
	{"plain", `{"user":"u","time":HOUR}` + "\n" + `{"user":"v"`, "body: malformed"},
	{"plain", `{"user":"u","time":HOUR}]`, "body: malformed"},
	{"plain", `{"user":"u","time":HOUR} 7`, "body: malformed"},
	{"plain", "\n", "body: malformed"},
	{"clerk", `null`, "body: malformed"},
	{"rules", `{"kind":"out","ok":true,"v":2,"who":[{"a/b":"u"}],"at":HOUR}`, "sub:u -1h0m0s"},
	{"rules", `{"kind":"out","ok":false,"v":2,"who":[{"a/b":"u"}],"at":HOUR}`, ""},
	{"rules", `{"kind":"gone","s":"s"}`, "sid:s deny"},
}

const updatedUser = `{"type":"UPDATE","schema":"auth","table":"users",
	"record":{"id":"u","updated_at":"2026-11-02T11:00:00.123456+00:00","banned_until":`

var hourAgo = strings.NewReplacer("HOUR", fmt.Sprint(noon.Add(-time.Hour).Unix()))

// The built-in, default and custom mappings turn each of webhookEvents into the expected revocations.
func TestWebhookEventsMapToRevocations(t *testing.T) {
	_, policy := verifier(t, issuer("https://id.example"))
	for _, c := range webhookEvents {
		from := &token.Issuer{Name: "https://id.example", Webhook: webhookMappings[c.mapping]}
		l, err := webhookLogout(from, []byte(hourAgo.Replace(c.body)), policy, noon.UnixMilli(), noon.UnixMilli())
		got := describeLogout(t, l, err)
		isWantedError := err != nil && c.want != "" && strings.HasPrefix(got, c.want)
		if got != c.want && !isWantedError {
			t.Errorf("webhookLogout(%s, %s) = %q, want %q", c.mapping, c.body, got, c.want)
		}
	}
}

// With "logout": "user", the end of a session revokes all tokens of its user, if the event names one.
func TestSessionWebhookRevokesUserWithLogoutUser(t *testing.T) {
	_, policy := verifier(t, issuer("https://id.example"))

	// HOUR is the Unix time an hour ago. want is the revoked claim, with its cutoff relative to now, or with "deny" if
	// tokens of any age are revoked.
	for _, c := range []struct{ mapping, body, want string }{
		{"clerk", `{"type":"session.ended","timestamp":HOUR000,"data":{"id":"s","user_id":"u"}}`, "sub:u -1h0m0s"},
		{"clerk", `{"type":"session.removed","data":{"id":"s","user_id":"u","updated_at":HOUR000}}`, "sub:u -1h0m0s"},
		{"clerk", `{"type":"session.revoked","data":{"id":"s"}}`, "sid:s deny"},
		{"plain", `{"session":"s","user":"u","time":HOUR}`, "sub:u -1h0m0s"},
		{"plain", `{"session":"s","time":HOUR}`, "sid:s -1h0m0s"},
	} {
		from := &token.Issuer{Name: "https://id.example", Webhook: webhookMappings[c.mapping], LogoutUser: true}
		l, err := webhookLogout(from, []byte(hourAgo.Replace(c.body)), policy, noon.UnixMilli(), noon.UnixMilli())
		if got := describeLogout(t, l, err); got != c.want {
			t.Errorf("webhookLogout(%s, %s) = %q, want %q", c.mapping, c.body, got, c.want)
		}
	}
}

// FuzzWebhook checks that each revocation of a webhook is limited to one user or session of an issuer.
func FuzzWebhook(f *testing.F) {
	for _, c := range webhookEvents {
		f.Add([]byte(hourAgo.Replace(c.body)))
	}
	_, policy := verifier(f, issuer("https://id.example"))
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, w := range webhookMappings {
			from := &token.Issuer{Name: "https://id.example", Webhook: w}
			l, _ := webhookLogout(from, body, policy, noon.UnixMilli(), noon.UnixMilli())
			for _, o := range l.Requests {
				if names := fmt.Sprint(o.Match.Names()); names != "[iss sub]" && names != "[iss sid]" {
					t.Errorf("webhookLogout revokes by the claims %s, want iss with sub or sid", names)
				}
			}
		}
	})
}

// Validate accepts correct webhook settings, and says what is wrong with each invalid secret or rule.
func TestValidateNamesInvalidSettings(t *testing.T) {
	good := []string{secretFile(t, strings.Repeat("s", minSecretLength))}
	with := func(r rule) *token.Webhook { return &token.Webhook{SecretFiles: good, Rules: []rule{r}} }

	// Each key is a part of the expected error. Each webhook of its value belongs to an issuer of its own.
	for want, webhooks := range map[string][]*token.Webhook{
		"<nil>":                {{SecretFiles: good, Rules: webhookMappings["rules"].Rules}},
		"secret_file: missing": {{}},
		"too short":            {{SecretFiles: []string{secretFile(t, "secret")}}},
		"a public key":         {{SecretFiles: []string{secretFile(t, "whpk_"+strings.Repeat("s", 44))}}},
		"one line": {{SecretFiles: []string{secretFile(t,
			"a\n"+strings.Repeat("s", minSecretLength))}}},
		"has the same secret":      {{SecretFiles: good}, {SecretFiles: good}},
		"provider: out of range":   {{SecretFiles: good, Provider: "Clerk"}},
		"either provider or rules": {{SecretFiles: good, Provider: "clerk", Rules: []rule{{}}}},
		"either user or session":   {with(rule{User: "/u", Session: "/s", Final: true})},
		"either time":              {with(rule{User: "/u"})},
		"such as /data/id":         {with(rule{User: "data.id", Final: true})},
		"if: malformed":            {with(rule{User: "/u", Final: true, If: map[string]any{"/a": nil}})},
	} {
		var issuers []*token.Issuer
		for _, w := range webhooks {
			issuers = append(issuers, &token.Issuer{Webhook: w})
		}
		if got := fmt.Sprint(Validate(issuers)); !strings.Contains(got, want) {
			t.Errorf("Validate = %s, want %q in it", got, want)
		}
	}

	// A Keycloak account needs a secret too.
	if Validate([]*token.Issuer{{Keycloak: &token.Keycloak{}}}) == nil {
		t.Error("Validate of a Keycloak account without a secret file = nil, want an error")
	}
}
