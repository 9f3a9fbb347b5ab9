package revokdhttp_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revokdtest"
)

var (
	site    = must(url.Parse("https://www.shop.example/account/page"))
	session = revokdhttp.Cookie("session")
)

// A browser calls handlers as if they were at site, and keeps their cookies.
type browser struct {
	t   *testing.T
	jar *cookiejar.Jar
}

// newBrowser returns a browser with cookies, each given as the value of a Set-Cookie header.
func newBrowser(t *testing.T, cookies ...string) browser {
	b := browser{t, must(cookiejar.New(nil))}
	for _, c := range cookies {
		b.jar.SetCookies(site, []*http.Cookie{must(http.ParseSetCookie(c))})
	}
	return b
}

// loggedIn returns a browser with the token in the cookie "session".
func loggedIn(t *testing.T, token string) browser { return newBrowser(t, "session="+token+"; Path=/") }

// want sends h a POST request with the browser's cookies. It checks the status, and that the browser then has exactly
// the cookies named in left, separated by spaces, beside any that count refusals.
func (b browser) want(
	what string, h http.Handler, status int, left string, headers ...string,
) *httptest.ResponseRecorder {
	b.t.Helper()
	for _, c := range b.jar.Cookies(site) {
		headers = append(headers, "Cookie: "+c.String())
	}
	w := send(h, http.MethodPost, headers...)
	b.jar.SetCookies(site, w.Result().Cookies())

	var names []string
	for _, c := range b.jar.Cookies(site) {
		if !strings.HasPrefix(c.Name, "revokd-") {
			names = append(names, c.Name)
		}
	}
	if got := strings.Join(names, " "); w.Code != status || got != left {
		b.t.Errorf("%s: status %d and the cookies %q, want %d and %q", what, w.Code, got, status, left)
	}
	return w
}

func revokedToken(t *testing.T, n *revokdtest.Node) string {
	token := n.Token("eve")
	must(n.Logout(t.Context(), token))
	return token
}

func wantNoSetCookie(t *testing.T, what string, w *httptest.ResponseRecorder) {
	t.Helper()
	if got, ok := w.Header()["Set-Cookie"]; ok {
		t.Errorf("%s: Set-Cookie is %q, want no such header", what, got)
	}
}

// A logout clears the cookie of the browser that asked for it. Another browser whose session it has ended loses its
// cookie with its next request. A session that stays valid keeps its cookie, even if the logout function is wrapped.
func TestLogoutClearsCookie(t *testing.T) {
	type logoutFunc = func(context.Context, ...client.Option) (client.Receipt, error)
	wrap := func(logout logoutFunc) logoutFunc {
		return func(ctx context.Context, _ ...client.Option) (client.Receipt, error) {
			_, err := logout(ctx)
			return client.Receipt{}, err
		}
	}

	for _, mode := range []client.Mode{client.Full, client.Filter} {
		synctest.Test(t, func(t *testing.T) {
			n := revokdtest.New(t, revokdtest.WithClient(client.Config{Mode: mode}))
			home := protect(n, greet, session, revokdhttp.Optional())
			for name, c := range map[string]struct {
				logout      logoutFunc
				this, other string // the cookie that stays in the browser that logs out, and in another of its user
			}{
				"Logout":                     {logout: revokdauth.Logout, this: "", other: "session"},
				"LogoutEverywhere":           {logout: revokdauth.LogoutEverywhere, this: "", other: ""},
				"LogoutOtherDevices":         {logout: revokdauth.LogoutOtherDevices, this: "session", other: ""},
				"wrapped Logout":             {logout: wrap(revokdauth.Logout), this: "", other: "session"},
				"wrapped LogoutOtherDevices": {logout: wrap(revokdauth.LogoutOtherDevices), this: "session", other: ""},
			} {
				this, other := loggedIn(t, n.Token(name)), loggedIn(t, n.Token(name))
				this.want(name+", before", home, 200, "session")
				this.want(name, protect(n, revokdhttp.LogoutHandler(c.logout), session), 204, c.this)
				this.want(name+", afterwards", home, 200, c.this)

				if c.other == "" {
					other.want(name+", the other browser", home, 401, "")
				}
				other.want(name+", the other browser reloads", home, 200, c.other)
			}
		})
	}
}

