package rpc_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// app plays an application: it signs tokens, and calls a node to check them and log them out.
type app struct {
	*apitest.Fixture
	t *testing.T
}

func newApp(t *testing.T) app {
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	advanceToEndOfSecond(f)
	return app{f, t}
}

// sign returns a token with these JSON claims whose iat is apitest.Noon plus seconds. It is valid for an hour, and has
// no jti unless claims has one.
func (a app) sign(seconds int64, claims string) string {
	iat := apitest.Noon.Unix() + seconds
	return apitest.Sign(a.t, fmt.Sprintf(`{"jti":null,"iat":%d,"exp":%d,%s}`, iat, iat+3600, claims))
}

// wantVerdict checks a token both in raw form and by its payload, and expects this verdict.
func (a app) wantVerdict(verdict, what, raw string) {
	a.t.Helper()
	for field, value := range map[string]string{"token": raw, "payload": strings.Split(raw, ".")[1]} {
		if r := a.Post("Check", fmt.Sprintf(`{%q:%q}`, field, value)); r.Field("verdict") != "VERDICT_"+verdict {
			a.t.Errorf("Check of %s by its %s = %+v, want %s", what, field, r, verdict)
		}
	}
}

// logout logs a token out, and returns the kinds of the notes. more holds further JSON fields, with a leading comma.
func (a app) logout(raw, more string) (notes string) {
	a.t.Helper()
	r := a.Post("Logout", `{"token":"`+raw+`"`+more+`}`)
	if r.Code != "ok" {
		a.t.Errorf("Logout = %+v, want ok", r)
	}
	return noteKinds(r)
}

func (a app) oauthRevoke(raw string) int {
	res, _ := a.SendForm("/oauth2/revoke", url.Values{"token": {raw}})
	return res.StatusCode
}

// Some applications put a constant or the user's id into sid or jti. A logout must then affect neither other users nor
// the next login. If it relies on such a session id, its response has the note repeated_session.
func TestLogoutOfNonUniqueIDSparesOtherUsersAndNextLogin(t *testing.T) {
	t.Parallel()
	const uuid = "7c9e6679-7425-40de-944b-e07fc1f90a$"
	for _, claims := range []string{ // $ is the user's number
		`"sub":"$","sid":"$"`, `"sub":$,"sid":"user-$","jti":"$"`, `"sub":"$","sid":"web"`, `"sub":"$","sid":1`,
		`"sub":"` + uuid + `","sid":"` + uuid + `"`, `"sub":"u$@shop.test","userId":$,"sessionId":$`,
		`"sub":"$","jti":"$"`, `"sub":"$","jti":"4f1g23a12aa"`, `"sub":"$","jti":"unique-token-id-here"`,
	} {
		for _, scope := range []string{"SESSION", "OTHER_DEVICES", "EVERYWHERE"} {
			t.Run(scope+claims, func(t *testing.T) {
				t.Parallel()
				a, ann := newApp(t), strings.ReplaceAll(claims, "$", "41")
				session := strings.Contains(claims, `"sid"`) || strings.Contains(claims, "session")
				notes := a.logout(a.sign(-60, ann), `,"scope":"LOGOUT_SCOPE_`+scope+`"`)
				if strings.Contains(notes, "repeated_session") != (session && scope != "EVERYWHERE") {
					t.Errorf("Logout notes = %q, want repeated_session exactly for a session outside EVERYWHERE", notes)
				}

				// here and there are the expected verdicts on this device and on the user's other devices.
				here, there := "REVOKED", "REVOKED"
				if scope == "OTHER_DEVICES" {
					here = "ACTIVE"
				} else if scope == "SESSION" && !session {
					there = "ACTIVE"
				}
				a.wantVerdict(here, "this device", a.sign(-60, ann))
				a.wantVerdict(there, "an older device", a.sign(-90, ann))
				a.wantVerdict(there, "a newer device", a.sign(-30, ann))
				a.wantVerdict("ACTIVE", "another user", a.sign(-60, strings.ReplaceAll(claims, "$", "42")))
				a.wantVerdict("ACTIVE", "the next login", a.sign(1, ann))
			})
		}
	}
}

