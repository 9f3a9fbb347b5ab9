package rpc_test

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// postConfirmed calls a method with these JSON fields, repeats the call with the confirmation code if the node asks for
// one, and expects success. It then advances the clock by a second.
func (a app) postConfirmed(method, fields string) apitest.Reply {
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

// internalNames matches revokd's internal notation for claims, which must not appear in messages for users.
var internalNames = regexp.MustCompile(`\{\}|token\.(nouser|family|times|maybe|given)`)

// Some rules also reject the tokens of new logins, and so lock a user out. Each such rule can be undone by Withdraw or
// Unblock, and takes effect again if it is written a second time.
func TestEveryLockoutCanBeTakenBack(t *testing.T) {
	t.Parallel()
	const (
		ann                = `"who":{"issuer":"` + apitest.AppIssuer + `","user":"ann"}`
		signingKey         = `"match":{"claims":{"iss":"` + apitest.AppIssuer + `","header.kid":"k1"}}`
		dated              = `"sub":"ann","jti":"#"`
		undated            = dated + `,"iat":null,"exp":null`
		newToken           = `"token":"$NEW"`
		everywhere         = `"token":"$DATED","scope":"LOGOUT_SCOPE_EVERYWHERE"`
		oldTokensPassAgain = "That includes the old ones"
	)

	for _, c := range []struct {
		name, claims       string // claims are those of each login's token, with # for a unique id
		method, write      string // the call that creates the rule, and its JSON fields
		undo, undoFields   string // the call that takes it back (by default Withdraw), and its JSON fields
		wantNote           string // a part of the expected note in the response to the undo
		wantOld, wantDated string // verdicts after the undo: on a token from before the rule, and on its twin with iat
	}{
		{
			name: "block", claims: dated, method: "Block", write: ann, undo: "Unblock", undoFields: ann,
			wantOld: "ACTIVE", wantDated: "ACTIVE",
		},
		{
			name: "signing key", claims: dated + `,"header":{"kid":"k1"}`, method: "Revoke", write: signingKey,
			undoFields: signingKey, wantNote: "old and new ones", wantOld: "ACTIVE", wantDated: "ACTIVE",
		},
		{
			name: "threshold", claims: dated + `,"ver":7`, method: "Revoke",
			write: ann + `,"below":{"claim":"ver","value":7000}`, undoFields: ann + `,"noThreshold":"ver"`,
			wantNote: "below 7000", wantOld: "ACTIVE", wantDated: "ACTIVE",
		},
		{
			name: "session", claims: dated + `,"sid":"WEB"`, method: "Logout", write: `"token":"$OLD"`,
			undoFields: newToken, wantNote: "Older tokens stay", wantOld: "REVOKED", wantDated: "REVOKED",
		},
		{
			name: "jti", claims: dated + `,"jti":"J"`, method: "Revoke", write: `"token":"$OLD"`,
			undoFields: newToken, wantNote: "Older tokens stay", wantOld: "REVOKED", wantDated: "REVOKED",
		},
		{
			name: "session without iat", claims: undated + `,"sid":"WEB"`, method: "Logout",
			write: `"token":"$OLD"`, undoFields: newToken, wantNote: oldTokensPassAgain, wantOld: "ACTIVE",
			wantDated: "REVOKED",
		},
		{
			name: "jti without iat", claims: undated + `,"jti":"J"`, method: "Revoke",
			write: `"token":"$OLD"`, undoFields: newToken, wantNote: oldTokensPassAgain, wantOld: "ACTIVE",
			wantDated: "REVOKED",
		},
		{
			name: "identical tokens", claims: undated + `,"jti":null`, method: "Revoke",
			write: `"token":"$OLD"`, undoFields: newToken, wantNote: oldTokensPassAgain, wantOld: "ACTIVE",
			wantDated: "ACTIVE",
		},
		{
			name: "everywhere, by token", claims: undated, method: "Logout", write: everywhere,
			undoFields: newToken, wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
		{
			name: "everywhere, by user", claims: undated, method: "Logout", write: everywhere, undoFields: ann,
			wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
		{
			name: "only exp", claims: dated + `,"iat":null`, method: "Revoke", write: ann,
			undoFields: newToken, wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
		{
			name: "other devices", claims: undated, method: "Logout",
			write: `"token":"$OTHER","scope":"LOGOUT_SCOPE_OTHER_DEVICES"`, undoFields: ann,
			wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
		{
			name: "tenant", claims: undated + `,"tid":7`, method: "Revoke", write: `"who":{"tenant":"7"}`,
			undoFields: `"who":{"tenant":"7"}`, wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
		{
			name: "iat in milliseconds", claims: dated + `,"iat":1793620000000`, method: "Revoke",
			write: ann, undoFields: ann, wantNote: "in milliseconds", wantOld: "ACTIVE", wantDated: "ACTIVE",
		},
		{
			name: "iat as a string", claims: dated + `,"iat":"1793620000"`, method: "Revoke", write: ann,
			undoFields: ann, wantNote: "a string", wantOld: "ACTIVE", wantDated: "ACTIVE",
		},
		{
			name: "issuer", claims: undated, method: "Revoke", write: `"match":{}`, undoFields: newToken,
			wantNote: oldTokensPassAgain, wantOld: "ACTIVE", wantDated: "REVOKED",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a := newFastApp(t, token.Issuer{Name: apitest.AppIssuer, MaxTokenLifetime: revocation.Unlimited})
			logins := 0
			login := func(claims string) string {
				logins++
				return a.signNow(strings.ReplaceAll(claims, "#", fmt.Sprintf("6f1c2a9e1b7d4c3a%d", logins)))
			}
			// Sign the tokens for the placeholders: $OLD has the claims of the case, $DATED also has iat and exp, and
			// $OTHER is of another device. $NEW, below, is a token that is issued after the rule.
			old := login(c.claims)
			ordinary := login(strings.NewReplacer(`,"iat":null`, "", `,"exp":null`, "").Replace(c.claims))
			write := strings.NewReplacer("$OLD", old, "$DATED", ordinary, "$OTHER", login(dated)).Replace(c.write)

			// While no token has had iat, the node refuses a cutoff.
			a.wantVerdict("ACTIVE", "a dated token", a.signNow(`"sub":"bob"`))

			for round := 1; round <= 2; round++ {
				// Write the rule. It rejects a new login, and Explain says how to undo it.
				a.postConfirmed(c.method, write)
				rejected := login(c.claims)
				r := a.Post("Explain", `{"token":"`+rejected+`"}`)
				lacksRemedy := c.undo == "" && !strings.Contains(r.Field("verdict.hint"), "revokd withdraw")
				if r.Field("verdict.verdict") != "VERDICT_REVOKED" || lacksRemedy {
					t.Errorf("round %d: Explain(new login) = %+v, want it revoked, with the remedy", round, r)
				}

				// Undo the rule. The response describes the effect, and the next login works.
				r = a.postConfirmed(cmp.Or(c.undo, "Withdraw"), strings.Replace(c.undoFields, "$NEW", rejected, 1))
				effect := r.Field("notes.0.message")
				if !strings.Contains(effect, c.wantNote) || internalNames.MatchString(effect) {
					t.Errorf("round %d: the note of %s = %q, want %q in it, and no %s",
						round, cmp.Or(c.undo, "Withdraw"), effect, c.wantNote, internalNames)
				}
				a.wantVerdict("ACTIVE", "the next login", login(c.claims))
				a.wantVerdict(c.wantOld, "the old login", old)
				a.wantVerdict(c.wantDated, "an old token with iat", ordinary)
			}
		})
	}
}

// Revoking a user also rejects later tokens that have no iat, and the response has a note about that. If the issuer's
// token lifetime is unlimited, the note advises undoing the revocation with revokd withdraw. It does not advise setting
// a lifetime, which such tokens do not have.
func TestLockoutNoteAdvisesWithdrawalIfLifetimeIsUnlimited(t *testing.T) {
	t.Parallel()
	const undated, dated = `"sub":"ann","iat":null,"exp":null`, `"sub":"ann"`

	// The advice is the same whichever tokens the node has checked before.
	for _, seen := range [][]string{nil, {undated, dated}} {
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
