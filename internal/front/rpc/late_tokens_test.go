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

// wantLate checks whether /readyz and Status warn of late tokens, and how many such warnings the log has.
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

// A late token was issued well after its session or jti was revoked. The node warns of such tokens, logs that at most
// once a minute, and drops the warning after ten minutes without one.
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
			old := a.signNow(c.claims)
			a.logout(old, "")

			a.Advance(15 * time.Second)
			raced := a.signNow(c.claims)
			a.Advance(time.Second)
			show(old)
			show(raced)
			a.wantLate("within the skew and 10 s", false, 0)

			for range 3 {
				show(a.signNow(c.claims))
			}
			a.wantLate("after late tokens", true, 1)
			a.Advance(time.Minute)
			show(a.signNow(c.claims))
			a.wantLate("a minute later", true, 2)
			a.Advance(10 * time.Minute)
			a.wantLate("ten minutes later", false, 2)
		})
	}
}

// If a late token belongs to a session that continues at an identity provider, the warning says so. It does not advise
// a withdrawal, which would accept the next tokens of that session.
func TestLateTokensOfProvider(t *testing.T) {
	t.Parallel()
	for claim, session := range map[string]bool{"sid": true, "jti": false} {
		a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})
		claims := `"sub":"canary","` + claim + `":"canary-6f1c2a9e1b7d4c3a"`
		a.logout(a.signNow(claims), "")
		a.Advance(time.Minute)
		a.wantVerdict("REVOKED", "a later token", a.signNow(claims))

		_, health := a.Get("/readyz")
		_, explained := a.Send(http.MethodPost, "/revokd.v1.RevocationService/Explain", "application/json",
			`{"token":"`+a.signNow(claims)+`"}`)
		for _, text := range []string{health, a.Logs.String(), explained} {
			if strings.Contains(text, "session goes on") != session || strings.Contains(text, "withdraw") == session {
				t.Errorf("report after the logout of a %s = %s, want `session goes on` for sid, `withdraw` for jti",
					claim, text)
			}
		}
	}
}

// There is no warning of late tokens for blocks and thresholds, which are meant to reject later tokens, nor for checks
// without an iat.
func TestOnlyLateTokensAreReported(t *testing.T) {
	t.Parallel()
	a := newFastApp(t)
	a.confirmed("Block", `"who":{"user":"blocked"}`)
	a.confirmed("Revoke", `"who":{"user":"old"},"below":{"claim":"ver","value":2}`)
	a.confirmed("Revoke", `"who":{"session":"s"}`)
	a.Advance(time.Minute)

	for _, claims := range []string{`"sub":"blocked"`, `"sub":"old","ver":1`, `"sid":"s","iat":null`} {
		a.wantVerdict("REVOKED", claims, a.signNow(claims))
	}
	redis := apitest.DialRedis(t, a.ServeRedis())
	if got := redis.Do("REVOKD.CHECK", "SESSION", "s"); !strings.Contains(got, "revoked") {
		t.Errorf("REVOKD.CHECK SESSION s = %s, want revoked", got)
	}
	a.wantLate("without a late token", false, 0)
}
