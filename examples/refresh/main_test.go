package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/revokdtest"
)

// sender returns a function that sends a request to routes, expects a status, and returns the response's cookies.
func sender(t *testing.T, routes http.Handler) func(int, string, string, []*http.Cookie) []*http.Cookie {
	return func(status int, method, path string, cookies []*http.Cookie) []*http.Cookie {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
		r.PostForm = map[string][]string{"user": {"alice"}, "password": {"wonderland"}}
		for _, c := range cookies {
			r.AddCookie(c)
		}

		routes.ServeHTTP(w, r)
		if w.Code != status {
			t.Errorf("%s %s: status %d, want %d", method, path, w.Code, status)
		}
		return w.Result().Cookies()
	}
}

// A logout ends both tokens of its session, also after the access token has expired, and no other session.
func TestLogoutByRefreshToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := revokdtest.New(t)
		routes := (&site{revoked: node.Client, key: node.Secret}).routes()
		send := sender(t, routes)

		idleTab, phone := send(200, "POST", "/login", nil), send(200, "POST", "/login", nil)
		time.Sleep(lifetimes["access"] + time.Minute) // virtual time
		send(401, "GET", "/me", idleTab)
		send(200, "POST", "/logout", idleTab)
		send(401, "POST", "/refresh", idleTab)

		phone = send(200, "POST", "/refresh", phone)
		send(401, "POST", "/logout", []*http.Cookie{{Name: "refresh", Value: "not.a.token"}})
		send(200, "GET", "/me", phone)
		send(200, "POST", "/logout", phone)
		send(401, "GET", "/me", phone)
	})
}

// A token with a victim's claims and a wrong signature ends nothing and renews nothing, whether or not the node has the
// site's key. The site needs none there.
func TestForgedToken(t *testing.T) {
	key := []byte("the secret of the site, which has 42 bytes")
	for _, options := range [][]revokdtest.Option{{revokdtest.WithSecret(key)}, nil, {revokdtest.WithNoIssuer()}} {
		synctest.Test(t, func(t *testing.T) {
			send := sender(t, (&site{revoked: revokdtest.New(t, options...).Client, key: key}).routes())
			victim := send(200, "POST", "/login", nil)
			var forged []*http.Cookie
			for _, c := range victim {
				unsigned := c.Value[:strings.LastIndex(c.Value, ".")]
				forged = append(forged, &http.Cookie{Name: c.Name, Value: unsigned + ".AAAA"})
			}

			send(401, "POST", "/logout", forged)
			send(401, "POST", "/refresh", forged)
			time.Sleep(time.Minute) // past the grace period, so that a spent token would count as reused
			victim = send(200, "POST", "/refresh", victim)
			send(200, "POST", "/logout", victim)
			send(401, "GET", "/me", victim)
		})
	}
}
