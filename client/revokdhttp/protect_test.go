package revokdhttp_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/revokdtest"
)

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// protect puts h behind middleware that accepts the tokens of n.
func protect(n *revokdtest.Node, h http.Handler, opts ...revokdhttp.Option) http.Handler {
	return must(revokdhttp.Protect(n.Client, revokdauth.Config{Secret: n.Secret}, opts...))(h)
}

// send makes a request with headers in the form "Name: value".
func send(h http.Handler, method string, headers ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/", nil)
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	h.ServeHTTP(w, r)
	return w
}

const bearer = "Authorization: Bearer "

// greet responds with "hello " and the user of the request.
var greet = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "hello ", revokdauth.User(r.Context()))
})

// With Optional, a request without credentials passes without a user, even in an outage. One that has credentials is
// checked as usual, so a bad token never counts as none.
func TestOptionalAdmitsOnlyMissingTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		good, revoked := n.Token("ann"), n.Token("bob")
		expired := n.Token("ann", revokdtest.Claims{"exp": time.Now().Unix()})
		must(n.Logout(t.Context(), revoked))
		header := protect(n, greet, revokdhttp.Optional())
		cookie := protect(n, greet, revokdhttp.Optional(), revokdhttp.Cookie("t"))
		want := func(what string, h http.Handler, status int, user string, headers ...string) {
			t.Helper()
			w := send(h, http.MethodGet, headers...)
			greeted, wantGreeted := w.Body.String() == "hello "+user, status == 200
			if w.Code != status || greeted != wantGreeted {
				t.Errorf("%s: %d %q, want %d for the user %q", what, w.Code, w.Body, status, user)
			}
		}

		want("no header", header, 200, "")
		want("an empty header", header, 200, "", "Authorization: ")
		want("a good token", header, 200, "ann", bearer+good)
		want("a revoked token", header, 401, "", bearer+revoked)
		want("an expired token", header, 401, "", bearer+expired)
		want("garbage", header, 401, "", bearer+"null")
		want("only the scheme", header, 400, "", bearer)
		want("another scheme", header, 401, "", "Authorization: Token "+revoked)
		want("no scheme", header, 401, "", "Authorization: "+revoked)
		want("a second header", header, 400, "", "Authorization: ", bearer+revoked)
		want("no cookie", cookie, 200, "")
		want("a cleared cookie", cookie, 200, "", "Cookie: t=")
		want("a proxy's password beside no cookie", cookie, 200, "", "Authorization: Basic YTpi")
		want("a good cookie", cookie, 200, "ann", "Cookie: t="+good)
		want("a revoked cookie", cookie, 401, "", "Cookie: t="+revoked)
		want("without Optional", protect(n, greet), 401, "")

		n.Outage()
		want("no token in an outage", header, 200, "")
		want("a good token in an outage", header, 503, "", bearer+good)
	})
}

// Nothing that needs a token panics or succeeds for a request without one, even if the client fails open.
func TestCallsThatNeedTokenFailForAnonymousRequest(t *testing.T) {
	for _, mode := range []client.Mode{client.Full, client.Filter} {
		synctest.Test(t, func(t *testing.T) {
			n := revokdtest.New(t, revokdtest.WithClient(client.Config{Mode: mode, OnUnknown: client.Allow()}))

			// Capture the context of a request that has no JWT, only a consistency token from an unrelated logout.
			after := must(n.Logout(t.Context(), n.Token("bob"))).After
			var ctx context.Context
			keep := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { ctx = r.Context() })
			send(protect(n, keep, revokdhttp.Optional()), http.MethodGet, client.HeaderAfter+": "+after)

			claims := revokdauth.Claims(ctx)
			if claims != nil || revokdauth.User(ctx) != "" || client.After(ctx) != after {
				t.Errorf("Claims = %v, User = %q, After = %q, want only the consistency token",
					claims, revokdauth.User(ctx), client.After(ctx))
			}

			// Calls that take the context report that it has no token.
			_, logout := revokdauth.LogoutEverywhere(ctx)
			for name, err := range map[string]error{"Decode": revokdauth.Decode(ctx, new(any)), "logout": logout} {
				if !errors.Is(err, revokdauth.ErrNoToken) {
					t.Errorf("%s = %v, want ErrNoToken", name, err)
				}
			}

			// Checks treat its nil claims as revoked.
			for name, err := range map[string]error{
				"Allow": n.Allow(claims), "AllowContext": n.AllowContext(ctx, claims),
				"AllowNow":   n.AllowNow(ctx, claims),
				"CheckFresh": n.Decide(n.CheckFresh(claims, client.CheckOptions{})),
			} {
				if !errors.Is(err, client.ErrRevoked) {
					t.Errorf("%s(nil) = %v, want ErrRevoked", name, err)
				}
			}

			// OnRevoked treats nil claims as revoked, so its callback must run.
			closed := make(chan struct{})
			defer n.OnRevoked(claims, func(revocation.Verdict) { close(closed) })()
			<-closed
		})
	}
}

