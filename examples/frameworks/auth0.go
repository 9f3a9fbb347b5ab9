package frameworks

import (
	"context"
	"net/http"

	jwtmiddleware "github.com/auth0/go-jwt-middleware/v2"
	"github.com/auth0/go-jwt-middleware/v2/validator"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// Auth0 is a service with auth0/go-jwt-middleware.
func Auth0(revoked *client.Client, secret []byte) (http.Handler, error) {
	key := func(context.Context) (any, error) { return secret, nil }
	v, err := validator.New(key, validator.HS256, "https://login.example", []string{"shop"})
	if err != nil {
		return nil, err
	}
	next := routes()
	check := func(w http.ResponseWriter, r *http.Request) {
		raw, _ := jwtmiddleware.AuthHeaderTokenExtractor(r) // as CheckJWT has done without an error
		if checked, ok := revokdhttp.Check(w, r, revoked, raw); ok {
			next.ServeHTTP(w, checked)
		}
	}
	return jwtmiddleware.New(v.ValidateToken).CheckJWT(http.HandlerFunc(check)), nil
}
