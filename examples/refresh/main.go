// Command refresh is a site with short access tokens and a refresh token that rotates. Tabs that renew at the same
// moment keep their session, and a stolen refresh token ends it. docs/guide/refresh.md explains it.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	_ "embed"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/token"
)

const issuer = "https://refresh.example"

// lifetimes has the two types of tokens. Each is in a cookie of that name.
var lifetimes = map[string]time.Duration{"access": 5 * time.Minute, "refresh": 12 * time.Hour}

// passwords are salted hashes in a database, in a real site.
var passwords = map[string]string{"alice": "wonderland"}

//go:embed index.html
var page []byte

type site struct {
	revoked *client.Client
	key     []byte
}

func (s *site) refresh(w http.ResponseWriter, r *http.Request) error {
	raw, user, err := s.verified(r, "refresh")
	if err != nil {
		return err
	}
	rotated, err := s.revoked.RotateVerified(r.Context(), raw) // in place of a check
	if err != nil {
		return err
	}
	return s.issue(w, user, rotated.Next.SID, rotated.Next.Gen, rotated.Next.AuthTime)
}

// logout takes the refresh token, because the access token of an idle tab has expired.
func (s *site) logout(w http.ResponseWriter, r *http.Request) error {
	raw, _, err := s.verified(r, "refresh")
	if err != nil {
		return err
	}
	if _, err := s.revoked.Logout(r.Context(), raw, client.Verified(raw)); err != nil { // all tokens with its sid
		return err
	}
	for name := range lifetimes {
		http.SetCookie(w, &http.Cookie{Name: name, Path: "/", MaxAge: -1})
	}
	return nil
}

func (s *site) login(w http.ResponseWriter, r *http.Request) error {
	want, known := passwords[r.PostFormValue("user")]
	if !known || subtle.ConstantTimeCompare([]byte(want), []byte(r.PostFormValue("password"))) != 1 {
		return errLogin
	}
	return s.issue(w, r.PostFormValue("user"), rand.Text(), 0, time.Now().Unix())
}

func (s *site) me(w http.ResponseWriter, r *http.Request) error {
	raw, user, err := s.verified(r, "access")
	if err != nil {
		return err
	}
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return err
	}
	if err := s.revoked.Allow(claims); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, err = fmt.Fprint(w, user)
	return err
}

// issue signs both tokens of a session.
func (s *site) issue(w http.ResponseWriter, user, sid string, gen int, authTime int64) error {
	now := time.Now()
	for typ, lifetime := range lifetimes {
		raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
			"iss": issuer, "typ": typ, "sub": user, "iat": now.Unix(), "exp": now.Add(lifetime).Unix(),
			"sid": sid, "gen": gen, "auth_time": authTime,
		}).SignedString(s.key)
		if err != nil {
			return err
		}
		http.SetCookie(w, &http.Cookie{
			Name: typ, Value: raw, Path: "/", MaxAge: int(lifetime.Seconds()),
			HttpOnly: true, SameSite: http.SameSiteStrictMode, // and Secure, with TLS
		})
	}
	return nil
}

var errLogin = errors.New("log in")

// verified returns the token of a type from its cookie, and its user.
func (s *site) verified(r *http.Request, typ string) (raw, user string, err error) {
	cookie, err := r.Cookie(typ)
	if err != nil {
		return "", "", errLogin
	}
	claims := jwt.MapClaims{}
	_, err = jwt.ParseWithClaims(cookie.Value, claims, func(*jwt.Token) (any, error) { return s.key, nil },
		jwt.WithValidMethods([]string{"HS256"}), jwt.WithIssuer(issuer), jwt.WithExpirationRequired())
	if err != nil || claims["typ"] != typ {
		return "", "", errLogin
	}
	user, err = claims.GetSubject()
	return cookie.Value, user, err
}

// handler turns an error into a status. After 401 the user logs in again, and after 503 the session goes on.
type handler func(http.ResponseWriter, *http.Request) error

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch err := h(w, r); {
	case errors.Is(err, errLogin), errors.Is(err, client.ErrRevoked), errors.Is(err, client.ErrInvalid):
		http.Error(w, "log in", http.StatusUnauthorized)
	case err != nil:
		log.Print(err)
		revokdhttp.RefusalOf(err).Write(w) // 503 only if a retry may help
	}
}

func (s *site) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(page) })
	mux.Handle("POST /login", handler(s.login))
	mux.Handle("POST /refresh", handler(s.refresh))
	mux.Handle("POST /logout", handler(s.logout))
	mux.Handle("GET /me", handler(s.me))
	return mux
}

func run(addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // for the start
	defer cancel()
	revoked, err := client.Open(ctx, client.Config{}) // reads REVOKD_URL
	if err != nil {
		return err
	}
	defer revoked.Close()
	if err := revoked.Ready(ctx); err != nil {
		return err
	}
	key := cmp.Or(os.Getenv("JWT_SECRET"), rand.Text()+rand.Text())
	s := &site{revoked: revoked, key: []byte(key)}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	log.Print("http://", listener.Addr(), " (alice, wonderland)")
	server := &http.Server{Handler: s.routes(), ReadHeaderTimeout: 5 * time.Second}
	stopped, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(stopped, func() { _ = server.Close() })
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: refresh HOST:PORT")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