// A failed logout leaves the cookie in the browser, because the user needs it to try again. A successful retry clears
// it.
func TestFailedLogoutKeepsCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		logout := protect(n, revokdhttp.LogoutHandler(revokdauth.Logout), session)
		// This handler revokes the token, but reports that too few nodes have confirmed the write.
		notConfirmed := revokdhttp.LogoutHandler(func(ctx context.Context, _ ...client.Option) (client.Receipt, error) {
			return must(revokdauth.Logout(ctx)), client.ErrNotConfirmed
		})
		loggedIn(t, n.Token("bob")).want("an unconfirmed logout", protect(n, notConfirmed, session), 503, "session")

		// A GET logs nobody out, so it leaves the cookie alone.
		token := n.Token("ann")
		wantNoSetCookie(t, "GET", send(logout, http.MethodGet, "Cookie: session="+token))

		// A logout fails while the node is unreachable, and succeeds afterwards.
		b := loggedIn(t, token)
		n.Cut()
		b.want("a logout without a node", logout, 503, "session")
		n.Restore()
		b.want("its retry", logout, 204, "")
	})
}

// A rejection clears the cookie of a token that counts as revoked. The cookie stays if the token is unknown, or may be
// good for another route, such as a renewal.
func TestRejectionClearsOnlyRevokedCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		with := func(claim string, value any) string { return n.Token("ann", revokdtest.Claims{claim: value}) }
		good, revoked, now := n.Token("ann"), n.Token("bob"), time.Now().Unix()
		must(n.Logout(t.Context(), revoked))
		for name, c := range map[string]struct {
			token  string
			cfg    revokdauth.Config
			status int
			left   string // the cookie that the browser still has afterwards; empty if it is cleared
		}{
			"revoked": {token: revoked, status: 401},
			"too old": {token: with("iat", now-100*24*3600), status: 401}, // older than the default lifetime of 90 days

			"expired":             {token: with("exp", now), status: 401, left: "session"},
			"not valid yet":       {token: with("nbf", now+600), status: 401, left: "session"},
			"another key":         {token: revokdtest.New(t).Token("ann"), status: 401, left: "session"},
			"garbage":             {token: "null", status: 401, left: "session"},
			"nbf within the skew": {token: with("nbf", now+30), status: 200, left: "session"},
			"iat in the future":   {token: with("iat", now+1800), status: 200, left: "session"},
			"refresh token":       {token: with("typ", "refresh"), status: 401, left: "session"},
			"no exp":              {token: with("exp", nil), status: 401, left: "session"},
			"another role": {
				token: good, cfg: revokdauth.Config{Require: map[string]string{"role": "x"}}, status: 401,
				left: "session",
			},
			"another audience": {
				token: good, cfg: revokdauth.Config{Audience: []string{"admin"}}, status: 401, left: "session",
			},
			"another type": {
				token: good, cfg: revokdauth.Config{Types: []string{"admin+jwt"}}, status: 401, left: "session",
			},
			"another issuer": {
				token: good, cfg: revokdauth.Config{Issuer: "https://admin.example"}, status: 401, left: "session",
			},
		} {
			c.cfg.Secret = n.Secret
			h := must(revokdhttp.Protect(n.Client, c.cfg, session))(greet)
			loggedIn(t, c.token).want(name, h, c.status, c.left)
		}

		// A request without a token clears nothing.
		h := protect(n, greet, session)
		wantNoSetCookie(t, "no cookie", newBrowser(t).want("no cookie", h, 401, ""))
		loggedIn(t, "").want("an empty cookie", h, 401, "session")

		// In an outage, only a token that is known to be revoked loses its cookie.
		n.Outage()
		loggedIn(t, good).want("a good token in an outage", h, 503, "session")
		loggedIn(t, revoked).want("a revoked token in an outage", h, 401, "")
	})
}

