// Package frameworks shows revokd in web frameworks and behind their JWT middleware, one file for each.
//
// Each function returns a service with two routes. GET /me answers with the user, and POST /logout ends the session.
package frameworks

import (
	"fmt"
	"net/http"

	"github.com/revokd/revokd/client/revokdauth"
)

func me(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, revokdauth.User(r.Context())) }

func logout(w http.ResponseWriter, r *http.Request) {
	if _, err := revokdauth.Logout(r.Context()); err != nil {
		http.Error(w, "the logout failed: try again", http.StatusServiceUnavailable)
	}
}

func routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /me", me)
	mux.HandleFunc("POST /logout", logout)
	return mux
}
