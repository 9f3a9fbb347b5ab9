package rpc_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// advanceToEndOfSecond moves a new fixture's clock, which starts at a half second, to 1 ms before a whole second. A
// logout waits for the next whole second, so this keeps tests fast.
func advanceToEndOfSecond(f *apitest.Fixture) { f.Advance(499 * time.Millisecond) }

// noteKinds returns the kinds of the notes in r, each followed by a space.
func noteKinds(r apitest.Reply) (kinds string) {
	m, _ := r.Message.(*pb.RevokeResponse)
	for _, n := range m.GetNotes() {
		kinds += n.GetKind() + " "
	}
	return kinds
}

// Logout revokes exactly the tokens of its scope, and fails if it may have missed some. The next login always works.
func TestLogoutRevokesTokensOfItsScope(t *testing.T) {
	t.Parallel()
	const (
		session    = `"token":"$A"`
		everywhere = session + `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`
		others     = session + `,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"`
		refresh    = `,"refreshToken":"$R"`
		opaque     = `,"refreshToken":"canary"`
		byID       = `"scope":"LOGOUT_SCOPE_EVERYWHERE","who":`
	)
	at := func(claim string, d time.Duration) string {
		return fmt.Sprintf(`%q:%d`, claim, apitest.Noon.Add(d).Unix())
	}
	const ann, s1 = `"sub":"7"`, `"sub":"7","sid":"s1"`

	for _, c := range []struct {
		name, request   string
		access, refresh string // the claims of the access token A and the refresh token R
		// The letters of the tokens that must be revoked afterwards. Besides A and R, there are S (user 7, session s1),
		// O (user 7, session s2) and B (user 8).
		revoked          string
		errKind, errText string // the kind of the expected error, if any, and a part of its message
		note             string
	}{
		{name: "session", request: session, access: s1, refresh: s1, revoked: "ARS"},
		{name: "no session", request: session, access: ann, refresh: ann, revoked: "A"},
		{name: "empty session", request: session, access: ann + `,"sid":""`, revoked: "A"},
		{
			name: "object as session", request: session, access: `"sid":{"id":"a"}`, refresh: `"sid":{"id":"a"}`,
			revoked: "AR",
		},
		{
			name: "object without id", request: session, access: `"sid":{}`,
			revoked: "A", errKind: "incomplete", errText: "--session-claim",
		},
		{name: "list as session", request: session, access: `"sid":["s1"]`, revoked: "A", errKind: "incomplete"},
		{
			name: "list in a fallback", request: session, access: `"session_id":["s1"]`,
			revoked: "A", errKind: "incomplete",
		},
		{name: "fraction as session", request: session, access: `"sid":5.5`, refresh: `"sid":5.5`, revoked: "AR"},
		{
			name: "list in the refresh token", request: session + refresh, access: ann, refresh: `"sid":[5]`,
			revoked: "AR", errKind: "incomplete",
		},
		{name: "no jti", request: session + refresh, access: ann + `,"jti":null`, refresh: `"jti":null`, revoked: "AR"},
		{name: "no iat", request: session, access: ann + `,"jti":null,"iat":null`, refresh: ann, revoked: "A"},
		{
			name: "no times", request: session, access: `"jti":null,"iat":null,"exp":null`,
			errKind: "not_allowed", errText: "add exp",
		},
		{name: "expired", request: session, access: s1 + "," + at("exp", -time.Second), refresh: ann, revoked: "S"},
		{name: "refresh in the session", request: session + refresh, access: s1, refresh: s1, revoked: "ARS"},
		{name: "refresh without session", request: session + refresh, access: s1, refresh: ann, revoked: "ARS"},
		{
			name: "refresh of another session", request: session + refresh, access: ann, refresh: `"sid":"s2"`,
			revoked: "ARO",
		},
		{
			name: "refresh of another issuer", request: session + refresh, access: s1, refresh: s1 + `,"iss":"b"`,
			revoked: "ARS",
		},
		{
			name: "refresh expired", request: session + refresh, access: ann, refresh: s1 + "," + at("exp", -time.Hour),
			revoked: "AS",
		},
		{
			name: "refresh outlives the ceiling", request: session + refresh, access: s1, revoked: "ARS",
			note:    "outlived",
			refresh: s1 + `,"iat":null,` + at("exp", 500*24*time.Hour),
		},
		{
			name: "refresh opaque", request: session + opaque, access: s1,
			revoked: "AS", errKind: "malformed", errText: "refresh token",
		},
		{
			name: "only the refresh verifies", request: `"token":"a.b.c"` + refresh, refresh: s1,
			revoked: "RS", errKind: "malformed",
		},

		{name: "everywhere", request: everywhere + refresh, access: s1, refresh: `"sub":7`, revoked: "ARSO"},
		{name: "fallback claim", request: everywhere, access: `"user_id":7`, refresh: `"id":"7"`, revoked: "ARSO"},
		{
			name: "no user", request: everywhere + refresh, access: `"who":7`,
			errKind: "missing", errText: "--user-claim",
		},
		{
			name: "object as user", request: everywhere, access: `"sub":{"name":[]}`,
			errKind: "malformed", errText: "--user-claim",
		},
		{
			name: "undated", request: everywhere, access: ann + `,"iat":null`,
			errKind: "lockout", errText: "--token-lifetime",
		},
		{
			name: "undated refresh", request: everywhere + refresh, access: ann, refresh: ann + `,"iat":null`,
			errKind: "lockout",
		},
		{
			name: "refresh without user", request: everywhere + refresh, access: s1, revoked: "ARSO",
			errKind: "incomplete", errText: "--user-claim",
		},
		{
			name: "refresh of another user", request: everywhere + refresh, access: s1, refresh: `"sub":"8"`,
			revoked: "ARSO", errKind: "incomplete",
		},
		{name: "everywhere, opaque", request: everywhere + opaque, access: s1, revoked: "ASO", errKind: "malformed"},
		{
			name: "iat in this millisecond", request: everywhere, access: ann + "," + at("iat", 0) + ".999",
			revoked: "ASO",
		},
		{
			name: "issuer's clock ahead", request: everywhere, access: ann + "," + at("iat", time.Minute),
			revoked: "ASO",
			errKind: "incomplete", errText: "skew",
		},

		{name: "other devices", request: others, access: s1, refresh: ann, revoked: "RO"},
		{name: "other devices, refresh", request: others + refresh, access: s1, refresh: ann, revoked: "O"},
		{name: "other tokens", request: others + refresh, access: ann + `,"jti":null`, refresh: ann, revoked: "SO"},
		{name: "other devices, expired", request: others, access: s1 + "," + at("exp", -time.Second), revoked: "O"},
		{
			name: "other devices, foreign", request: others + refresh, access: s1, refresh: `"sub":"8"`,
			revoked: "O", errKind: "incomplete",
		},

		{
			name: "stated claim", request: everywhere + refresh + `,"userClaim":"n"`, access: ann + `,"n":1`,
			refresh: `"n":1`,
			revoked: "AR",
		},
		{name: "stated sub", request: others + `,"userClaim":"sub"`, access: s1, revoked: "O"},
		{
			name: "stated claim missing", request: everywhere + `,"userClaim":"n"`, access: ann,
			errKind: "missing", errText: "--user-claim",
		},
		{
			name: "stated claim by id", request: byID + `{"issuer":"a","user":7},"userClaim":"n"`, access: `"n":7`,
			revoked: "A",
		},
		{
			name: "stated claim in a tenant", request: byID + `{"issuer":"a","user":7,"tenant":"t"},"userClaim":"n"`,
			access: `"n":7`, refresh: `"n":7,"tenant_id":"u"`, revoked: "A",
		},

		{name: "by id", request: byID + `{"issuer":"a","user":7}`, access: s1, revoked: "ASO"},
		{name: "empty user", request: byID + `{"issuer":"a","user":"","tenant":"t"}`, errKind: "missing"},
		{name: "only a tenant", request: byID + `{"issuer":"a","tenant":"t"}`, errKind: "missing"},
		{name: "id and session", request: byID + `{"issuer":"a","user":"7","session":"s1"}`, errKind: "conflict"},
		{name: "id without scope", request: `"who":{"issuer":"a","user":"7"}`, errKind: "conflict"},
		{name: "nothing", errKind: "missing"},
		{name: "unknown scope", request: session + `,"scope":9`, access: s1, errKind: "out_of_range"},
		{name: "misspelled field", request: session + `,"scop":2,"reason":"x"`, access: s1, errKind: "malformed"},

		{
			name: "misspelled reason", request: `"reason":"pasword",` + session, access: s1,
			revoked: "AS", note: "reason_unknown",
		},
		{
			name: "reason of a newer release", request: session + `,"reason":257`, access: s1,
			revoked: "AS", note: "reason_unknown",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := apitest.WithIssuers(t, token.Issuer{Name: "a"}, token.Issuer{Name: "b"})
			advanceToEndOfSecond(f)
			sign := func(id, claims string) string {
				return apitest.Sign(t, strings.TrimSuffix(`{"iss":"a","tid":"t","jti":"`+id+`",`+claims, ",")+"}")
			}
			tokens := map[rune]string{
				'A': sign("A", c.access), 'R': sign("R", c.refresh), 'S': sign("S", s1),
				'O': sign("O", ann+`,"sid":"s2"`),
				'B': sign("B", `"sub":"8","sid":"s3"`),
			}

			// Log out. $A and $R in the request stand for the tokens A and R.
			r := f.Post("Logout", strings.NewReplacer("$A", tokens['A'], "$R", tokens['R']).Replace("{"+c.request+"}"))
			if r.Detail.GetKind() != c.errKind || !strings.Contains(r.Text, c.errText) ||
				!strings.Contains(noteKinds(r), c.note) {
				t.Errorf("Logout = %+v, want the error kind %q with %q, and the note %q", r, c.errKind, c.errText,
					c.note)
			}

			revoked := ""
			for _, name := range "ARSOB" {
				if f.Post("Check", `{"token":"`+tokens[name]+`"}`).Field("verdict") == "VERDICT_REVOKED" {
					revoked += string(name)
				}
			}
			if revoked != c.revoked {
				t.Errorf("revoked tokens after Logout = %q, want %q", revoked, c.revoked)
			}

			// A new session of the user is active, and the call is audited even if it has failed.
			login := sign("N", ann+`,"sid":"s4",`+at("iat", time.Second))
			if v := f.Post("Check", `{"token":"`+login+`"}`); v.Field("verdict") != "VERDICT_ACTIVE" {
				t.Errorf("Check of the next login = %+v, want VERDICT_ACTIVE", v)
			}
			if lines := f.AuditOf("write"); len(lines) == 0 || lines[0]["method"] != "Logout" {
				t.Errorf("audit lines = %v, want Logout first", lines)
			}
		})
	}
}

