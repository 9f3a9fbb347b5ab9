package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/examples/internal/devnode"
	"github.com/revokd/revokd/revocation"
)

// browser is one device of a user.
type browser struct {
	t    *testing.T
	url  string
	http *http.Client
}

func (b *browser) post(path string, body any) int {
	b.t.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		b.t.Fatal(err)
	}
	res, err := b.http.Post(b.url+path, "application/json", bytes.NewReader(text))
	if err != nil {
		b.t.Fatal(err)
	}
	_ = res.Body.Close()
	return res.StatusCode
}

func (b *browser) me() int {
	b.t.Helper()
	res, err := b.http.Get(b.url + "/me")
	if err != nil {
		b.t.Fatal(err)
	}
	_ = res.Body.Close()
	return res.StatusCode
}

func (b *browser) login(user, password string) {
	b.t.Helper()
	if code := b.post("/login", map[string]string{"user": user, "password": password}); code != http.StatusNoContent {
		b.t.Fatalf("POST /login as %s = %d, want 204", user, code)
	}
}

// live opens the WebSocket; the channel tells with what code it was closed.
func (b *browser) live() <-chan websocket.StatusCode {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), 30*time.Second)
	b.t.Cleanup(cancel)
	// b.http has a timeout, which would end the connection, so share only its cookies.
	options := &websocket.DialOptions{HTTPClient: &http.Client{Jar: b.http.Jar}}
	conn, _, err := websocket.Dial(ctx, strings.Replace(b.url, "http", "ws", 1)+"/live", options)
	if err != nil {
		b.t.Fatal(err)
	}

	closed := make(chan websocket.StatusCode, 1)
	go func() {
		_, _, err := conn.Read(ctx)
		closed <- websocket.CloseStatus(err)
	}()
	b.t.Cleanup(func() { _ = conn.CloseNow() })
	return closed
}

// With two instances of the site, a revocation at one ends the sessions and closes the WebSockets at the other.
func TestWebapp(t *testing.T) {
	key, file := []byte("0123456789abcdef0123456789abcdef"), filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(file, key, 0o600); err != nil {
		t.Fatal(err)
	}
	addr := devnode.Start(t, "--jwt-secret-file", file)
	passwords := map[string]string{"alice": "wonderland", "bob": "builder"}
	var sites []string
	var clients []*client.Client
	for range 2 {
		c := devnode.Open(t, addr)
		handler, err := newApp(c, key, passwords)
		if err != nil {
			t.Fatal(err)
		}
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		sites, clients = append(sites, s.URL), append(clients, c)
	}

	device := func(site int) *browser {
		jar, err := cookiejar.New(nil)
		if err != nil {
			t.Fatal(err)
		}
		return &browser{t, sites[site], &http.Client{Jar: jar, Timeout: 30 * time.Second}}
	}
	wantClosed := func(closed <-chan websocket.StatusCode) {
		t.Helper()
		if code := <-closed; code != revoked {
			t.Fatalf("the WebSocket was closed with %d, want %d", code, revoked)
		}
	}

	phone, laptop, bob := device(0), device(1), device(1)
	if code := phone.me(); code != http.StatusUnauthorized {
		t.Fatalf("GET /me before the login = %d, want 401", code)
	}
	wrongPassword := map[string]string{"user": "alice", "password": "guess"}
	if code := phone.post("/login", wrongPassword); code != http.StatusForbidden {
		t.Fatalf("POST /login with a wrong password = %d, want 403", code)
	}
	phone.login("alice", "wonderland")
	laptop.login("alice", "wonderland")
	bob.login("bob", "builder")
	page, bobsPage := laptop.live(), bob.live()

	// A logout ends only its own session, and applies at once at the instance that handled it.
	if code := phone.post("/logout", nil); code != http.StatusNoContent {
		t.Fatalf("POST /logout = %d, want 204", code)
	}
	if phone.me() != http.StatusUnauthorized || laptop.me() != http.StatusOK {
		t.Fatalf("GET /me after the logout: phone %d, laptop %d, want 401 and 200", phone.me(), laptop.me())
	}

	// A logout of all devices reaches the other instance too. A new login works at once.
	phone.login("alice", "wonderland")
	if code := phone.post("/logout-all", nil); code != http.StatusNoContent {
		t.Fatalf("POST /logout-all = %d, want 204", code)
	}
	wantClosed(page)
	if phone.me() != http.StatusUnauthorized || laptop.me() != http.StatusUnauthorized {
		t.Fatalf("GET /me after /logout-all: phone %d, laptop %d, want 401 for both", phone.me(), laptop.me())
	}
	phone.login("alice", "wonderland")
	laptop.login("alice", "wonderland")
	if phone.me() != http.StatusOK || laptop.me() != http.StatusOK {
		t.Fatalf("GET /me after a new login: phone %d, laptop %d, want 200 for both", phone.me(), laptop.me())
	}

	// A change of password logs out every device but the one that made it.
	page = laptop.live()
	if code := phone.post("/password", map[string]string{"password": "glass"}); code != http.StatusNoContent {
		t.Fatalf("POST /password = %d, want 204", code)
	}
	wantClosed(page)
	if phone.me() != http.StatusOK || laptop.me() != http.StatusUnauthorized {
		t.Fatalf("GET /me after the change: phone %d, laptop %d, want 200 and 401", phone.me(), laptop.me())
	}

	// An administrator blocks bob at the first instance, while he is connected to the second.
	suspended := client.Because(revocation.ReasonUserSuspended)
	if _, err := clients[0].Block(t.Context(), client.Match{"iss": issuer, "sub": "bob"}, suspended); err != nil {
		t.Fatal(err)
	}
	wantClosed(bobsPage)
	if code := bob.me(); code != http.StatusUnauthorized {
		t.Fatalf("GET /me as a blocked user = %d, want 401", code)
	}
}
