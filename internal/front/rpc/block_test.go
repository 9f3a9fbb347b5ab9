package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// verdictOf returns the verdict of a token of the user 7 with these further claims.
func verdictOf(t *testing.T, f *apitest.Fixture, claims string) string {
	raw := apitest.Sign(t, `{"sub":"7"`+claims+`}`)
	return f.Post("Check", `{"verified":true,"token":"`+raw+`"}`).Field("verdict")
}

// startWithActions starts a node that accepts the tokens of verdictOf, for a caller with only these actions.
func startWithActions(t *testing.T, actions string) *apitest.Fixture {
	f := apitest.Start(t, apitest.NoKey, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t, "tokens: [{name: app, sha256: $WRITER, role: writer, "+
			"expires: 2026-12-01T00:00:00Z, actions: ["+actions+"]}]")
	})
	f.UseToken(apitest.TokenOf("writer"))
	return f
}

// After a block for a theft, a reuse, a new password or a deletion, earlier tokens stay revoked and a new login works.
// Any other block is a suspension, which an unblock undoes.
func TestBlockLogsOutIfItsReasonSaysSo(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]string{
		"CREDENTIAL_STOLEN": "REVOKED", "TOKEN_REUSED": "REVOKED", "PASSWORD_CHANGED": "REVOKED",
		"USER_DELETED": "REVOKED", "USER_SUSPENDED": "ACTIVE", "UNSPECIFIED": "ACTIVE",
	} {
		f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
		r := f.Post("Block", `{"who":{"user":"7"},"reason":"REASON_`+reason+`"}`)
		if r.Field("rule.kind") != "RULE_KIND_BLOCK" {
			t.Errorf("Block(%s) = %+v, want a block", reason, r)
		}
		f.Advance(2 * time.Second)
		f.Post("Unblock", `{"who":{"user":"7"}}`)

		if got := verdictOf(t, f, ""); got != "VERDICT_"+want {
			t.Errorf("Check(a token from before a block for %s) = %s, want %s", reason, got, want)
		}
		if got := verdictOf(t, f, fmt.Sprintf(`,"iat":%d`, apitest.Noon.Unix()+2)); got != "VERDICT_ACTIVE" {
			t.Errorf("Check(a login after a block for %s) = %s, want ACTIVE", reason, got)
		}
	}
}

// A block whose logout is not allowed, or would reject later logins, is stored alone and fails as incomplete.
func TestBlockWithoutItsLogoutIsIncomplete(t *testing.T) {
	t.Parallel()
	const block = `{"who":{"user":"7"},"reason":"REASON_CREDENTIAL_STOLEN"}`
	for cause, c := range map[string]struct {
		f      *apitest.Fixture
		claims string
	}{
		"lacks logout": {startWithActions(t, "block, unblock"), ""},
		"iat":          {apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer}), `,"iat":null`},
	} {
		verdictOf(t, c.f, c.claims) // the node sees what tokens look like
		if r := c.f.Post("Block", block); r.Detail.GetKind() != "incomplete" || !strings.Contains(r.Text, cause) {
			t.Errorf("Block = %+v, want incomplete with %q", r, cause)
		}
		if got := verdictOf(t, c.f, c.claims); got != "VERDICT_REVOKED" {
			t.Errorf("%s: Check during the block = %s, want REVOKED", cause, got)
		}
		c.f.Post("Unblock", `{"who":{"user":"7"}}`)
		if got := verdictOf(t, c.f, c.claims); got != "VERDICT_ACTIVE" {
			t.Errorf("%s: Check after the block = %s, want ACTIVE", cause, got)
		}
	}
}

// A block that is refused logs nobody out, whatever its reason.
func TestRefusedBlockLogsNobodyOut(t *testing.T) {
	t.Parallel()
	f := startWithActions(t, "logout")
	if r := f.Post("Block", `{"who":{"user":"7"},"reason":"REASON_CREDENTIAL_STOLEN"}`); r.Code != "permission_denied" {
		t.Errorf("Block = %+v, want permission_denied", r)
	}
	if got := verdictOf(t, f, ""); got != "VERDICT_ACTIVE" {
		t.Errorf("Check = %s, want ACTIVE", got)
	}
}