// A reason may be spelled in several ways. An unknown one does not fail the logout, and is recorded as "logout".
func TestLogoutAcceptsAnyReason(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for written, want := range map[string]string{
		`"REASON_PASSWORD_CHANGED"`: "PASSWORD_CHANGED", `"password-changed"`: "PASSWORD_CHANGED", `3`: "USER_DELETED",
		`"user_deleted"`: "USER_DELETED", `"x"`: "LOGOUT", `""`: "LOGOUT", `null`: "LOGOUT", `-1`: "LOGOUT",
	} {
		r := f.Post("Logout", `{"reason" : `+written+` ,"token":"`+f.Mint(devissuer.Params{Sub: "canary"})+`"}`)
		if r.Field("rule.reason") != "REASON_"+want {
			t.Errorf("Logout with the reason %s = %+v, want REASON_%s", written, r, want)
		}
	}
}

// A configured session claim may hold a string, or an object with an id. An empty object or a list makes the logout
// incomplete.
func TestLogoutNeedsIDInConfiguredSessionClaim(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, SessionClaim: "login"})
	for value, kind := range map[string]string{`"a"`: "", `{"id":"a"}`: "", `{}`: "incomplete", `["a"]`: "incomplete"} {
		if r := f.Post("Logout", `{"token":"`+apitest.Sign(t, `{"login":`+value+`}`)+`"}`); r.Detail.GetKind() != kind {
			t.Errorf("Logout with the session %s = %+v, want the error kind %q", value, r, kind)
		}
	}
}

