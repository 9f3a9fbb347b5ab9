// Command embedded-node is a service whose instances are the nodes, so that three of them need no other server. Read in
// docs/guide/go-embedded.md for which services that is wrong.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/embedded"
)

func config() embedded.Config {
	return embedded.Config{
		ClusterSecretFile: "cluster.secret",
		DataDir:           "data",
		Join:              strings.Split(os.Getenv("INSTANCES"), ","), // the same three hosts everywhere
		NoIssuer:          true,                                       // the service verifies its tokens
		TokenLifetime:     7 * 24 * time.Hour,                         // of the longest-lived (refresh) tokens
	}
}

func newService(node *embedded.Node, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: secret})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /me", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, revokdauth.User(r.Context()))
	})
	mux.Handle("POST /logout", revokdhttp.LogoutHandler(revokdauth.Logout))
	return protect(mux), nil
}

func run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	node, err := embedded.Start(ctx, config())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // Close also returns the error of a node that has failed
	service, err := newService(node, []byte(os.Getenv("JWT_SECRET")))
	if err != nil {
		return err
	}
	srv := &http.Server{Addr: ":8080", Handler: service, ReadHeaderTimeout: 5 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- srv.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-node.Done():
	case <-ctx.Done():
	}
	drain, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return srv.Shutdown(drain)
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
