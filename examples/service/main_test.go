package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/revokd/revokd/revokdtest"
)

func TestService(t *testing.T) {
	node := revokdtest.New(t)
	service, err := newService(node.Client, node.Secret)
	if err != nil {
		t.Fatal(err)
	}
	want := func(status int, method, path, token string) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
		r.Header.Set("Authorization", "Bearer "+token)
		service.ServeHTTP(w, r)
		if w.Code != status {
			t.Errorf("%s %s: status %d, want %d", method, path, w.Code, status)
		}
	}
	phone, tablet, laptop := node.Token("alice"), node.Token("alice"), node.Token("alice")

	want(http.StatusOK, "POST", "/logout", phone)
	want(http.StatusUnauthorized, "GET", "/me", phone)
	want(http.StatusOK, "GET", "/me", tablet)

	want(http.StatusOK, "POST", "/logout/others", laptop)
	want(http.StatusUnauthorized, "GET", "/me", tablet)
	want(http.StatusOK, "GET", "/me", laptop)

	want(http.StatusOK, "POST", "/logout/everywhere", laptop)
	want(http.StatusUnauthorized, "GET", "/me", laptop)
	want(http.StatusOK, "GET", "/me", node.Token("alice")) // a new login works

	node.Outage()
	want(http.StatusServiceUnavailable, "GET", "/me", node.Token("bob"))
}
