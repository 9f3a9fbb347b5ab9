// Command service checks the login of each request, and has all three logouts.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

func main() {
	revoked, err := client.Open(context.Background(), client.Config{}) // the nodes are in REVOKD_URL
	if err != nil {
		log.Fatal(err)
	}
	service, err := newService(revoked, []byte(os.Getenv("JWT_SECRET")))
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", service))
}

func newService(revoked *client.Client, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /me", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, revokdauth.User(r.Context()))
	})
	mux.Handle("POST /logout", logout(revokdauth.Logout))
	mux.Handle("POST /logout/everywhere", logout(revokdauth.LogoutEverywhere))
	mux.Handle("POST /logout/others", logout(revokdauth.LogoutOtherDevices))
	return protect(mux), nil
}

func logout(end func(context.Context, ...client.Option) (client.Receipt, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := end(r.Context()); err != nil {
			log.Print(err)
			http.Error(w, "the logout failed: try again", http.StatusServiceUnavailable)
		}
	}
}
