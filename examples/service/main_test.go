package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/revokd/revokd/revokdtest"
)

// A user can log out one device, all other devices, or all devices. During an outage, tokens get 503.
func TestService(t *testing.T) {
	node := revokdtest.New(t, revokdtest.WithNoIssuer())
	service, err := newService(node.Client, node.Secret)
	if err != nil {
		t.Fatal(err)
	}

	// want sends a request and checks the status of the response.
	want := func(status int, method, path, token string) (body string) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader("user=alice&password=demo"))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		service.ServeHTTP(w, r)
		if w.Code != status {
			t.Errorf("%s %s: status %d, want %d", method, path, w.Code, status)
		}
		return w.Body.String()
	}
	login := func() string { return want(http.StatusOK, "POST", "/login", "") }
	phone, tablet, laptop := login(), login(), node.Token("alice") // a test can also sign its own

	// /me requires a token, while /hello also serves guests.
	want(http.StatusUnauthorized, "GET", "/me", "")
	for token, text := range map[string]string{"": "hello, guest", phone: "hello, alice"} {
		if got := want(http.StatusOK, "GET", "/hello", token); got != text {
			t.Errorf("GET /hello: %q, want %q", got, text)
		}
	}

	want(http.StatusNoContent, "POST", "/logout", phone)
	want(http.StatusUnauthorized, "GET", "/me", phone)
	want(http.StatusUnauthorized, "GET", "/hello", phone)
	want(http.StatusOK, "GET", "/me", tablet)

	want(http.StatusNoContent, "POST", "/logout/others", laptop)
	want(http.StatusUnauthorized, "GET", "/me", tablet)
	want(http.StatusOK, "GET", "/me", laptop)

	want(http.StatusNoContent, "POST", "/logout/everywhere", laptop)
	want(http.StatusUnauthorized, "GET", "/me", laptop)
	want(http.StatusOK, "GET", "/me", login()) // a new login works

	node.Outage()
	want(http.StatusServiceUnavailable, "GET", "/me", node.Token("bob"))
	want(http.StatusOK, "GET", "/healthz", "")
}

// A browser needs a successful preflight without a token, and the header of CORS on a refusal too.
func TestCORS(t *testing.T) {
	const origin = "http://localhost:5173"
	node := revokdtest.New(t, revokdtest.WithNoIssuer())
	service, err := newService(node.Client, node.Secret)
	if err != nil {
		t.Fatal(err)
	}

	w, r := httptest.NewRecorder(), httptest.NewRequest("OPTIONS", "/logout", nil)
	r.Header.Set("Origin", origin)
	r.Header.Set("Access-Control-Request-Method", "POST")
	r.Header.Set("Access-Control-Request-Headers", "authorization")
	service.ServeHTTP(w, r)
	if h := w.Header(); w.Code != http.StatusNoContent || h.Get("Access-Control-Allow-Origin") != origin ||
		h.Get("Access-Control-Allow-Headers") != "Authorization" {
		t.Errorf("OPTIONS /logout: %d %v, want 204 that allows the origin and the header", w.Code, h)
	}

	w = httptest.NewRecorder()
	service.ServeHTTP(w, httptest.NewRequest("GET", "/me", nil))
	if w.Code != http.StatusUnauthorized || w.Header().Get("Access-Control-Allow-Origin") != origin {
		t.Errorf("GET /me: %d %v, want 401 that allows the origin", w.Code, w.Header())
	}
}