// A password change revokes the old token and sets a new cookie. The refusal of a background request with the old one
// may arrive later, so at first it only marks the cookie. That browser is a guest from its next request on, and loses
// the cookie with its next page, or with a later refusal.
func TestBackgroundRefusalMarksCookieAtFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		h := protect(n, greet, session, revokdhttp.Optional())
		type logoutFunc = func(context.Context, string, ...client.Option) (client.Receipt, error)
		const both, mark = "session revoked.session", "revoked.session"

		for _, logout := range []logoutFunc{n.Logout, n.LogoutEverywhere} {
			for header, left := range map[string]string{
				"Sec-Fetch-Mode: cors": both, "Sec-Fetch-Mode: same-origin": both,
				"Sec-Fetch-Mode: no-cors": both, "Sec-Fetch-Mode: websocket": both,
				"Accept: application/json, text/plain, */*": both, "Accept: text/event-stream": both,
				"Sec-Fetch-Mode: navigate": "", "Accept: text/html,*/*;q=0.8": "", "Accept: */*": "",
			} {
				token := n.Token("ann")
				must(logout(t.Context(), token))
				time.Sleep(8 * time.Second) // virtual time; the logout may have taken another second
				b := loggedIn(t, token)
				b.want(header+", at first", h, 401, left, header)
				b.want(header+", as a guest", h, 200, left, header)

				time.Sleep(3 * time.Second)
				b.want(header+", still as a guest", h, 200, left, header)
				loggedIn(t, token).want(header+", later", h, 401, "", header)
			}
		}

		const background = "Sec-Fetch-Mode: cors"
		b := loggedIn(t, revokedToken(t, n))
		b.want("a private route", protect(n, greet, session), 401, both, background)
		b.want("a private route again", protect(n, greet, session), 401, both, background)
		b.want("a script that loads HTML", h, 200, both, "Accept: text/html, */*")
		b.want("a page", h, 200, mark, "Sec-Fetch-Mode: navigate")
		b.want("the next page", h, 200, "", "Sec-Fetch-Mode: navigate")

		// The cookie may outlive its token.
		b = loggedIn(t, revokedToken(t, n))
		b.want("before the token expires", h, 401, both, background)
		time.Sleep(25 * time.Hour)
		b.want("after it has expired", h, 200, mark, "Upgrade-Insecure-Requests: 1")

		// No revocation has ended a token that is too old, so no new cookie is on its way.
		tooOld := n.Token("bob", revokdtest.Claims{"iat": time.Now().Unix() - 100*24*3600})
		loggedIn(t, tooOld).want("too old", h, 401, "", background)
	})
}

// After a block or a logout of the other devices, no new cookie is on its way to the revoked browser, so the first
// refusal deletes its cookie. A later password change marks cookies as before.
func TestBackgroundRefusalDeletesCookieThatNothingReplaces(t *testing.T) {
	for _, mode := range []client.Mode{client.Full, client.Filter} {
		synctest.Test(t, func(t *testing.T) {
			n := revokdtest.New(t, revokdtest.WithClient(client.Config{Mode: mode}))
			h := protect(n, greet, session)
			const background = "Sec-Fetch-Mode: cors"

			laptop, phone := n.Token("ann"), n.Token("ann")
			must(n.LogoutOtherDevices(t.Context(), phone))
			loggedIn(t, laptop).want("another device", h, 401, "", background)
			must(n.LogoutEverywhere(t.Context(), phone))
			loggedIn(t, phone).want("a later password change", h, 401, "session revoked.session", background)

			laptop, phone = n.Token("ann"), n.Token("ann")
			must(n.LogoutOtherDevices(t.Context(), phone))
			loggedIn(t, laptop).want("another device, after an earlier cutoff", h, 401, "", background)

			blocked := n.Token("bob")
			must(n.BlockWho(t.Context(), client.User("bob")))
			loggedIn(t, blocked).want("a block", h, 401, "", background)
			must(n.LogoutUser(t.Context(), client.User("bob")))
			loggedIn(t, blocked).want("a block and a logout", h, 401, "", background)
		})
	}
}