// A short sid or jti, such as a row number, is revoked for its user and for checks that name no user. Another user's
// token with the same id stays active.
func TestLogoutOfShortIDSparesOtherUsers(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	// Log out two tokens with a short jti, and a session with a short sid together with its refresh token.
	const shortSession = `"sub":"ann","sid":17`
	refresh := a.sign(-900, `"sid":17,"type":"refresh"`)
	fractionalExp := fmt.Sprintf(`"sub":"ann","jti":"29","exp":%d.25`, apitest.Noon.Unix()+600)
	notes := a.logout(a.sign(-60, `"sub":"ann","jti":"28"`), "") + a.logout(a.sign(-60, fractionalExp), "") +
		a.logout(a.sign(-60, shortSession), `,"refreshToken":"`+refresh+`"`)
	if notes != "" {
		t.Errorf("Logout notes = %q, want none", notes)
	}

	a.wantVerdict("REVOKED", "an earlier token", a.sign(-900, shortSession))
	a.wantVerdict("REVOKED", "a later token", a.sign(1, shortSession))
	a.wantVerdict("REVOKED", "a token without the user", refresh)
	a.wantVerdict("REVOKED", "a token with a fraction in exp", a.sign(-60, fractionalExp))
	a.wantVerdict("ACTIVE", "another user", a.sign(-60, `"sub":"bob","sid":17`))

	// Checks that have only the ids, or only some claims, find such logouts too.
	a.logout(a.sign(-60, `"sub":"5","sid":5`), "") // a row number may equal the user's by chance
	a.logout(a.sign(-60, `"sub":"ann","jti":30`), "")
	a.Advance(time.Minute)
	redis := apitest.DialRedis(t, a.ServeRedis())
	for _, ids := range []string{"SESSION 17", "SESSION 17 USER ann", "SESSION 5", "ID 28", "ID 28 USER ann", "ID 30"} {
		if got := redis.Do(strings.Fields("REVOKD.CHECK " + ids)...); !strings.Contains(got, "revoked") {
			t.Errorf("REVOKD.CHECK %s = %s, want revoked", ids, got)
		}
	}

	for _, some := range []string{`"jti":"28"`, `"jti":"28","sub":"ann"`, `"jti":"28","azp":"web"`, `"sid":"17"`} {
		r := a.Post("Check", fmt.Sprintf(`{"claims":{"iss":%q,"iat":%d,%s}}`,
			apitest.AppIssuer, apitest.Noon.Unix(), some))
		if r.Field("verdict") != "VERDICT_REVOKED" {
			t.Errorf("Check(%s) = %+v, want VERDICT_REVOKED", some, r)
		}
	}
}

// A short sid may be the same on all devices. A logout of the other devices therefore exempts only this login's tokens,
// and not all with that sid. They are recognized by their iat, which is the first argument of sign, in seconds from
// now.
func TestLogoutOfOtherDevicesRevokesThoseWithSameShortSID(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	const ann = `"sub":"ann","sid":41`
	a.logout(a.sign(-60, ann), `,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"`)
	a.wantVerdict("ACTIVE", "this token", a.sign(-60, ann))
	a.wantVerdict("ACTIVE", "its refresh token", a.sign(-60, ann+`,"type":"refresh"`))
	a.wantVerdict("REVOKED", "another device", a.sign(-30, ann))
}

// If all logins of a user share a sid, repeating an old OAuth revocation does not revoke a newer login.
func TestReplayedLogoutSparesLaterLogin(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	const ann = `"sub":"41","sid":"41","type":"refresh"`
	// Revoke the same token now and a minute later. The login checked below lies between the two calls.
	for attempt := 1; attempt <= 2; attempt++ {
		if status := a.oauthRevoke(a.sign(-60, ann)); status != http.StatusOK {
			t.Errorf("POST /oauth2/revoke, attempt %d = %d, want 200", attempt, status)
		}
		a.Advance(time.Minute)
	}

	a.wantVerdict("REVOKED", "the token", a.sign(-60, ann))
	a.wantVerdict("ACTIVE", "the login in between", a.sign(30, ann))
}

// A logout with a refresh token that was already rotated also revokes the token that replaced it.
func TestLogoutOfSpentRefreshTokenRevokesItsSuccessor(t *testing.T) {
	t.Parallel()
	for way, logout := range map[string]func(a app, spent string){
		"as refreshToken": func(a app, spent string) {
			a.logout(a.sign(-9, `"sub":"ann"`), `,"refreshToken":"`+spent+`"`)
		},
		"as the token": func(a app, spent string) { a.logout(spent, "") },
		"OAuth":        func(a app, spent string) { a.oauthRevoke(spent) },
	} {
		// The spent token's jti is absent, short, the user's id, or unique. It has no sid, so Rotate assigns one to its
		// successor.
		for _, jti := range []string{`null`, `"r7"`, `"ann"`, `"7c9e6679-7425-40de-944b-e07fc1f90ae7"`} {
			t.Run(way+jti, func(t *testing.T) {
				t.Parallel()
				a := newApp(t)
				spent := a.sign(-60, `"sub":"ann","jti":`+jti)
				sid := a.Post("Rotate", `{"token":"`+spent+`"}`).Field("next.sid")
				next := a.sign(0, `"sub":"ann","gen":1,"sid":"`+sid+`"`)
				a.wantVerdict("ACTIVE", "the successor", next)
				logout(a, spent)
				a.wantVerdict("REVOKED", "the successor", next)
			})
		}
	}
}