// If the user's id is nested in sub, a logout everywhere revokes just that user, by token or by id.
func TestLogoutFindsUserIDNestedInSub(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, UserClaim: "/sub/id"})
	advanceToEndOfSecond(f)
	sign := func(id int) string { return apitest.Sign(t, fmt.Sprintf(`{"sub":{"id":%d}}`, id)) }
	// Each case logs out the user whose id is its index: by token, by token with userClaim, and by id.
	for id, target := range []string{
		`"token":"` + sign(0) + `"`, `"token":"` + sign(1) + `","userClaim":"sub"`,
		`"who":{"issuer":"` + apitest.AppIssuer + `","user":2},"userClaim":"sub"`,
	} {
		if r := f.Post("Logout", `{"scope":"LOGOUT_SCOPE_EVERYWHERE",`+target+`}`); r.Code != "ok" {
			t.Errorf("Logout of user %d = %+v, want ok", id, r)
		}
		for id, want := range map[int]string{id: "VERDICT_REVOKED", id + 1: "VERDICT_ACTIVE"} {
			if r := f.Post("Check", `{"token":"`+sign(id)+`"}`); r.Field("verdict") != want {
				t.Errorf("Check of user %d = %+v, want %s", id, r, want)
			}
		}
	}
}

// If a logout would also revoke a token issued right now, its response says from when new tokens are accepted
// (usableAfter). If the next login would still fail, it has an error or a note that says why.
func TestLogoutReportsWhenNextLoginWorks(t *testing.T) {
	t.Parallel()

	// The fixture's clock starts at apitest.Noon, which is half a second before a whole second.
	nextSecond := apitest.Noon.Add(500 * time.Millisecond).Format(time.RFC3339)
	const everywhere = `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`
	for _, c := range []struct {
		name                       string
		issuer                     token.Issuer
		claims, scope              string
		callFirst                  string // a method that is called for the user before the logout
		usableAfter, errKind, note string // the expected usableAfter, error kind and note
	}{
		{name: "cutoff", scope: everywhere, usableAfter: nextSecond},
		{name: "jti", claims: `,"jti":"7c9e6679-7425-40de-944b-e07fc1f90ae7"`},
		{
			name: "the same token again", claims: fmt.Sprintf(`,"jti":null,"iat":%d`, apitest.Noon.Unix()),
			usableAfter: nextSecond,
		},
		{
			name: "skew beyond the deadline", issuer: token.Issuer{Skew: 50 * time.Second}, scope: everywhere,
			errKind: "next_login",
		},
		{name: "blocked", scope: everywhere, callFirst: "Block", note: "still_blocked"},
		{
			name: "old token, or wrong lifetime", issuer: token.Issuer{LifetimeWithoutIAT: 24 * time.Hour},
			claims: `,"iat":null`, scope: everywhere, usableAfter: nextSecond, note: "needs_iat",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.issuer.Name = apitest.AppIssuer
			f := apitest.WithIssuers(t, c.issuer)
			advanceToEndOfSecond(f)
			if c.callFirst != "" {
				f.Post(c.callFirst, `{"who":{"user":"canary"}}`)
			}

			raw := apitest.Sign(t, `{"sub":"canary"`+c.claims+`}`)
			r := f.Post("Logout", `{"token":"`+raw+`"`+c.scope+`}`)
			wrongUsableAfter := c.errKind == "" && r.Field("usableAfter") != c.usableAfter
			if r.Detail.GetKind() != c.errKind || !strings.Contains(noteKinds(r), c.note) || wrongUsableAfter {
				t.Errorf("Logout = %+v, want the error kind %q, the note %q and usableAfter %q",
					r, c.errKind, c.note, c.usableAfter)
			}
			if v := f.Post("Check", `{"token":"`+raw+`"}`); v.Field("verdict") != "VERDICT_REVOKED" {
				t.Errorf("Check after Logout = %+v, want VERDICT_REVOKED", v)
			}
		})
	}
}