// The login page in the comment of Cookie redirects only a user who is logged in. Every other browser gets the form.
func TestLoginPageShowsTheFormWhateverTheCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		showForm := func(http.ResponseWriter, *http.Request, revokdhttp.Refusal, error) {}
		login := protect(n, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if revokdauth.Claims(r.Context()) != nil {
				w.WriteHeader(http.StatusSeeOther)
			}
		}), session, revokdhttp.Optional(), revokdhttp.OnError(showForm))

		const background, both = "Sec-Fetch-Mode: cors", "session revoked.session"
		expired := n.Token("bob", revokdtest.Claims{"exp": time.Now().Unix() - 3600})
		loggedIn(t, n.Token("bob")).want("a user", login, 303, "session", background)
		loggedIn(t, expired).want("an expired token", login, 200, "session", background)
		loggedIn(t, n.Token("bob")+"AAAA").want("a former secret", login, 200, "session", background)

		b := loggedIn(t, revokedToken(t, n))
		b.want("a revoked token", login, 200, both, background)
		b.want("a marked token", login, 200, both, background)
	})
}

// Anybody can send a forged token with its mark. The node must not learn from it what tokens look like, or a logout by
// an id that no user has would succeed.
func TestMarkedForgeryTeachesTheNodeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		h := protect(n, greet, session)
		const background = "Sec-Fetch-Mode: cors"
		loggedIn(t, n.Token("ann@shop.example")).want("a user", h, 200, "session", background)
		time.Sleep(time.Minute) // virtual time, past the sampling interval, so that the forgery could be sampled

		forged := n.Token("7") + "AAAA"
		sum := sha256.Sum256([]byte(forged))
		b := newBrowser(t, "session="+forged+"; Path=/", fmt.Sprintf("revoked.session=%x; Path=/", sum[:8]))
		b.want("the forgery", h, 401, "revoked.session", background)
		time.Sleep(time.Minute) // virtual time, until the client has sent its next report

		if _, err := n.LogoutUser(t.Context(), client.User(41)); err == nil {
			t.Error("LogoutUser by a row number = nil, want an error, because all users are e-mail addresses")
		}
	})
}

// A mark hides its own token from handlers, and nothing else. So a single-page application can log in again at once.
func TestMarkHidesOnlyItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		const background, all = "Sec-Fetch-Mode: cors", "theme session revoked.session"
		var user, cookies string
		login := protect(n, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			user, cookies = revokdauth.User(r.Context()), r.Header.Get("Cookie")
			http.SetCookie(w, &http.Cookie{Name: "session", Value: n.Token("ann"), Path: "/"})
		}), session, revokdhttp.Optional())

		b := newBrowser(t, "theme=dark; Path=/", "session="+revokedToken(t, n)+"; Path=/")
		b.want("the refusal", login, 401, all, background)
		b.want("the login", login, 200, all, background)
		if user != "" || !strings.HasPrefix(cookies, "theme=dark; revoked.session=") {
			t.Errorf("the login sees the user %q and the cookies %q, want a guest without its token", user, cookies)
		}

		b.want("the next request", login, 200, "theme session", background)
		if user != "ann" {
			t.Errorf("after the login the user is %q, want ann", user)
		}
	})
}

// A private route below an optional one keeps the mark, and clears the cookie in the end.
func TestMarkInNestedMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		const background, both = "Sec-Fetch-Mode: cors", "session revoked.session"
		public := protect(n, greet, session, revokdhttp.Optional())
		private := protect(n, protect(n, greet, session), session, revokdhttp.Optional())

		b := loggedIn(t, revokedToken(t, n))
		b.want("the first poll", private, 401, both, background)
		b.want("the second poll", private, 401, both, background)
		b.want("a public route", public, 200, both, background)
		time.Sleep(11 * time.Second)
		b.want("a later poll", private, 401, "revoked.session", background)
	})
}

