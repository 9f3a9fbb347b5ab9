package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// newAppWith is newApp for an issuer with settings.
func newAppWith(t *testing.T, issuer token.Issuer) app {
	issuer.Name = apitest.AppIssuer
	f := apitest.WithIssuers(t, issuer)
	advanceToEndOfSecond(f)
	return app{f, t}
}

// use checks a token with each of these claims for users 1 to n. In the claims, $ is the user's number.
func (a app) use(n int, kinds ...string) {
	a.t.Helper()
	for user := 1; user <= n; user++ {
		for _, claims := range kinds {
			a.wantVerdict("ACTIVE", claims, a.sign(-60, strings.ReplaceAll(claims, "$", fmt.Sprint(user))))
		}
	}
}

// wantOutcome calls a method, and expects an error of this kind, or "ok".
func (a app) wantOutcome(want, method, request string) apitest.Reply {
	a.t.Helper()
	r := a.Post(method, request)
	got := r.Code
	if r.Detail != nil {
		got = r.Detail.GetKind()
	}
	if got != want {
		a.t.Errorf("%s(%s) = %+v, want %s", method, request, r, want)
	}
	return r
}

func logoutOfUser(id string) string {
	return `{"who":{"user":"` + id + `"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`
}

// A logout fails with a witness, and on no weaker evidence. It is stored in either case.
func TestLogoutFailsOnlyWithAWitness(t *testing.T) {
	t.Parallel()
	const (
		uuid       = "7c9e6679-7425-40de-944b-e07fc1f90ae"
		plain      = `"sub":"$"`
		sid        = `,"sid":"` + uuid + `$"`
		refresh    = `,"type":"refresh"`
		session    = `{"token":"$A"}`
		everywhere = `{"token":"$A","scope":"LOGOUT_SCOPE_EVERYWHERE"}`
	)
	type list = []string

	for name, c := range map[string]struct {
		kinds   list   // the tokens in use; $A is user 1's of the first kind, and $R that of the last
		oneUser bool   // nobody else has shown a token
		claim   string // the stated user claim
		request string
		want    string
	}{
		"no sid":              {kinds: list{plain, plain + refresh}, request: session, want: "incomplete"},
		"sid only in access":  {kinds: list{plain + sid, plain + refresh}, request: session, want: "incomplete"},
		"sid in refresh only": {kinds: list{plain, plain + sid + refresh}, request: session, want: "incomplete"},
		"both have a sid":     {kinds: list{plain + sid, plain + sid + refresh}, request: session, want: "ok"},
		"sid was just added":  {kinds: list{plain + sid, plain, plain + refresh}, request: session, want: "ok"},
		"link beside logins":  {kinds: list{plain, plain + sid, plain + sid + refresh}, request: session, want: "ok"},
		"by a refresh token":  {kinds: list{plain + refresh, plain}, request: session, want: "ok"},
		"one user's refresh": {
			kinds: list{plain, plain + refresh}, oneUser: true, request: session, want: "incomplete",
		},
		"logins have a sid by now": {
			kinds: list{plain, plain + refresh, plain + sid + refresh}, request: session, want: "ok",
		},
		"a guest logs out": {
			kinds: list{`"cart":"c$","jti":"` + uuid + `$"`, plain + refresh}, request: session, want: "ok",
		},
		"both passed": {
			kinds: list{plain, plain + refresh}, request: `{"token":"$A","refreshToken":"$R"}`, want: "ok",
		},
		"the caller ends refresh tokens itself": {
			kinds: list{plain, plain + refresh}, request: `{"token":"$A","refreshToken":"$A"}`, want: "ok",
		},

		"refresh names no user": {kinds: list{plain + sid, sid[1:] + refresh}, request: everywhere, want: "incomplete"},
		"the same, by id": {
			kinds: list{plain + sid, sid[1:] + refresh}, request: logoutOfUser("1"), want: "incomplete",
		},
		"the same, with the refresh token first": {
			kinds: list{sid[1:] + refresh, plain + sid}, request: logoutOfUser("1"), want: "incomplete",
		},
		"nobody's refresh tokens": {
			kinds: list{plain, sid[1:] + refresh}, request: logoutOfUser("1"), want: "incomplete",
		},
		"the same, by token": {kinds: list{plain, sid[1:] + refresh}, request: everywhere, want: "ok"},
		"the same, a single one": {
			kinds: list{plain, sid[1:] + refresh}, oneUser: true, request: logoutOfUser("1"), want: "ok",
		},
		"the same, beside the users' own": {
			kinds: list{plain, plain + refresh, sid[1:] + refresh}, request: logoutOfUser("1"), want: "ok",
		},
		"only guests have refresh tokens": {
			kinds: list{plain, `"guest":true` + sid + refresh}, request: logoutOfUser("1"), want: "ok",
		},
		"the same, for a session": {kinds: list{plain, sid[1:] + refresh}, request: session, want: "ok"},
		"the same, with a sub": {
			kinds: list{plain, `"sub":"9$"`, `"sub":"9$"` + refresh}, request: session, want: "ok",
		},
		"the same, with a sub in their access tokens": {
			kinds: list{plain, `"sub":"9$"` + sid, sid[1:] + refresh}, request: everywhere, want: "ok",
		},
		"only services have refresh tokens": {
			kinds: list{plain, `"sub":"svc$","client_id":"svc$"` + refresh}, request: session, want: "ok",
		},
		"only another client has refresh tokens": {
			kinds: list{plain + `,"azp":"web"`, plain + `,"azp":"app"` + refresh}, request: session, want: "ok",
		},
		"guests have refresh tokens too": {
			kinds: list{plain, plain + refresh, sid[1:] + refresh}, request: everywhere, want: "ok",
		},
		"only access tokens are meant": {
			kinds: list{plain + `,"type":"access"`, sid[1:] + refresh}, want: "ok",
			request: `{"who":{"user":"1","match":{"claims":{"type":"access"}}},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`,
		},
		"guests' carts": {kinds: list{plain, `"cart":"c$"` + sid}, request: logoutOfUser("1"), want: "ok"},
		"mail links":    {kinds: list{plain, `"email":"u$@shop.test"`}, request: logoutOfUser("1"), want: "ok"},

		"address among numbers": {kinds: list{plain}, request: logoutOfUser("ann@shop.test"), want: "void"},
		"UUID among numbers":    {kinds: list{plain}, request: logoutOfUser(uuid + "1"), want: "void"},
		"number among UUIDs":    {kinds: list{`"sub":"` + uuid + `$"`}, request: logoutOfUser("9"), want: "void"},
		"address among numbers in a stated claim": {
			kinds: list{`"no":$`}, claim: "no", request: logoutOfUser("ann@shop.test"), want: "void",
		},
		"admin among numbers": {kinds: list{plain, plain + refresh}, request: logoutOfUser("admin"), want: "ok"},
		"number among names":  {kinds: list{`"sub":"user$"`}, request: logoutOfUser("9"), want: "ok"},
		"UUID beside one number": {
			kinds: list{plain}, oneUser: true, request: logoutOfUser(uuid + "1"), want: "ok",
		},
		"number beside the UUIDs of services": {
			kinds: list{`"sub":"` + uuid + `$","client_id":"` + uuid + `$"`}, request: logoutOfUser("9"), want: "ok",
		},

		"number beside the UUIDs of guests": {
			kinds:   list{`"sub":"` + uuid + `$","guest":true`, `"sub":"` + uuid + `$","role":"anon"`},
			request: logoutOfUser("9"), want: "ok",
		},
		"number among users who are no guests": {
			kinds: list{`"sub":"` + uuid + `$","is_anonymous":false`}, request: logoutOfUser("9"), want: "void",
		},

		"links lack the stated sub": {kinds: list{plain, `"id":$`}, claim: "sub", request: everywhere, want: "ok"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAppWith(t, token.Issuer{UserClaim: c.claim})
			if c.oneUser {
				a.use(1, c.kinds...)
			} else {
				a.use(3, c.kinds...)
			}

			sign := func(i int) string { return a.sign(-60, strings.ReplaceAll(c.kinds[i], "$", "1")) }
			tokens := strings.NewReplacer("$A", sign(0), "$R", sign(len(c.kinds)-1))
			a.wantOutcome(c.want, "Logout", tokens.Replace(c.request))
			if strings.Contains(c.request, "$A") {
				a.wantVerdict("REVOKED", "the token", sign(0))
			}
		})
	}
}

