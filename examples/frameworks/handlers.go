// Package frameworks shows revokd in web frameworks and behind their JWT middleware, one file for each.
//
// Each function returns a service with two routes. GET /me answers with the user, and POST /logout ends the session.
package frameworks

import (
	"fmt"
	"log"
	"net/http"

	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

func me(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, revokdauth.User(r.Context())) }

func logout(w http.ResponseWriter, r *http.Request) {
	if _, err := revokdauth.Logout(r.Context()); err != nil {
		log.Print(err)
		revokdhttp.RefusalOf(err).Write(w) // 503 only if a retry may help
	}
}

func routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /me", me)
	mux.HandleFunc("POST /logout", logout)
	return mux
}
