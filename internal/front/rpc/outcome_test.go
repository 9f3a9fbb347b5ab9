package rpc_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// show checks tokens by their claims, which were issued this many seconds after noon. $ is 1 to n.
func (a app) show(n int, seconds int64, claims string) {
	a.t.Helper()
	for i := 1; i <= n; i++ {
		iat := apitest.Noon.Unix() + seconds
		request := fmt.Sprintf(`{"claims":{%s,"iat":%d,"exp":%d}}`, claims, iat, iat+3600)
		a.wantOutcome("ok", "Check", strings.ReplaceAll(request, "$", fmt.Sprint(i)))
	}
}

// newSharedNode starts a node without a key. It has a writer, a reader, and under the token of "admin" a writer for one
// tenant.
func newSharedNode(t *testing.T) app {
	const until = ", expires: 2026-12-01T00:00:00Z"
	f := apitest.Start(t, apitest.NoKey, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t, "tokens: ["+
			"{name: shop, sha256: $WRITER, role: writer"+until+"}, {name: partner, sha256: $READER, role: reader"+until+
			"}, {name: tenant, sha256: $ADMIN, role: writer, grants: [{tenant_id: t}]"+until+"}]")
	})
	advanceToEndOfSecond(f)
	return app{f, t}
}

// What a reader or another tenant says about tokens neither fails nor moves a write. The writer's own word does.
func TestWeakerCallerFailsNobodysWrite(t *testing.T) {
	t.Parallel()
	const nameless = `"type":"refresh","jti":"7c9e6679-7425-40de-944b-e07fc1f90ae$"`
	for name, c := range map[string]struct {
		seconds      int64
		claims, want string
	}{
		"future":           {3600, `"sub":"$"`, "incomplete"},
		"nameless refresh": {-60, `"sub":"$"` + "|" + nameless, "incomplete"},
		"other ids":        {-60, `"sub":"u$@shop.test"`, "void"},
		"no user":          {-60, `"cart":"$"`, "void"},
		"shared id":        {-60, `"sub":"7","user_id":$`, "not_allowed"},
	} {
		for role, want := range map[string]string{"reader": "ok", "admin": "ok", "writer": c.want} {
			t.Run(name+"/"+role, func(t *testing.T) {
				t.Parallel()
				a := newSharedNode(t)
				a.UseToken(apitest.TokenOf(role))
				for claims := range strings.SplitSeq(c.claims, "|") {
					a.show(3, c.seconds, claims)
				}
				a.UseToken(apitest.TokenOf("writer"))
				a.wantOutcome(want, "Logout", logoutOfUser("7"))
			})
		}
	}
}