// Tokens that are rotated are refresh tokens, even if they do not say so. A logout that gets one of them has worked.
// Tokens that visitors merely pass to a logout as refresh tokens prove nothing.
func TestLogoutKnowsRefreshTokensByTheirRotation(t *testing.T) {
	t.Parallel()
	for method, want := range map[string]string{"Rotate": "incomplete", "Logout": "ok"} {
		a := newApp(t)
		long := func(user int) string {
			return apitest.Sign(t, fmt.Sprintf(`{"sub":"%d","iat":%d,"exp":%d}`,
				user, apitest.Noon.Unix()-60, apitest.Noon.Unix()+7200))
		}
		for user := 1; user <= 2; user++ {
			a.Advance(time.Second)
			apitest.Eventually(t, "the node has learned of the token", func() bool {
				request := `{"token":"` + long(user) + `"}`
				if method == "Logout" {
					request = `{"token":"` + long(user) + `","refreshToken":"` + long(user) + `"}`
				}
				a.wantOutcome("ok", method, request)
				return user == 1 || method == "Logout" || strings.Contains(string(a.Node.Report().Seen), "Shared")
			})
		}
		a.wantOutcome("ok", "Logout", `{"token":"`+a.sign(-60, `"sub":"4"`)+`"}`)
		a.wantOutcome(want, "Logout", `{"token":"`+a.sign(-60, `"sub":"1"`)+`"}`)
		a.wantOutcome("ok", "Logout", `{"token":"`+long(1)+`"}`)
	}
}

