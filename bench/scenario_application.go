package main

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/revocation"
)

// serveApplications is the command of the application in Go: see application.
func serveApplications(args []string) error {
	failed := make(chan error, len(args))
	for _, arg := range args {
		port, url, _ := strings.Cut(arg, "=")
		scheme, addr, _ := strings.Cut(url, "://")
		handler, err := newHandler(scheme, addr)
		if err != nil {
			return err
		}
		go func() { failed <- http.ListenAndServe("127.0.0.1:"+port, handler) }()
	}
	return <-failed
}

func newHandler(scheme, addr string) (http.Handler, error) {
	for _, d := range denylists {
		if d.scheme == scheme {
			return withDenylist(d, addr)
		}
	}
	return withRevokd(addr)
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

// withDenylist looks up only the token's id, like the applications in other languages.
func withDenylist(d denylist, addr string) (http.Handler, error) {
	check, err := d.open(context.Background(), addr, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		claims, err := verify(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		if err != nil {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}

		switch check(claims.probe()) {
		case revocation.Active:
			_, _ = io.WriteString(w, claims.Subject)
		case revocation.Revoked:
			w.WriteHeader(http.StatusUnauthorized)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}), err
}
