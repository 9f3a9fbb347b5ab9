package rpc_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

const lateTokens = "issued after the logout"

// wantLate wants the health and the status to warn of late tokens or not, and this many lines in the log.
func (a app) wantLate(when string, shown bool, lines int) {
	a.t.Helper()
	_, health := a.Get("/readyz")
	_, status := a.Send(http.MethodPost, "/revokd.v1.RevocationService/Status", "application/json", "{}")
	for name, text := range map[string]string{"/readyz": health, "Status": status} {
		if strings.Contains(text, lateTokens) != shown || strings.Contains(text, "revokd withdraw TOKEN") != shown {
			a.t.Errorf("%s %s = %s, want the warning: %t", name, when, text, shown)
		}
	}
	if got := strings.Count(a.Logs.String(), lateTokens); got != lines {
		a.t.Errorf("the log has %d warnings %s, want %d", got, when, lines)
	}
	a.NoSecrets("the log and the health", a.Logs.String()+health)
}

func TestLateTokensAreReported(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ claims, method, field string }{
		"constant sid":      {`"sub":"canary","sid":"WEB"`, "Check", "token"},
		"unchecked renewal": {`"sub":"canary","sid":"canary-6f1c2a9e1b7d4c3a"`, "Check", "payload"},
		"constant jti":      {`"sub":"canary","jti":"canary-6f1c2a9e1b7d4c3a"`, "Check", "token"},
		"rotation":          {`"sub":"canary","sid":"WEB"`, "Rotate", "token"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, Skew: 5 * time.Second})
			show := func(raw string) {
				if c.field == "payload" {
					raw = strings.Split(raw, ".")[1]
				}
				a.Post(c.method, `{"`+c.field+`":"`+raw+`"}`)
			}
			old := a.now(c.claims)
			a.logout(old, "")

			a.Advance(15 * time.Second)
			raced := a.now(c.claims)
			a.Advance(time.Second)
			show(old)
			show(raced)
			a.wantLate("within the skew and 10 s", false, 0)

			for range 3 {
				show(a.now(c.claims))
			}
			a.wantLate("after late tokens", true, 1)
			a.Advance(time.Minute)
			show(a.now(c.claims))
			a.wantLate("a minute later", true, 2)
			a.Advance(10 * time.Minute)
			a.wantLate("ten minutes later", false, 2)
		})
	}
}

// A withdrawal would accept the next tokens of a session that goes on at the provider.
func TestLateTokensOfProvider(t *testing.T) {
	t.Parallel()
	for claim, session := range map[string]bool{"sid": true, "jti": false} {
		a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})
		claims := `"sub":"canary","` + claim + `":"canary-6f1c2a9e1b7d4c3a"`
		a.logout(a.now(claims), "")
		a.Advance(time.Minute)
		a.want("REVOKED", "a later token", a.now(claims))

		_, health := a.Get("/readyz")
		_, explained := a.Send(http.MethodPost, "/revokd.v1.RevocationService/Explain", "application/json",
			`{"token":"`+a.now(claims)+`"}`)
		for _, text := range []string{health, a.Logs.String(), explained} {
			if strings.Contains(text, "session goes on") != session || strings.Contains(text, "withdraw") == session {
				t.Errorf("after the logout of a %s: %s", claim, text)
			}
		}
	}
}

// Other rules are meant to reject later tokens, and a lookup by ids has no token.
func TestOnlyLateTokensAreReported(t *testing.T) {
	t.Parallel()
	a := newFastApp(t)
	a.confirmed("Block", `"who":{"user":"blocked"}`)
	a.confirmed("Revoke", `"who":{"user":"old"},"below":{"claim":"ver","value":2}`)
	a.confirmed("Revoke", `"who":{"session":"s"}`)
	a.Advance(time.Minute)
	for _, claims := range []string{`"sub":"blocked"`, `"sub":"old","ver":1`, `"sid":"s","iat":null`} {
		a.want("REVOKED", claims, a.now(claims))
	}
	redis := apitest.DialRedis(t, a.ServeRedis())
	if got := redis.Do("REVOKD.CHECK", "SESSION", "s"); !strings.Contains(got, "revoked") {
		t.Errorf("REVOKD.CHECK SESSION s = %s, want revoked", got)
	}
	a.wantLate("without a late token", false, 0)
}