// A user's refresh token fails only the logout of its own login, and only until it has been logged out itself.
func TestRefreshTokenFailsOnlyItsOwnLogin(t *testing.T) {
	t.Parallel()
	const access, refresh = `"sub":"1"`, `"sub":"1","type":"refresh"`
	a := newApp(t)
	a.use(2, `"sub":"$","type":"refresh"`)
	logout := func(want, token string) { t.Helper(); a.wantOutcome(want, "Logout", `{"token":"`+token+`"}`) }
	sign := func(iat, exp int64) string {
		now := apitest.Noon.Unix()
		return apitest.Sign(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, access, now+iat, now+exp))
	}

	logout("ok", sign(-90, 60))       // an earlier login
	logout("incomplete", sign(0, 60)) // the result of a renewal
	r := a.sign(-60, refresh)
	a.Advance(20 * time.Second)
	logout("ok", sign(20, 80)) // a later login

	logout("ok", r)
	a.wantVerdict("REVOKED", "the refresh token", r)
	logout("ok", sign(-60, 60))
}

// Tokens that are dated ahead fail no logout unless they may be logins of the user, and have iat.
func TestOnlyLoginsShowAFastIssuer(t *testing.T) {
	t.Parallel()
	now := apitest.Noon.Unix()
	ahead := fmt.Sprintf(`,"iat":%d,"exp":%d`, now+3600, now+7200)
	for name, claims := range map[string]string{
		"carts":       `"cart":$,"jti":"c$"` + ahead,
		"mail links":  `"email":"u$@shop.test"` + ahead,
		"share links": `"id":$` + ahead,
		"guests":      `"sub":"9$","guest":true` + ahead,
		"no iat":      fmt.Sprintf(`"sub":"9$","iat":null,"exp":%d`, now+7*86400),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAppWith(t, token.Issuer{LifetimeWithoutIAT: 24 * time.Hour})
			a.use(2, `"sub":"$"`)
			for _, n := range []string{"1", "2"} {
				a.Post("Check", `{"token":"`+apitest.Sign(t, "{"+strings.ReplaceAll(claims, "$", n)+"}")+`"}`)
			}
			a.wantOutcome("ok", "Logout", logoutOfUser("1"))
		})
	}
}

