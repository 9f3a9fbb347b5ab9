package revokdauth_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

// userClaims are the typed claims of the benchmark's application.
type userClaims struct {
	jwt.RegisteredClaims
	Session string `json:"sid"`
	Role    string `json:"role"`
}

// claimsKey is the context key under which golangJWT stores the claims.
type claimsKey struct{}

// BenchmarkMiddleware measures the CPU time of a request through the middleware, as a ratio to middleware with
// golang-jwt alone and typed claims:
//
//	go test -run '^$' -bench Middleware ./client/revokdauth
//
// 100 000 HS256 tokens with six claims are in use, beside as many revocations of tokens, sessions and users.
func BenchmarkMiddleware(b *testing.B) {
	const inUse = 100_000
	c, secret, ids := revokdauth.BenchClient(b, inUse)
	issue := func(percentWithCutoff int) (headers []string) {
		now := time.Now()
		for i := range inUse {
			claims := userClaims{Role: "admin"}
			claims.ID, claims.Session, claims.Subject = ids(i, i < inUse*percentWithCutoff/100)
			claims.IssuedAt, claims.ExpiresAt = jwt.NewNumericDate(now), jwt.NewNumericDate(now.Add(time.Hour))
			raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret)
			if err != nil {
				b.Fatalf("SignedString: %v", err)
			}
			headers = append(headers, "Bearer "+raw)
		}
		return headers
	}

	handler := func(ok func(context.Context) bool) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !ok(r.Context()) {
				w.WriteHeader(http.StatusForbidden)
			}
		})
	}
	protect := func(ok func(context.Context) bool) http.Handler {
		wrap, err := revokdhttp.Protect(c, revokdauth.Config{Secret: secret, NoKeyID: true})
		if err != nil {
			b.Fatalf("revokdhttp.Protect: %v", err)
		}
		return wrap(handler(ok))
	}

	own := handler(func(ctx context.Context) bool { return ctx.Value(claimsKey{}).(*userClaims).Role == "admin" })
	user := func(ctx context.Context) bool { return len(revokdauth.User(ctx)) == 36 } // the length of a UUID
	usual := issue(0)
	row := func(name string, headers []string, h http.Handler) {
		measure := sync.OnceValues(func() (ns, ratio float64) { // the rounds are fixed, whatever b.N is
			return timeAlternately(headers, h, golangJWT(secret, nil, own))
		})
		b.Run(name, func(b *testing.B) {
			ns, ratio := measure()
			b.ReportMetric(ns, "ns/op")
			b.ReportMetric(ratio, "ratio")
		})
	}

	row("user", usual, protect(user))
	row("user_with_cutoffs", issue(30), protect(user))
	row("decode_role", usual, protect(func(ctx context.Context) bool {
		var claims struct {
			Role string `json:"role"`
		}
		return revokdauth.Decode(ctx, &claims) == nil && claims.Role == "admin"
	}))
	row("decode_all", usual, protect(func(ctx context.Context) bool {
		var claims userClaims
		return revokdauth.Decode(ctx, &claims) == nil && claims.Role == "admin"
	}))
	row("golang-jwt_and_Check", usual, golangJWT(secret, c, own))
}

// golangJWT is the middleware that applications write themselves. With a client it calls Check too.
func golangJWT(secret []byte, c *client.Client, next http.Handler) http.Handler {
	parser := jwt.NewParser(jwt.WithValidMethods([]string{"HS256"}))
	key := func(*jwt.Token) (any, error) { return secret, nil }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		raw := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		t, err := parser.ParseWithClaims(raw, &userClaims{}, key)
		if err != nil {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		ok := true
		if c != nil {
			r, ok = revokdhttp.Check(w, r, c, t.Raw)
		}
		if ok {
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), claimsKey{}, t.Claims)))
		}
	})
}

// timeAlternately returns the time of a request to ours and its ratio to theirs, after ours has seen each token once.
// It uses one processor and adds up all turns, so that the work of the garbage collector counts.
func timeAlternately(headers []string, ours, theirs http.Handler) (ns, ratio float64) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "")
	header := &r.Header["Authorization"][0]

	serve := func(h http.Handler, headers []string) (took time.Duration) {
		for batch := range slices.Chunk(headers, 32) {
			for _, text := range batch { // a server has just read the token, so it is in the CPU's cache
				runtime.KeepAlive(strings.Count(text, "."))
			}
			began := time.Now()
			for _, *header = range batch {
				h.ServeHTTP(w, r)
			}
			took += time.Since(began)
		}
		if w.Code != http.StatusOK {
			panic(fmt.Sprint("status ", w.Code))
		}
		return took
	}

	serve(ours, headers)
	const passes = 2
	var our, their time.Duration
	for range passes {
		rand.Shuffle(len(headers), func(i, j int) { headers[i], headers[j] = headers[j], headers[i] })
		for turn := range slices.Chunk(headers, 5000) {
			our += serve(ours, turn)
			their += serve(theirs, turn)
		}
	}
	return float64(our) / float64(passes*len(headers)), float64(our) / float64(their)
}