// Nor do the tokens that a weaker caller passes as verified, in a check, a library's sync or a write of its own.
func TestWeakerCallersTokensFailNobodysWrite(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"Check", "Revoke", "Logout", "sync"} {
		a := newSharedNode(t)
		a.UseToken(apitest.TokenOf("admin"))
		for _, user := range []string{"1", "2"} {
			raw := a.sign(3600, `"sub":"`+user+`","tenant_id":"t"`)
			if way == "sync" {
				a.Send(http.MethodPost, "/v1/sync", "application/json", `{"run":""`+apitest.SyncTokens(raw)+`}`)
			} else {
				a.Post(way, `{"token":"`+raw+`","verified":true}`)
			}
		}
		a.wantOutcome("incomplete", "Logout", `{"who":{"user":"7","tenant":"t"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
		a.UseToken(apitest.TokenOf("writer"))
		a.wantOutcome("ok", "Logout", logoutOfUser("7"))
	}
}

// A refresh token that is revoked is no witness, whichever way that has happened.
func TestRevokedRefreshTokenIsNoWitness(t *testing.T) {
	t.Parallel()
	const jti = "7c9e6679-7425-40de-944b-e07fc1f90ae1"
	for _, c := range []struct{ want, method, request string }{
		{"incomplete", "Revoke", `{"who":{"user":"2"}}`},
		{"incomplete", "Revoke", `{"who":{"user":"1"},"issuedBefore":"2026-11-02T11:00:00Z"}`},
		{"ok", "Revoke", `{"token":"$R"}`},
		{"ok", "Revoke", `{"match":{"claims":{"jti":"` + jti + `"}}}`},
		{"ok", "Revoke", `{"who":{"user":"1"}}`},
		{"ok", "Block", `{"who":{"user":"1"}}`},
		{"ok", "Logout", `{"token":"$R"}`},
	} {
		a := newApp(t)
		refresh := a.sign(-60, `"sub":"1","type":"refresh"`)
		if strings.Contains(c.request, jti) {
			refresh = apitest.Sign(t, fmt.Sprintf(`{"sub":"1","type":"refresh","jti":%q,"iat":%d,"exp":%d}`,
				jti, apitest.Noon.Unix()-60, apitest.Noon.Unix()+3540))
		}
		a.wantOutcome("ok", "Check", `{"token":"`+refresh+`"}`)
		a.wantOutcome("ok", c.method, strings.ReplaceAll(c.request, "$R", refresh))
		a.wantOutcome(c.want, "Logout", `{"token":"`+a.sign(-60, `"sub":"1"`)+`"}`)
	}
}

// Refresh tokens that name no user fail the logouts and blocks by id of their own issuer, while they are active and in
// use. Revoke, and a block by a match, mean only what they name.
func TestNamelessRefreshTokensFailWritesByID(t *testing.T) {
	t.Parallel()
	start := func() app {
		a := app{apitest.Start(t, apitest.NoKey), t}
		advanceToEndOfSecond(a.Fixture)
		a.show(2, -60, `"iss":"shop","sub":"$"`)
		for i := range 2 {
			a.wantOutcome("ok", "Check", fmt.Sprintf(`{"claims":{"iss":"shop","type":"refresh","jti":"r%d","iat":%d,`+
				`"exp":%d}}`, i, apitest.Noon.Unix()-60, apitest.Noon.Unix()+20*3600))
		}
		return a
	}
	const ann = `{"who":{"user":"1"}}`

	a := start()
	a.wantOutcome("incomplete", "Logout", logoutOfUser("1"))
	a.wantOutcome("incomplete", "Block", ann)
	a.wantOutcome("ok", "Unblock", ann)
	a.wantOutcome("ok", "Revoke", ann)
	a.wantOutcome("ok", "Block", `{"match":{"claims":{"sub":"1"}}}`)
	a.show(2, -60, `"iss":"blog","sub":"$"`)
	a.wantOutcome("incomplete", "Block", `{"who":{"issuer":"shop","user":"1"}}`)
	a.wantOutcome("ok", "Block", `{"who":{"issuer":"blog","user":"1"}}`)
	a.wantOutcome("ok", "Block", ann)

	a = start()
	a.wantOutcome("ok", "Revoke", `{"match":{"claims":{"jti":"r0"}}}`)
	a.wantOutcome("incomplete", "Block", ann)
	a.wantOutcome("ok", "Revoke", `{"match":{"claims":{"jti":"r1"}}}`)
	a.wantOutcome("ok", "Block", ann)

	// Guests' tokens are no witness, although they look like the others.
	a.show(2, -60, `"iss":"shop","type":"refresh","jti":"g$","guest":true`)
	a.wantOutcome("ok", "Block", ann)
}

// Tokens that are dated ahead fail only the cutoffs of their own issuer, and only while they are active.
func TestTokensAheadFailTheirOwnCutoffs(t *testing.T) {
	t.Parallel()
	a := app{apitest.Start(t, apitest.NoKey), t}
	advanceToEndOfSecond(a.Fixture)
	a.show(2, -60, `"iss":"shop","sub":"$"`)
	a.show(2, 60, `"iss":"blog","sub":"9$","jti":"ahead$"`)

	const ofBlog = `{"who":{"issuer":"blog","user":"1"}}`
	a.wantOutcome("ok", "Revoke", `{"who":{"user":"1"}}`)
	a.wantOutcome("ok", "Revoke", `{"who":{"issuer":"shop","user":"92"}}`)
	a.wantOutcome("ok", "Revoke",
		`{"token":"`+a.sign(-60, `"iss":"shop","sub":"1"`)+`","verified":true,"scope":"SCOPE_SUBJECT"}`)
	a.wantOutcome("incomplete", "Revoke", ofBlog)
	a.wantOutcome("incomplete", "Logout", logoutOfUser("1"))
	a.wantOutcome("incomplete", "Logout",
		`{"token":"`+a.sign(-60, `"iss":"shop","sub":"1"`)+`","verified":true,"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
	for _, jti := range []string{"ahead1", "ahead2"} {
		a.wantOutcome("ok", "Revoke", `{"match":{"claims":{"jti":"`+jti+`"}}}`)
	}
	a.wantOutcome("ok", "Revoke", ofBlog)
}

// A block and an unblock by id reach what a logout reaches, and fail where it fails.
func TestBlockReachesWhatALogoutReaches(t *testing.T) {
	t.Parallel()
	const ann = `{"who":{"user":"2"}}`
	a := newApp(t)
	a.use(3, `"userID":$,"email":"u$@shop.test"`)
	login := a.sign(-60, `"userID":2,"email":"u2@shop.test"`)

	if notes := noteKinds(a.wantOutcome("ok", "Block", ann)); notes != "" {
		t.Errorf("Block has the notes %q, want none", notes)
	}
	a.wantVerdict("REVOKED", "the blocked user", login)
	a.wantVerdict("ACTIVE", "another user", a.sign(-60, `"userID":3,"email":"u3@shop.test"`))
	a.wantOutcome("ok", "Unblock", ann)
	a.wantVerdict("ACTIVE", "the unblocked user", login)

	// A match names only its claims. But its unblock lifts all that was blocked with it.
	const sub, userID = `{"match":{"claims":{"sub":"2"}}}`, `{"match":{"claims":{"userID":"2"}}}`
	for _, c := range []struct{ method, request, outcome, want string }{
		{"Block", sub, "void", "ACTIVE"},
		{"Block", userID, "ok", "REVOKED"},
		{"Unblock", sub, "ok", "REVOKED"},
		{"Block", ann, "ok", "REVOKED"},
		{"Unblock", sub, "ok", "ACTIVE"},
	} {
		a.Advance(time.Second)
		a.wantOutcome(c.outcome, c.method, c.request)
		a.wantVerdict(c.want, "the user after "+c.method+c.request, login)
	}

	// A wrong id fails both, unless there is a block to lift.
	const wrong = `{"who":{"user":"ann@shop.test"}}`
	a = newApp(t)
	a.use(2, `"sub":"$"`)
	a.wantOutcome("void", "Unblock", wrong)
	a.wantOutcome("void", "Block", wrong)
	a.wantOutcome("ok", "Unblock", wrong)
	a.wantOutcome("ok", "Revoke", wrong)
}

// A write for one user is refused if all users have that id. A user who renames an account does not cause that.
func TestIDThatAllUsersShareIsRefused(t *testing.T) {
	t.Parallel()
	const constant = `"sub":"User Details","username":"u$"`
	for name, c := range map[string]struct {
		seen    []string
		n       int
		claim   string
		refused bool
	}{
		"a constant":                  {seen: []string{constant}, n: 3, refused: true},
		"a number beside ids":         {seen: []string{`"sub":"1","userId":$`}, n: 3, refused: true},
		"one new name":                {seen: []string{constant}, n: 2},
		"many names of a number":      {seen: []string{`"sub":"4711","username":"u$"`}, n: 9},
		"a compound":                  {seen: []string{`"sub":"userInfo","username":"u$"`}, n: 3, refused: true},
		"the audience":                {seen: []string{`"sub":"shop","username":"u$"`}, n: 3, refused: true},
		"many names of a name":        {seen: []string{`"sub":"superuser","email":"u$@shop.test"`}, n: 9},
		"ids of tokens":               {seen: []string{`"sub":"admin","id":$`}, n: 9},
		"many names, then a stranger": {seen: []string{constant, `"sub":"bob"`}, n: 9},
		"sub is stated":               {seen: []string{constant}, n: 3, claim: "sub"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAppWith(t, token.Issuer{UserClaim: c.claim})
			a.use(c.n, c.seen...)
			raw := a.sign(-60, strings.ReplaceAll(c.seen[0], "$", "1"))
			id := strings.Split(c.seen[0], `"`)[3]

			want, wantOfOtherID, verdict := "ok", "ok", "REVOKED"
			if c.refused {
				want, wantOfOtherID, verdict = "not_allowed", "void", "ACTIVE"
			}
			byName := a.wantOutcome(wantOfOtherID, "Logout", logoutOfUser("u1"))
			if c.refused && !strings.Contains(byName.Text, "set user_claim") {
				t.Errorf("Logout by name = %+v, want the cure user_claim", byName)
			}
			r := a.wantOutcome(want, "Logout", `{"token":"`+raw+`","scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
			if c.refused && !strings.Contains(r.Text, "--user-claim user") {
				t.Errorf("Logout = %+v, want the cure --user-claim", r)
			}
			a.wantOutcome(want, "Logout", logoutOfUser(id))
			a.wantOutcome(want, "Revoke", `{"who":{"user":"`+id+`"}}`)
			a.wantOutcome(want, "Block", `{"who":{"user":"`+id+`"}}`)
			a.wantOutcome("ok", "Unblock", `{"who":{"user":"`+id+`"}}`)
			a.wantVerdict(verdict, "the token", raw)
			a.wantOutcome("ok", "Logout", `{"token":"`+raw+`"}`)
			a.wantOutcome("ok", "Revoke", `{"match":{"claims":{"sub":"`+id+`"}}}`)
		})
	}
}

// Once an issuer has rounded an iat up, its cutoffs cover that. Those of other issuers do not move.
func TestCutoffCoversARoundedIAT(t *testing.T) {
	t.Parallel()
	a := app{apitest.Start(t, apitest.NoKey), t}
	advanceToEndOfSecond(a.Fixture)
	a.show(1, 1, `"iss":"kutt","sub":"bob"`)
	a.show(1, 1, `"iss":"wiki","sub":"bob"`)

	for iss, want := range map[string]string{"kutt": "VERDICT_REVOKED", "shop": "VERDICT_ACTIVE"} {
		claims := fmt.Sprintf(`"iss":%q,"sub":"ann-%[1]s"`, iss)
		a.wantOutcome("ok", "Revoke", `{"token":"`+a.sign(-60, claims)+`","verified":true,"scope":"SCOPE_SUBJECT"}`)
		if got := a.Post("Check", `{"token":"`+a.sign(1, claims)+`","verified":true}`).Field("verdict"); got != want {
			t.Errorf("Check of a token of %s with the next second's iat = %s, want %s", iss, got, want)
		}
	}
}

// Revoke fails if its own token stays active.
func TestRevokeFailsIfItsTokenStaysActive(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	a.wantOutcome("incomplete", "Revoke", `{"token":"`+a.sign(60, `"sub":"ann"`)+`","scope":"SCOPE_SUBJECT"}`)
	a.wantOutcome("ok", "Revoke", `{"token":"`+a.sign(60, `"sub":"bob"`)+`"}`)
}

// An application may date a new token at usableAfter instead of waiting. That does not move the next cutoff.
func TestTokenDatedAtUsableAfterMovesNoCutoff(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	for _, user := range []string{"ann", "bob"} {
		a.wantOutcome("ok", "Revoke", `{"who":{"user":"`+user+`"}}`)
		a.wantVerdict("ACTIVE", "the next token of "+user, a.sign(1, `"sub":"`+user+`"`))
	}
}