// For a token without iat, the node estimates the issue time as exp minus the configured lifetime. Many tokens close to
// their exp may suggest that this lifetime is too long. One user who revokes such tokens must not thereby make another
// user's logout fail.
func TestRevokingNearlyExpiredTokensDoesNotBreakOtherLogouts(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, LifetimeWithoutIAT: time.Hour})
	advanceToEndOfSecond(f)
	sign := func(user string, secondsToExp int64) string {
		return apitest.Sign(t, fmt.Sprintf(`{"sub":%q,"iat":null,"exp":%d}`, user, apitest.Noon.Unix()+secondsToExp))
	}

	// Eve revokes 20 tokens that have less than two minutes of their hour left.
	for i := range int64(20) {
		f.Post("Revoke", `{"token":"`+sign("eve", 100+i)+`"}`)
	}

	// Bob's logout still works. His token has 3000 s left, so it is taken to be ten minutes old.
	if r := f.Post("Logout", `{"who":{"user":"bob"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`); r.Code != "ok" {
		t.Errorf("Logout = %+v; want ok", r)
	}
	if r := f.Post("Check", `{"token":"`+sign("bob", 3000)+`"}`); r.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check = %+v; want revoked", r)
	}
}

// If tokens have no iat and no configured lifetime, revoking a user also rejects later logins. If only a service's
// token has shown that, the write is stored, but Revoke logs a warning and Logout returns an error.
func TestRevokingUserWithoutIATReportsLockout(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.SingleKey)
	advanceToEndOfSecond(f)
	verdict := func(user string) string {
		claims := fmt.Sprintf(`{"claims":{"sub":%q,"exp":%d}}`, user, f.Node.Now()/1000+600)
		return f.Post("Check", claims).Field("verdict")
	}
	f.Post("Check", fmt.Sprintf(`{"claims":{"sub":"service:cron","exp":%d}}`, f.Node.Now()/1000+600))

	r := f.Post("Revoke", `{"who":{"user":"ann"}}`)
	if r.Code != "ok" || r.Field("usableAfter") != "" || !strings.Contains(f.Logs.String(), "refuses later logins") {
		t.Errorf("Revoke = %+v; want ok, no usableAfter, and a warning in the log:\n%s", r, f.Logs.String())
	}
	r = f.Post("Logout", `{"who":{"user":"bob"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
	if r.Detail.GetKind() != "next_login" {
		t.Errorf("Logout = %+v; want next_login", r)
	}
	if ann, bob := verdict("ann"), verdict("bob"); ann != "VERDICT_REVOKED" || bob != ann {
		t.Errorf("Check = %s and %s; want both revoked", ann, bob)
	}
}

// Logout returns only when new tokens would be accepted, here after the issuer's clock skew of 25 s. That wait blocks
// no other write, and the token stays revoked if the caller disconnects.
func TestWaitingLogoutBlocksNoWriteAndSurvivesDisconnect(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Skew: 25 * time.Second})
	raw := apitest.Sign(t, `{"sub":"canary"}`)

	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	ended := make(chan error, 1)
	go func() {
		ended <- apitest.ErrorOf(f.Client().Logout(ctx, connect.NewRequest(&pb.LogoutRequest{
			Target: &pb.LogoutRequest_Token{Token: raw}, Scope: pb.LogoutScope_LOGOUT_SCOPE_EVERYWHERE,
		})))
	}()

	apitest.Eventually(t, "the logout is audited", func() bool { return strings.Contains(f.AuditText(), `"Logout"`) })
	if r := f.Post("Revoke", `{"who":{"user":"canary-bob"}}`); r.Code != "ok" {
		t.Errorf("Revoke while the logout waits = %+v, want ok", r)
	}

	disconnect()
	if err := <-ended; connect.CodeOf(err) != connect.CodeCanceled {
		t.Errorf("Logout after the disconnect = %v, want canceled", err)
	}
	if v := f.Post("Check", `{"token":"`+raw+`"}`); v.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check after the disconnect = %+v, want VERDICT_REVOKED", v)
	}
}

// A logout with noWait still fails if the logout that follows it could not wait for the issuer's clock skew, so that
// the caller does not save a password first.
func TestLogoutWithNoWaitFailsAsTheNextWould(t *testing.T) {
	t.Parallel()
	for skew, errKind := range map[time.Duration]string{25 * time.Second: "", 50 * time.Second: "next_login"} {
		f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, Skew: skew})
		raw := apitest.Sign(t, `{"sub":"canary"}`)
		r := f.Post("Logout", `{"token":"`+raw+`","scope":"LOGOUT_SCOPE_EVERYWHERE","noWait":true}`)
		if r.Detail.GetKind() != errKind {
			t.Errorf("Logout with a skew of %s = %+v, want the error kind %q", skew, r, errKind)
		}
		if v := f.Post("Check", `{"token":"`+raw+`"}`); v.Field("verdict") != "VERDICT_REVOKED" {
			t.Errorf("Check after Logout = %+v, want VERDICT_REVOKED", v)
		}
	}
}

// An empty or null user in JSON is refused if ignoring it would widen the write to a whole tenant or client.
func TestEmptyUserInJSONIsRefusedIfItWidensWrite(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for _, who := range []string{
		`{"user":"","tenant":"t"}`, `{"tenant":7,"user" : null}`, `{"user":"","session":"","client":"c"}`,
	} {
		for method, body := range map[string]string{
			"Revoke": `{"who":%s}`, "Block": `{"who":%s}`, "Unblock": `{"who":%s}`, "Rehearse": `{"revoke":{"who":%s}}`,
		} {
			r := f.Post(method, fmt.Sprintf(body, who))
			if r.Status != http.StatusBadRequest || r.Detail.GetField() != "who.user" {
				t.Errorf("%s(%s) = %+v, want 400 for the field who.user", method, who, r)
			}
		}
	}

	// In a batch, only that item fails. A session is narrow enough without a user.
	r := f.Post("RevokeBatch",
		`{"items":[{"who":{"user":"","tenant":"t"}},{"who":{"tenant":"t"}},{"who":{"user":"","session":"s"}}]}`)
	if r.Field("results.0.error.detail.field") != "who.user" ||
		r.Field("results.1.response.outcome") != "OUTCOME_REVOKED" ||
		r.Field("results.2.response.outcome") != "OUTCOME_REVOKED" {
		t.Errorf("RevokeBatch = %+v, want the first item refused for who.user, and the others revoked", r)
	}

	// Binary Protobuf cannot tell an empty user from none.
	if r := f.ViaConnect(f.Client())("Revoke", `{"who":{"user":"","tenant":"u"}}`); r.Code != "ok" {
		t.Errorf("Revoke(empty user) in binary Protobuf = %+v, want ok", r)
	}
}

// A node learns from checks which claims tokens have. A write that can match none of those tokens is called void. It is
// stored and logged, Revoke succeeds with a note, and Logout fails.
func TestWriteThatMatchesNoSeenTokenIsStoredAndReported(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	advanceToEndOfSecond(f)
	// The only token that the node sees has its user in a claim that revocations by user do not match.
	f.Post("Check", `{"token":"`+apitest.Sign(t, `{"account":"canary"}`)+`"}`)

	if r := f.Post("Revoke", `{"who":{"user":"canary"}}`); r.Code != "ok" || !strings.Contains(noteKinds(r), "void_") {
		t.Errorf("Revoke = %+v, want ok with a void_ note", r)
	}
	r := f.Post("Logout", `{"who":{"user":"canary-bob"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
	if r.Detail.GetKind() != "void" || !strings.Contains(r.Text, "account") {
		t.Errorf("Logout = %+v, want the error kind void, naming the claim account", r)
	}

	// Both writes were logged, and the failed Logout is in force nevertheless.
	if n := strings.Count(f.Logs.String(), "a write was stored, but matches no token"); n != 2 {
		t.Errorf("the log has %d warnings, want 2", n)
	}
	v := f.Post("Check", `{"token":"`+apitest.Sign(t, `{"sub":"canary-bob"}`)+`"}`)
	if v.Field("verdict") != "VERDICT_REVOKED" {
		t.Errorf("Check after the failed Logout = %+v, want VERDICT_REVOKED", v)
	}
}

// A logout revokes a token only if the grants and actions of the caller's credential allow it.
func TestLogoutObeysLimitsOfCredential(t *testing.T) {
	t.Parallel()
	const grant = `, grants: [{iss: "` + devissuer.Name + `", tenant_id: acme}]`

	// limits restricts the credential, and tenant is the token's. errKind names the limit that must refuse the logout.
	for _, c := range []struct{ limits, tenant, extraFields, errKind, errText string }{
		{limits: grant, tenant: "acme"},
		{limits: grant, tenant: "acme", extraFields: `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`},
		{limits: grant, tenant: "other", errKind: "grant"},
		{limits: grant, tenant: "other", extraFields: `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`, errKind: "grant"},
		{limits: ", actions: [unblock]", errKind: "action"},
		{limits: ", actions: [logout]", extraFields: `,"scope":"LOGOUT_SCOPE_EVERYWHERE","userClaim":"sub"`},
		{
			limits: ", actions: [logout]", extraFields: `,"scope":"LOGOUT_SCOPE_EVERYWHERE","userClaim":"account"`,
			errKind: "action", errText: "--user-claim account",
		},
	} {
		f := apitest.LimitedTo(t, c.limits)
		advanceToEndOfSecond(f)
		f.UseToken(apitest.TokenOf("writer"))
		raw := f.Mint(devissuer.Params{Sub: "canary", Claims: map[string]any{"tenant_id": c.tenant, "account": 7}})

		r := f.Post("Logout", `{"token":"`+raw+`"`+c.extraFields+`}`)
		revoked := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict") == "VERDICT_REVOKED"
		if r.Detail.GetKind() != c.errKind || !strings.Contains(r.Text, c.errText) || revoked != (c.errKind == "") {
			t.Errorf("Logout for %+v = %+v, revoked: %t, want the error kind %q, and revoked only without an error",
				c, r, revoked, c.errKind)
		}
	}
}
