package frameworks

import (
	"cmp"
	"net/http"

	"github.com/go-chi/jwtauth/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// JWTAuth is a service with go-chi/jwtauth. With chi, pass the three middlewares to Use in the same order.
func JWTAuth(revoked *client.Client, secret []byte) (http.Handler, error) {
	auth := jwtauth.New("HS256", secret, nil)
	check := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// jwtauth does not keep the raw token. Look for it in the same places, in the same order, as Verifier.
			raw := cmp.Or(jwtauth.TokenFromHeader(r), jwtauth.TokenFromCookie(r))
			if checked, ok := revokdhttp.Check(w, r, revoked, raw); ok {
				next.ServeHTTP(w, checked)
			}
		})
	}
	return jwtauth.Verifier(auth)(jwtauth.Authenticator(auth)(check(routes()))), nil
}