// A cutoff covers the newest token of an issuer whose clock is seen to be up to 5 s ahead, and a login after the
// logout still works.
func TestCutoffCoversAFastIssuer(t *testing.T) {
	t.Parallel()
	for name, call := range map[string][2]string{
		"logout by id":    {"Logout", logoutOfUser("ann")},
		"logout by token": {"Logout", `{"token":"$A","scope":"LOGOUT_SCOPE_EVERYWHERE"}`},
		"revocation":      {"Revoke", `{"who":{"user":"ann"}}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newApp(t)
			a.wantVerdict("ACTIVE", "a new token", a.sign(3, `"sub":"bob"`))
			r := a.wantOutcome("ok", call[0], strings.ReplaceAll(call[1], "$A", a.sign(1, `"sub":"ann"`)))
			if notes := noteKinds(r); notes != "" {
				t.Errorf("%s has the notes %q, want none", call[0], notes)
			}
			a.wantVerdict("REVOKED", "the newest token", a.sign(3, `"sub":"ann"`))
			a.wantVerdict("ACTIVE", "the next login", a.sign(4, `"sub":"ann"`))
		})
	}
}

// A lead of over 5 s fails the logout of a user, once the tokens of a second user have shown it.
func TestLogoutFailsBesideAVeryFastIssuer(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	for _, c := range [][2]string{{"bob", "ok"}, {"bob", "ok"}, {"cat", "incomplete"}} {
		a.wantVerdict("ACTIVE", "a new token", a.sign(20, `"sub":"`+c[0]+`"`))
		a.wantOutcome(c[1], "Logout", logoutOfUser("ann"))
	}
	a.wantOutcome("ok", "Logout", `{"token":"`+a.sign(20, `"sub":"dan"`)+`"}`)
}

// If no token has iat, a cutoff would reject all later logins, so none is stored unless the caller states its time.
func TestCutoffThatWouldLockOutIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.NoKey)
	a := app{f, t}
	check := func(claims string) string {
		request := fmt.Sprintf(`{"claims":{%s,"exp":%d}}`, claims, apitest.Noon.Unix()+900)
		return a.Post("Check", request).Field("verdict")
	}

	check(`"sub":"bob"`)
	a.wantOutcome("lockout", "Logout", logoutOfUser("bob"))
	a.wantOutcome("next_login", "Logout", logoutOfUser("eve")) // stored, because bob's token may be a leftover
	check(`"sub":"cat"`)
	a.wantOutcome("lockout", "Logout", logoutOfUser("ann"))
	a.wantOutcome("lockout", "Revoke", `{"who":{"user":"ann"}}`)
	if got := check(`"sub":"ann"`); got != "VERDICT_ACTIVE" {
		t.Errorf("Check after the refusals = %s, want active", got)
	}

	a.wantOutcome("ok", "Block", `{"who":{"user":"cat"}}`)
	a.wantOutcome("ok", "Revoke", `{"who":{"user":"dan"},"issuedBefore":"`+apitest.Noon.Format(time.RFC3339)+`"}`)
	check(fmt.Sprintf(`"sub":"bob","iat":%d`, apitest.Noon.Unix()))
	a.wantOutcome("ok", "Logout", logoutOfUser("ann"))
}

// A lookup by jti finds the tokens that a logout was given and has ended, and no others.
func TestLookupByJTIFindsALogout(t *testing.T) {
	t.Parallel()
	const random = "7c9e6679-7425-40de-944b-e07fc1f90ae"
	for _, c := range []struct{ scope, jti, want string }{
		{"SESSION", random, "revoked"},
		{"EVERYWHERE", random, "revoked"},
		{"OTHER_DEVICES", random, "active"},
		{"SESSION", "x7", "revoked"},
		{"SESSION", "ann-", "active"}, // later logins get these too
	} {
		t.Run(c.scope+c.jti, func(t *testing.T) {
			t.Parallel()
			a := newApp(t)
			sign := func(user, suffix string) string {
				return a.sign(-60, `"sub":"`+user+`","sid":"`+random+user+`","jti":"`+c.jti+suffix+`"`)
			}
			a.logout(sign("ann", "0"), `,"refreshToken":"`+sign("ann", "00")+`","scope":"LOGOUT_SCOPE_`+c.scope+`"`)

			redis := apitest.DialRedis(t, a.ServeRedis())
			for _, jti := range []string{c.jti + "0", c.jti + "00"} {
				if got := redis.Do("REVOKD.CHECK", "ID", jti); !strings.Contains(got, c.want) {
					t.Errorf("REVOKD.CHECK ID %s = %s, want %s", jti, got, c.want)
				}
			}
			a.wantVerdict("ACTIVE", "another user's token with that jti", sign("bob", "0"))
		})
	}
}

// The fallback claim email outranks userID, yet the logout of a user reaches the tokens with and without it.
func TestLogoutReachesTokensWithAndWithoutEmail(t *testing.T) {
	t.Parallel()
	const login, link = `"userID":42`, `"userID":42,"email":"ann@shop.test"`
	for _, by := range []string{login, link, ""} {
		a := newApp(t)
		if by == "" {
			a.use(1, `"userID":$`, `"userID":$,"email":"u$@shop.test"`)
			a.wantOutcome("ok", "Logout", logoutOfUser("42"))
		} else {
			a.logout(a.sign(-60, by), `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`)
		}
		a.wantVerdict("REVOKED", "the login", a.sign(-90, login))
		a.wantVerdict("REVOKED", "the link", a.sign(-90, link))
		a.wantVerdict("ACTIVE", "another user", a.sign(-90, `"userID":43,"email":"bob@shop.test"`))
	}
}

// With a stated user claim, a token that has only a fallback claim belongs to no user.
func TestStatedUserClaimHasNoFallbacks(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{"sub", "userId"} {
		a := newAppWith(t, token.Issuer{UserClaim: claim})
		user, link := a.sign(-60, `"`+claim+`":"7"`), a.sign(-60, `"id":7`)

		a.wantOutcome("missing", "Logout", `{"token":"`+link+`","scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
		a.wantVerdict("ACTIVE", "the user", user)
		who := `{"who":{"issuer":"` + apitest.AppIssuer + `","user":"7"}`
		a.wantOutcome("ok", "Block", who+`}`)
		a.wantOutcome("ok", "Logout", who+`,"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
		a.wantVerdict("REVOKED", "the user", user)
		a.wantVerdict("ACTIVE", "the link", link)

		a.logout(link, "")
		a.wantVerdict("REVOKED", "the link", link)
	}
}

// Although sub is the stated claim, a write for a user reaches each token that may be a login, or says that it may not.
func TestStatedSubMissesNoLogin(t *testing.T) {
	t.Parallel()
	const sub, link, sid = `"sub":"$"`, `"id":$`, `,"sid":"7c9e6679-7425-40de-944b-e07fc1f90ae1"`
	for name, c := range map[string]struct {
		seen  []string
		login string
	}{
		"nothing seen":       {nil, `"id":1`},
		"no link seen":       {[]string{sub}, `"id":1`},
		"all have id":        {[]string{link}, `"id":1`},
		"all have user_id":   {[]string{`"user_id":$`}, `"user_id":1`},
		"services have sub":  {[]string{link, `"sub":"svc$","client_id":"svc$"`}, `"id":1`},
		"some have user_id":  {[]string{sub, link, `"user_id":$`}, `"user_id":1`},
		"id and a session":   {[]string{sub, link}, `"id":1` + sid},
		"id and a name":      {[]string{sub, link}, `"id":1,"username":"ann"`},
		"id and a role":      {[]string{sub, link}, `"id":1,"role":"admin"`},
		"refresh token":      {[]string{sub, link}, `"id":1,"type":"refresh"`},
		"beside its refresh": {[]string{sub, link, link + `,"type":"refresh"`}, `"id":1`},
	} {
		for _, method := range []string{"Block", "Revoke", "Logout"} {
			t.Run(name+"/"+method, func(t *testing.T) {
				t.Parallel()
				a := newAppWith(t, token.Issuer{UserClaim: "sub"})
				a.use(2, c.seen...)
				request := `{"who":{"user":"1"}}`
				if method == "Logout" {
					request = logoutOfUser("1")
				}
				a.wantOutcome("ok", method, request)
				a.wantVerdict("REVOKED", "the login", a.sign(-60, c.login))
			})
		}
	}

	a := newAppWith(t, token.Issuer{UserClaim: "sub"})
	a.use(2, sub, link)
	if notes := noteKinds(a.wantOutcome("ok", "Block", `{"who":{"user":"1"}}`)); !strings.Contains(notes, "may_miss") {
		t.Errorf("a block that spares links has the notes %q, want may_miss", notes)
	}
	a.use(1, `"id":3`+sid)
	a.Advance(time.Second)
	a.wantOutcome("ok", "Block", `{"who":{"user":"1"}}`)
	a.wantVerdict("REVOKED", "the login, after the block was repeated", a.sign(-60, `"id":1`))
}

// A rule that was stored without the stated claim keeps matching its fallbacks, also when it is written again. So does
// any rule once the claim is no longer stated.
func TestStoredRulesKeepTheirFallbacks(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Revoke", "Block"} {
		a := newApp(t)
		state := func(claim string) {
			p := *a.Node.Policy()
			s := p.Settings(apitest.AppIssuer)
			s.UserClaim = claim
			p.Issuers = map[string]revocation.Settings{apitest.AppIssuer: s}
			if err := a.Node.SetPolicy(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}

		a.wantOutcome("ok", method, `{"who":{"user":"7"}}`)
		state("sub")
		a.use(1, `"sub":"$"`, `"id":$`)
		a.Advance(time.Second)
		a.wantOutcome("ok", method, `{"who":{"user":"7"}}`)
		a.wantOutcome("ok", method, `{"who":{"user":"8"}}`)
		a.wantVerdict("REVOKED", "the token of the earlier rule", a.sign(-60, `"id":7`))
		a.wantVerdict("ACTIVE", "the token of the new rule", a.sign(-60, `"id":8`))
		state("")
		a.wantVerdict("REVOKED", "the token of the new rule", a.sign(-60, `"id":8`))
	}
}
