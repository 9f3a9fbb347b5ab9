package rpc_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

const lateTokens = "issued after the logout"

// lateWarning is how a node reports tokens that were issued after their session or jti was revoked.
type lateWarning struct {
	shown    bool // /readyz and Status have the warning
	logLines int  // how often it has been logged so far
}

// wantLateWarning checks the node's warnings about late tokens. when describes the step of the test.
func (a app) wantLateWarning(when string, want lateWarning) {
	a.t.Helper()
	shown, lines := want.shown, want.logLines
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

			// show presents a token to the node, by the method and the request field of the case.
			show := func(raw string) {
				if c.field == "payload" {
					raw = strings.Split(raw, ".")[1]
				}
				a.Post(c.method, `{"`+c.field+`":"`+raw+`"}`)
			}
			old := a.signNow(c.claims)
			a.logout(old, "")

			// A token issued up to 15 s after the logout (the skew of 5 s plus 10 s) may have raced with it, and is not
			// late.
			a.Advance(15 * time.Second)
			raced := a.signNow(c.claims)
			a.Advance(time.Second)
			show(old)
			show(raced)
			a.wantLateWarning("within the skew and 10 s", lateWarning{shown: false})

			// Tokens issued from now on are late.
			for range 3 {
				show(a.signNow(c.claims))
			}
			a.wantLateWarning("after late tokens", lateWarning{shown: true, logLines: 1})
			a.Advance(time.Minute)
			show(a.signNow(c.claims))
			a.wantLateWarning("a minute later", lateWarning{shown: true, logLines: 2})
			a.Advance(10 * time.Minute)
			a.wantLateWarning("ten minutes later", lateWarning{shown: false, logLines: 2})
		})
	}
}

// If an identity provider keeps issuing tokens for a revoked sid, the warning says that the session goes on there. It
// does not advise revokd withdraw, which would undo the logout. For a repeated jti it does advise that.
func TestLateTokenWarningAdvisesNoWithdrawalForProviderSession(t *testing.T) {
	t.Parallel()
	for claim, session := range map[string]bool{"sid": true, "jti": false} {
		// The webhook marks the issuer as an identity provider.
		a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, Webhook: &token.Webhook{}})
		claims := `"sub":"canary","` + claim + `":"canary-6f1c2a9e1b7d4c3a"`
		a.logout(a.signNow(claims), "")
		a.Advance(time.Minute)
		a.wantVerdict("REVOKED", "a later token", a.signNow(claims))

		_, health := a.Get("/readyz")
		_, explained := a.Send(http.MethodPost, "/revokd.v1.RevocationService/Explain", "application/json",
			`{"token":"`+a.signNow(claims)+`"}`)
		for _, text := range []string{health, a.Logs.String(), explained} {
			saysSessionGoesOn := strings.Contains(text, "session goes on")
			advisesWithdrawal := strings.Contains(text, "withdraw")
			if saysSessionGoesOn != session || advisesWithdrawal != !session {
				t.Errorf("report after the logout of a %s = %s, want `session goes on` for sid, `withdraw` for jti",
					claim, text)
			}
		}
	}
}

// The warning about tokens that were issued after their logout (late tokens) does not appear for blocks and minimum
// versions, which are meant to reject later tokens. Nor does it appear if a check has no iat.
func TestNoLateTokenWarningForBlockThresholdOrMissingIAT(t *testing.T) {
	t.Parallel()
	a := newFastApp(t)
	a.postConfirmed("Block", `"who":{"user":"blocked"}`)
	a.postConfirmed("Revoke", `"who":{"user":"old"},"below":{"claim":"ver","value":2}`)
	a.postConfirmed("Revoke", `"who":{"session":"s"}`)
	a.Advance(time.Minute)

	for _, claims := range []string{`"sub":"blocked"`, `"sub":"old","ver":1`, `"sid":"s","iat":null`} {
		a.wantVerdict("REVOKED", claims, a.signNow(claims))
	}
	redis := apitest.DialRedis(t, a.ServeRedis())
	if got := redis.Do("REVOKD.CHECK", "SESSION", "s"); !strings.Contains(got, "revoked") {
		t.Errorf("REVOKD.CHECK SESSION s = %s, want revoked", got)
	}
	a.wantLateWarning("without a late token", lateWarning{shown: false})
}
