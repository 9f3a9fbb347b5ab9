package main

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/golang-jwt/jwt/v5"
	"github.com/redis/go-redis/v9"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

// serveApplications is the command of the application in Go: see application.
func serveApplications(args []string) error {
	failed := make(chan error, len(args))
	for _, arg := range args {
		port, url, _ := strings.Cut(arg, "=")
		scheme, addr, _ := strings.Cut(url, "://")
		newHandler := withRevokd
		if scheme == "redis" {
			newHandler = withRedis
		}
		handler, err := newHandler(addr)
		if err != nil {
			return err
		}
		go func() { failed <- http.ListenAndServe("127.0.0.1:"+port, handler) }()
	}
	return <-failed
}

func withRevokd(addr string) (http.Handler, error) {
	c, err := client.Open(context.Background(), client.Config{Addrs: []string{addr}})
	if err != nil {
		return nil, err
	}
	protect, err := revokdhttp.Protect(c, revokdauth.Config{Secret: []byte(secret)})
	if err != nil {
		return nil, err
	}
	return protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, revokdauth.User(r.Context()))
	})), c.Ready(context.Background())
}

func withRedis(addr string) (http.Handler, error) {
	denylist := redis.NewClient(&redis.Options{Addr: addr})
	parser, key := jwt.NewParser(jwt.WithValidMethods([]string{"HS256"})), []byte(secret)
	keyFor := func(*jwt.Token) (any, error) { return key, nil }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var claims jwt.RegisteredClaims
		raw := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if _, err := parser.ParseWithClaims(raw, &claims, keyFor); err != nil {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		found, err := denylist.Exists(r.Context(), claims.ID).Result()
		switch {
		case err != nil:
			w.WriteHeader(http.StatusServiceUnavailable)
		case found > 0:
			w.WriteHeader(http.StatusUnauthorized)
		default:
			_, _ = io.WriteString(w, claims.Subject)
		}
	}), nil
}
