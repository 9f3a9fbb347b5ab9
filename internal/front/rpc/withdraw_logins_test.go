package rpc_test

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// confirmed calls a method, and again with the confirmation code if it asks for one.
func (a app) confirmed(method, fields string) apitest.Reply {
	a.t.Helper()
	r := a.Post(method, `{`+fields+`}`)
	if r.Confirm != "" {
		r = a.Post(method, `{`+fields+`,"options":{"confirmation":"`+r.Confirm+`"}}`)
	}
	if r.Code != "ok" {
		a.t.Fatalf("%s {%s} = %+v, want ok", method, fields, r)
	}
	a.Advance(time.Second)
	return r
}

var internalNames = regexp.MustCompile(`\{\}|token\.(nouser|family|times|maybe|given)`)

// Each kind of rule that rejects new logins can be taken back, and counts again when it is repeated.
func TestEveryLockoutCanBeTakenBack(t *testing.T) {
	t.Parallel()
	const (
		ann        = `"who":{"issuer":"` + apitest.AppIssuer + `","user":"ann"}`
		k1         = `"match":{"claims":{"iss":"` + apitest.AppIssuer + `","header.kid":"k1"}}`
		dated      = `"sub":"ann","jti":"#"`
		key        = dated + `,"iat":null,"exp":null`
		newToken   = `"token":"$NEW"`
		everywhere = `"token":"$DATED","scope":"LOGOUT_SCOPE_EVERYWHERE"`
		oldReturn  = "That includes the old ones"
	)

	for _, c := range []struct {
		name, claims  string // of each login, with # for a random id
		method, write string // the call that creates the rule, and its JSON fields
		undo, request string // the call that takes it back (by default Withdraw), and its JSON fields
		effect        string // a part of the expected note about that
		old, ordinary string // the verdicts afterwards on the login before the rule, and on one with iat
	}{
		{"block", dated, "Block", ann, "Unblock", ann, "", "ACTIVE", "ACTIVE"},
		{"signing key", dated + `,"header":{"kid":"k1"}`, "Revoke", k1, "", k1, "old and new ones", "ACTIVE", "ACTIVE"},
		{
			"threshold", dated + `,"ver":7`, "Revoke", ann + `,"below":{"claim":"ver","value":7000}`,
			"", ann + `,"noThreshold":"ver"`, "below 7000", "ACTIVE", "ACTIVE",
		},
		{
			"session", dated + `,"sid":"WEB"`, "Logout", `"token":"$OLD"`,
			"", newToken, "Older tokens stay", "REVOKED", "REVOKED",
		},
		{
			"jti", dated + `,"jti":"J"`, "Revoke", `"token":"$OLD"`,
			"", newToken, "Older tokens stay", "REVOKED", "REVOKED",
		},
		{
			"session without iat", key + `,"sid":"WEB"`, "Logout", `"token":"$OLD"`,
			"", newToken, oldReturn, "ACTIVE", "REVOKED",
		},
		{
			"jti without iat", key + `,"jti":"J"`, "Revoke", `"token":"$OLD"`,
			"", newToken, oldReturn, "ACTIVE", "REVOKED",
		},
		{
			"identical tokens", key + `,"jti":null`, "Revoke", `"token":"$OLD"`,
			"", newToken, oldReturn, "ACTIVE", "ACTIVE",
		},
		{"everywhere, by token", key, "Logout", everywhere, "", newToken, oldReturn, "ACTIVE", "REVOKED"},
		{"everywhere, by user", key, "Logout", everywhere, "", ann, oldReturn, "ACTIVE", "REVOKED"},
		{"only exp", dated + `,"iat":null`, "Revoke", ann, "", newToken, oldReturn, "ACTIVE", "REVOKED"},
		{
			"other devices", key, "Logout", `"token":"$OTHER","scope":"LOGOUT_SCOPE_OTHER_DEVICES"`,
			"", ann, oldReturn, "ACTIVE", "REVOKED",
		},
		{
			"tenant", key + `,"tid":7`, "Revoke", `"who":{"tenant":"7"}`,
			"", `"who":{"tenant":"7"}`, oldReturn, "ACTIVE", "REVOKED",
		},
		{
			"iat in milliseconds", dated + `,"iat":1793620000000`, "Revoke", ann,
			"", ann, "in milliseconds", "ACTIVE", "ACTIVE",
		},
		{"iat as a string", dated + `,"iat":"1793620000"`, "Revoke", ann, "", ann, "a string", "ACTIVE", "ACTIVE"},
		{"issuer", key, "Revoke", `"match":{}`, "", newToken, oldReturn, "ACTIVE", "REVOKED"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, MaxTokenLifetime: revocation.Unlimited})
			logins := 0
			login := func(claims string) string {
				logins++
				return a.signNow(strings.ReplaceAll(claims, "#", fmt.Sprintf("6f1c2a9e1b7d4c3a%d", logins)))
			}
			old := login(c.claims)
			ordinary := login(strings.NewReplacer(`,"iat":null`, "", `,"exp":null`, "").Replace(c.claims))
			write := strings.NewReplacer("$OLD", old, "$DATED", ordinary, "$OTHER", login(dated)).Replace(c.write)

			for range 2 {
				a.confirmed(c.method, write)
				rejected := login(c.claims)
				r := a.Post("Explain", `{"token":"`+rejected+`"}`)
				if r.Field("verdict.verdict") != "VERDICT_REVOKED" ||
					c.undo == "" && !strings.Contains(r.Field("verdict.hint"), "revokd withdraw") {
					t.Errorf("Explain of a new login = %+v, want it revoked, with revokd withdraw as the remedy", r)
				}

				r = a.confirmed(cmp.Or(c.undo, "Withdraw"), strings.Replace(c.request, "$NEW", rejected, 1))
				effect := r.Field("notes.0.message")
				if !strings.Contains(effect, c.effect) || internalNames.MatchString(effect) {
					t.Errorf("the effect = %q, want %q in it, and no %s", effect, c.effect, internalNames)
				}
				a.wantVerdict("ACTIVE", "the next login", login(c.claims))
				a.wantVerdict(c.old, "the old login", old)
				a.wantVerdict(c.ordinary, "an old token with iat", ordinary)
			}
		})
	}
}

// If the issuer's token lifetime is unlimited, the note about rejected later logins advises a withdrawal. It does not
// advise setting a lifetime, which such tokens do not have.
func TestLogoutUnderUnlimitedAdvisesWithdrawal(t *testing.T) {
	t.Parallel()
	const key, dated = `"sub":"ann","iat":null,"exp":null`, `"sub":"ann"`
	for _, seen := range [][]string{nil, {key}, {key, dated}} {
		a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, MaxTokenLifetime: revocation.Unlimited})
		for _, claims := range seen {
			a.wantVerdict("ACTIVE", "a login", a.signNow(claims))
		}
		r := a.Post("Revoke", `{"who":{"issuer":"`+apitest.AppIssuer+`","user":"ann"}}`)
		notes := r.Field("notes")
		if !strings.Contains(notes, "revokd withdraw") || strings.Contains(notes, "lifetime") {
			t.Errorf("after %q, Revoke = %+v, want a note with revokd withdraw and without a lifetime", seen, r)
		}
	}
}