// OAuth revocation recognizes each usual claim that marks a refresh token, and then revokes the whole session. With a
// wrong signature, such a token gets 400.
func TestOAuthRevocationOfRefreshTokenRevokesSession(t *testing.T) {
	t.Parallel()
	a := newApp(t)
	for i, mark := range []string{
		`"typ":"Refresh"`, `"token_use":"refresh"`, `"tokenType":"refresh"`, `"type":"refresh_token"`,
	} {
		session := fmt.Sprintf(`"sub":"ann","sid":"s%d"`, i)
		raw := a.sign(-60, session+","+mark)
		if good, bad := a.oauthRevoke(raw), a.oauthRevoke(raw[:len(raw)-8]+"AAAAAAAA"); good != 200 || bad != 400 {
			t.Errorf("POST /oauth2/revoke with %s = %d, and %d with a wrong signature, want 200 and 400",
				mark, good, bad)
		}
		a.wantVerdict("REVOKED", mark, a.sign(-60, session))
	}
}

// A node learns from checks and rotations which claims tokens have. The response of Logout has warnings (notes) if the
// node has seen tokens that this logout may miss, such as refresh tokens without a sid.
func TestLogoutWarnsOfTokensItMayMiss(t *testing.T) {
	t.Parallel()
	const (
		byID    = `{"who":{"user":"7"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`
		ann     = `"sub":"7","sid":"s7"`
		session = `{"token":"$A"}`
		byToken = `{"token":"$A","scope":"LOGOUT_SCOPE_EVERYWHERE"}`
	)

	for _, c := range []struct {
		name          string
		access        string // the claims of the token $A
		method, other string // before the logout, method is called with a token $R that has the claims other
		request       string
		wantNotes     string // the expected kinds
	}{
		{
			name: "all tokens have sub and sid", access: ann, method: "Rotate",
			other: ann + `,"type":"refresh"`, request: byID,
		},
		{
			name: "extra profile claims", access: ann + `,"email":"ann@shop.test","username":"ann"`,
			method: "Check", other: ann, request: byID,
		},
		{
			name: "no sessions", access: `"sub":"7"`, method: "Check",
			other: `"sub":"8","typ":"Refresh"`, request: session, wantNotes: "needs_refresh_token ",
		},
		{
			name: "both passed", access: `"sub":"7"`, method: "Check",
			other: `"sub":"7","typ":"Refresh"`, request: `{"token":"$A","refreshToken":"$R"}`,
		},
		{
			name: "constant sid", access: `"sub":"7","sid":"web"`, method: "Rotate",
			other: `"sid":"web"`, request: session, wantNotes: "repeated_session may_miss ",
		},
		{
			name: "two ids, by token", access: `"sub":"ann","uid":7`, method: "Check",
			other: `"sub":"bob","uid":8`, request: byToken,
		},
		{
			name: "user in jti", access: ann, method: "Check", other: `"jti":"7"`, request: byID,
			wantNotes: "may_miss ",
		},
		{
			name: "machine token without user", access: ann, method: "Check",
			other: `"client_id":"cron"`, request: byID,
		},
		{
			name: "number among names", access: `"sub":"User:7"`, method: "Check", other: `"sub":"ann8"`,
			request: byID, wantNotes: "form_not_seen ",
		},
		{
			name: "user in unknown claim, by id", access: ann, method: "Check",
			other: `"account":{"id":7}`, request: byID, wantNotes: "may_miss ",
		},
		{
			name: "user in unknown claim, by token", access: ann, method: "Check",
			other: `"account":{"id":7}`, request: byToken, wantNotes: "may_miss ",
		},
		{
			name: "rotated without user", access: ann, method: "Rotate", other: `"jti":"r7"`,
			request: byID, wantNotes: "may_miss ",
		},
		{
			name: "rotated without session", access: ann, method: "Rotate", other: `"sub":"7"`,
			request: session, wantNotes: "needs_refresh_token ",
		},
		{
			name: "refresh token passed", access: ann, method: "Rotate", other: `"sub":"7"`,
			request: `{"token":"$A","refreshToken":"$R"}`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a := newApp(t)
			access, other := a.sign(-60, c.access), a.sign(-60, c.other)
			a.wantVerdict("ACTIVE", "the token", access)
			a.Post(c.method, `{"token":"`+other+`"}`)
			r := a.Post("Logout", strings.NewReplacer("$A", access, "$R", other).Replace(c.request))
			if r.Code != "ok" || noteKinds(r) != c.wantNotes {
				t.Errorf("Logout(%s) = %+v, want ok with the notes %q", c.request, r, c.wantNotes)
			}
		})
	}
}
