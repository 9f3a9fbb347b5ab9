// Command webapp is a small site with logins that end when they are told to: log out, log out all devices, change the password. A page that is
// open is told at once, over its WebSocket, when its session has been revoked, wherever that happened.
//
// Sessions are JWTs in a cookie. Nothing is stored here but the users: what ends a session is a revocation, and every instance of the site knows it.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	_ "embed"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/coder/websocket"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revocation"
)

const (
	issuer  = "https://webapp.example"
	cookie  = "session"
	maxAge  = time.Hour
	revoked = 4401 // the code with which a WebSocket is closed
)

//go:embed index.html
var page []byte

// app is the site.
type app struct {
	revoked *client.Client
	key     []byte

	mu        sync.Mutex
	passwords map[string]string // in a real site: salted hashes, in a database
}

func newApp(c *client.Client, key []byte, passwords map[string]string) (http.Handler, error) {
	a := &app{revoked: c, key: key, passwords: passwords}
	protect, err := revokdhttp.Protect(c, revokdauth.Config{Secret: key, Issuer: issuer}, revokdhttp.Cookie(cookie))
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(page)
	})
	mux.HandleFunc("POST /login", a.login)
	mux.Handle("GET /me", protect(http.HandlerFunc(a.me)))
	mux.Handle("POST /logout", protect(http.HandlerFunc(a.logout)))
	mux.Handle("POST /logout-all", protect(http.HandlerFunc(a.logoutAll)))
	mux.Handle("POST /password", protect(http.HandlerFunc(a.password)))
	mux.Handle("GET /live", protect(http.HandlerFunc(a.live)))
	return mux, nil
}

// sign returns the token of a new session.
func (a *app) sign(user string) (string, error) {
	now := time.Now()
	return jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss": issuer, "sub": user, "sid": rand.Text(), "iat": now.Unix(), "exp": now.Add(maxAge).Unix(),
	}).SignedString(a.key)
}

// storedPassword returns "" for an unknown user.
func (a *app) storedPassword(user string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.passwords[user]
}

func (a *app) login(w http.ResponseWriter, r *http.Request) {
	var in struct{ User, Password string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&in); err != nil {
		http.Error(w, "want user and password", http.StatusBadRequest)
		return
	}
	stored := a.storedPassword(in.User)
	if stored == "" || subtle.ConstantTimeCompare([]byte(stored), []byte(in.Password)) != 1 {
		http.Error(w, "wrong user or password", http.StatusForbidden)
		return
	}

	token, err := a.sign(in.User)
	if err != nil {
		a.answer(w, err)
		return
	}
	if a.storedPassword(in.User) != stored { // the token may be newer than that change's logout
		http.Error(w, "the password has just changed", http.StatusForbidden)
		return
	}
	http.SetCookie(w, &http.Cookie{
		Name: cookie, Value: token, Path: "/", MaxAge: int(maxAge / time.Second), HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
	})
	w.WriteHeader(http.StatusNoContent)
}

func (a *app) me(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	session, _ := revokdauth.Claims(r.Context()).Lookup("sid").AsString()
	_ = json.NewEncoder(w).Encode(map[string]string{"user": revokdauth.User(r.Context()), "session": session})
}

// logout ends this session.
func (a *app) logout(w http.ResponseWriter, r *http.Request) {
	_, err := revokdauth.Logout(r.Context())
	a.answer(w, err)
}

// logoutAll ends all sessions of the user.
func (a *app) logoutAll(w http.ResponseWriter, r *http.Request) {
	_, err := revokdauth.LogoutEverywhere(r.Context())
	a.answer(w, err)
}

// password changes it, and ends the other sessions of the user.
func (a *app) password(w http.ResponseWriter, r *http.Request) {
	var in struct{ Password string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&in); err != nil || in.Password == "" {
		http.Error(w, "want a password", http.StatusBadRequest)
		return
	}
	user := revokdauth.User(r.Context())
	_, err := revokdauth.ChangePassword(r.Context(), func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.passwords[user] = in.Password
		return nil
	})
	a.answer(w, err)
}

// answer says whether it is done. A logout that could not be written is not done: the page must say so and offer to try again.
func (a *app) answer(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrNotConfirmed):
		w.Header().Set("Retry-After", "1")
		http.Error(w, "try again", http.StatusServiceUnavailable)
	default:
		log.Print(err)
		http.Error(w, "failed", http.StatusInternalServerError)
	}
}

// live holds a WebSocket open until the page goes away or the session is revoked.
func (a *app) live(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil) // which refuses pages of other sites
	if err != nil {
		return // it has answered
	}
	defer conn.CloseNow()
	ended := make(chan struct{}, 1)
	stop := a.revoked.OnRevoked(revokdauth.Claims(r.Context()), func(revocation.Verdict) { ended <- struct{}{} })
	defer stop()
	gone := conn.CloseRead(r.Context())
	select {
	case <-gone.Done():
	case <-ended:
		_ = conn.Close(revoked, "revoked")
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	addr := os.Getenv("REVOKD_ADDR")
	if addr == "" {
		addr = "127.0.0.1:7950"
	}
	c, err := client.Open(ctx, client.Config{Addrs: []string{addr}})
	if err != nil {
		return err
	}
	defer c.Close()
	key, err := os.ReadFile("secret.txt")
	if err != nil {
		return err
	}
	handler, err := newApp(c, bytes.TrimSpace(key), map[string]string{"alice": "wonderland", "bob": "builder"})
	if err != nil {
		return err
	}
	srv := &http.Server{Addr: "127.0.0.1:8080", Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	context.AfterFunc(ctx, func() { _ = srv.Close() })
	log.Print("http://", srv.Addr, " (alice, wonderland)")
	if err := srv.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
