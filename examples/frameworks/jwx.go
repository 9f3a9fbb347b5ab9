package frameworks

import (
	"net/http"

	"github.com/lestrrat-go/jwx/v3/jwa"
	"github.com/lestrrat-go/jwx/v3/jwt"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// JWX is a service that verifies tokens itself, with lestrrat-go/jwx.
func JWX(revoked *client.Client, secret []byte) (http.Handler, error) {
	next := routes()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		raw, err := revokdhttp.Token(r)
		if err == nil {
			_, err = jwt.ParseString(raw, jwt.WithKey(jwa.HS256(), secret), jwt.WithRequiredClaim("exp"))
		}
		if err != nil {
			http.Error(w, "log in", http.StatusUnauthorized)
			return
		}
		if checked, ok := revokdhttp.Check(w, r, revoked, raw); ok {
			next.ServeHTTP(w, checked)
		}
	}), nil
}
