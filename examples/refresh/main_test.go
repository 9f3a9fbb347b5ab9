package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/revokdtest"
)

// A logout ends both tokens of its session, also after the access token has expired, and no other session.
func TestLogoutByRefreshToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := revokdtest.New(t)
		routes := (&site{revoked: node.Client, key: node.Secret}).routes()
		send := func(status int, method, path string, cookies []*http.Cookie) []*http.Cookie {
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