// Only the named cookie is cleared. If its name begins with __Host- or __Secure-, the headers that clear it have the
// attribute Secure, as browsers require.
func TestOnlyNamedCookieIsCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		h, value := protect(n, greet, session), "="+revokedToken(t, n)
		// The token is revoked, so each request gets 401. The last argument names the cookie that must remain.
		newBrowser(t, "theme=dark; Path=/", "session"+value+"; Path=/; Secure").want("two cookies", h, 401, "theme")

		for name, secure := range map[string]bool{"session": false, "__Host-id": true, "__Secure-id": true} {
			w := newBrowser(t, name+value+"; Path=/").want(name, protect(n, greet, revokdhttp.Cookie(name)), 401, "")
			for _, c := range w.Result().Cookies() { // the jar ignores prefixes
				if c.MaxAge < 0 && (c.Name != name || c.Secure != secure || c.Domain != "") {
					t.Errorf("%s: Set-Cookie is %v, want that name with Secure = %v", name, c, secure)
				}
			}
		}
	})
}

// A revoked cookie with a Domain or a Path is cleared too. A good cookie of the same name stays.
func TestRevokedCookieLocksNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		atSite := func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Host, r.RequestURI = site.Host, site.Path
				h.ServeHTTP(w, r)
			})
		}
		const wide = "; Path=/; Domain=shop.example"
		home, revoked := atSite(protect(n, greet, session, revokdhttp.Optional())), "session="+revokedToken(t, n)

		for _, c := range []struct {
			name     string
			cookies  []string
			refusals int
			want     string // the greeting after them
		}{
			{"a Domain", []string{revoked + wide}, 2, "hello "},
			{"a Path", []string{revoked + "; Path=/account"}, 2, "hello "},
			{"before a good one", []string{revoked + "; Path=/", "session=" + n.Token("ann") + wide}, 1, "hello ann"},
		} {
			b := newBrowser(t, c.cookies...)
			for _, want := range append(slices.Repeat([]int{401}, c.refusals), 200) {
				var headers []string
				for _, cookie := range b.jar.Cookies(site) {
					headers = append(headers, "Cookie: "+cookie.String())
				}
				w := send(home, http.MethodGet, headers...)
				b.jar.SetCookies(site, w.Result().Cookies())
				if w.Code != want || want == 200 && w.Body.String() != c.want {
					t.Errorf("%s: the page gives %d %q, want %d and at last %q", c.name, w.Code, w.Body, want, c.want)
				}
			}
		}

		// The first refusal may arrive after a new cookie.
		w := send(home, http.MethodGet, "Cookie: "+revoked)
		b := newBrowser(t, "session="+n.Token("bob")+wide)
		b.jar.SetCookies(site, w.Result().Cookies())
		b.want("after a late refusal", home, 200, "session")
	})
}

// The response of OnError clears the cookie too, unless the application sets a new one or deletes the header.
func TestOnErrorCanKeepOrReplaceCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		revoked := revokedToken(t, n)
		onError := func(answer http.HandlerFunc) http.Handler {
			return protect(n, greet, session, revokdhttp.OnError(
				func(w http.ResponseWriter, r *http.Request, _ revokdhttp.Refusal, _ error) { answer(w, r) }))
		}
		redirect := http.RedirectHandler("/login", http.StatusSeeOther)
		loggedIn(t, revoked).want("a redirect", onError(redirect.ServeHTTP), 303, "")
		keep := func(w http.ResponseWriter, _ *http.Request) { w.Header().Del("Set-Cookie") }
		loggedIn(t, revoked).want("the header is deleted", onError(keep), 200, "session")

		// A new cookie replaces the cleared one, whether it is set by OnError or by a handler in front.
		home := protect(n, greet, session)
		renew := func(w http.ResponseWriter, _ *http.Request) {
			http.SetCookie(w, &http.Cookie{Name: "session", Value: n.Token("ann"), Path: "/"})
		}
		b := loggedIn(t, revoked)
		b.want("a renewal in OnError", onError(renew), 200, "session")
		b.want("after a renewal in OnError", home, 200, "session")

		b = loggedIn(t, revoked)
		b.want("a renewal in front", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			renew(w, r)
			home.ServeHTTP(w, r)
		}), 401, "session")
		b.want("after a renewal in front", home, 200, "session")

		// OnError may try the token with another key. The first refusal must not have cleared the cookie.
		former := revokdtest.New(t)
		either := onError(protect(former, greet, session).ServeHTTP)
		loggedIn(t, former.Token("ann")).want("a second key", either, 200, "session")
		former.Outage()
		loggedIn(t, former.Token("ann")).want("a second key in an outage", either, 503, "session")
	})
}