// A LogoutHandler responds with 204 and ends the sessions that its function names. A safe method such as GET gets 405,
// a request without a verified token 401, and neither logs anybody out.
func TestLogoutHandlerEndsTheRightSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		me := protect(n, greet)
		for name, c := range map[string]struct {
			handler     http.Handler
			method      string
			this, other int // the status afterwards, of the session that logs out and of another of its user
		}{
			"Logout": {
				handler: revokdhttp.LogoutHandler(revokdauth.Logout), method: http.MethodDelete, this: 401,
				other: 200,
			},
			"LogoutEverywhere": {
				handler: revokdhttp.LogoutHandler(revokdauth.LogoutEverywhere), method: http.MethodPost, this: 401,
				other: 401,
			},
			"LogoutOtherDevices": {
				handler: revokdhttp.LogoutHandler(revokdauth.LogoutOtherDevices), method: http.MethodPost, this: 200,
				other: 401,
			},
		} {
			logout := protect(n, c.handler, revokdhttp.Optional())
			this, other := bearer+n.Token(name), bearer+n.Token(name)
			want := func(what string, w *httptest.ResponseRecorder, status int) {
				t.Helper()
				hasAllow, wantAllow := w.Header().Get("Allow") != "", status == 405
				if w.Code != status || hasAllow != wantAllow {
					t.Errorf("%s, %s: status %d with the headers %v, want %d, and Allow only with 405",
						name, what, w.Code, w.Header(), status)
				}
			}

			// Refused requests leave both sessions valid.
			for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace} {
				want(method, send(logout, method, this), 405)
			}
			want("no token", send(logout, c.method), 401)
			want("no middleware", send(c.handler, c.method, this), 401)
			want("this session before", send(me, http.MethodGet, this), 200)
			want("another session before", send(me, http.MethodGet, other), 200)

			want("the logout", send(logout, c.method, this), 204)
			want("this session", send(me, http.MethodGet, this), c.this)
			want("another session", send(me, http.MethodGet, other), c.other)
		}
	})
}

// A logout that the node refuses gets 500, and one in an outage 503. The log has the cause, but not the token.
func TestFailedLogoutGets5xxAndIsLogged(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged) // slog.Default writes there too

	synctest.Test(t, func(t *testing.T) {
		n, login := revokdtest.New(t), revokdtest.New(t)
		// The service accepts the tokens of login. The node n lacks that secret, so it refuses to log them out.
		cfg := revokdauth.Config{Secret: login.Secret}
		logout := must(revokdhttp.Protect(n.Client, cfg))(revokdhttp.LogoutHandler(revokdauth.Logout))
		if w := send(logout, http.MethodPost, bearer+login.Token("ann")); w.Code != 500 {
			t.Errorf("a logout with a wrong key at the node: %d %s, want 500", w.Code, w.Body)
		}

		n.Cut()
		if w := send(logout, http.MethodPost, bearer+login.Token("ann")); w.Code != 503 {
			t.Errorf("a logout in an outage: %d %s, want 503", w.Code, w.Body)
		}
	})

	// Every JWT here begins with "eyJ".
	if text := logged.String(); !strings.Contains(text, "signature is wrong") || strings.Contains(text, "eyJ") {
		t.Errorf("the log is %q, want the cause and no token", text)
	}
}