// If both Cookie and TokenFrom are given, the later option wins. Only Cookie makes responses clear a cookie.
func TestOnlyCookieOptionClears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		find := revokdhttp.TokenFrom(func(r *http.Request) string { return must(r.Cookie("session")).Value })
		for name, opts := range map[string][]revokdhttp.Option{"the header": nil, "TokenFrom": {session, find}} {
			token := n.Token("ann")
			b, logout := loggedIn(t, token), protect(n, revokdhttp.LogoutHandler(revokdauth.Logout), opts...)
			wantNoSetCookie(t, name, b.want(name+", the logout", logout, 204, "session", bearer+token))
			wantNoSetCookie(t, name, b.want(name+", a rejection", logout, 401, "session", bearer+token))
		}
		loggedIn(t, revokedToken(t, n)).want("Cookie after TokenFrom", protect(n, greet, find, session), 401, "")
	})
}

// Behind nested middleware, a logout ends the session of the innermost token. Each cookie is cleared only if its own
// token is revoked.
func TestNestedMiddlewareClearsOnlyRevokedCookies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		logout := revokdhttp.LogoutHandler(revokdauth.Logout)
		// One middleware reads the cookie, and the other the Authorization header. The argument after each status names
		// the cookie that must remain.
		cookieInside := protect(n, protect(n, logout, session))
		headerInside := protect(n, protect(n, logout), session)
		loggedIn(t, n.Token("ann")).want("the cookie inside", cookieInside, 204, "", bearer+n.Token("proxy"))
		loggedIn(t, n.Token("ann")).want("the header inside", headerInside, 204, "session", bearer+n.Token("proxy"))
		loggedIn(t, n.Token("ann")).want("a bad header outside", cookieInside, 401, "session", bearer+"x")
		loggedIn(t, n.Token("ann")).want("a bad header inside", headerInside, 401, "session", bearer+"x")
		token := n.Token("ann")
		loggedIn(t, token).want("one token in both", headerInside, 204, "", bearer+token)

		// If both tokens are optional and there is no cookie, the logout sends no Set-Cookie.
		either := protect(n, protect(n, logout, session, revokdhttp.Optional()), revokdhttp.Optional())
		w := newBrowser(t).want("only the header", either, 204, "", bearer+n.Token("ann"))
		wantNoSetCookie(t, "only the header", w)

		// Two cookies hold two sessions of one user. Logout clears only the inner one, "admin", and LogoutEverywhere
		// clears both.
		for left, logout := range map[string]http.Handler{
			"session": logout, "": revokdhttp.LogoutHandler(revokdauth.LogoutEverywhere),
		} {
			b := newBrowser(t, "session="+n.Token("bob")+"; Path=/", "admin="+n.Token("bob")+"; Path=/")
			b.want("two cookies", protect(n, protect(n, logout, revokdhttp.Cookie("admin")), session), 204, left)
		}
	})
}

// A request with a bearer token makes two allocations, for the new context and the copy of the request.
func TestBearerRequestAllocatesAtMostTwice(t *testing.T) {
	n := revokdtest.New(t)
	h := protect(n, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "Bearer "+n.Token("ann"))
	if got := testing.AllocsPerRun(1000, func() { h.ServeHTTP(w, r) }); got > 2 || w.Code != 200 {
		t.Errorf("a request makes %v allocations and gets %d, want 2 and 200", got, w.Code)
	}
}
