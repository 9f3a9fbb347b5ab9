package revokdhttp_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revocation"
)

// The example of package revokdauth runs such a service.
func ExampleProtect() {
	revoked, err := client.Open(context.Background(), client.Config{}) // connects to REVOKD_URL
	if err != nil {
		log.Fatalf("client.Open: %v", err)
	}
	defer revoked.Close()
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: []byte(os.Getenv("JWT_SECRET"))})
	if err != nil {
		log.Fatalf("revokdhttp.Protect: %v", err)
	}
	http.Handle("GET /me", protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, revokdauth.User(r.Context()))
	})))
}

// In a service, Allow is a method of a client.Client, and Claims looks the credential up.
func ExampleNew() {
	protect, err := revokdhttp.New(revokdhttp.Config{
		Claims: func(r *http.Request) (*revocation.Claims, error) {
			key, err := revokdhttp.Token(r)
			if err != nil {
				return nil, err
			}
			c := new(revocation.Claims)
			return c, c.Set("jti", revocation.String(key))
		},
		Allow: func(c *revocation.Claims) error {
			if jti, _ := c.Lookup("jti").AsString(); jti == "stolen" {
				return client.ErrRevoked
			}
			return nil
		},
	})
	if err != nil {
		panic(err)
	}

	handler := protect(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "welcome") }))
	for _, token := range []string{"good", "stolen"} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Printf("%d %q\n", w.Code, w.Header().Get("WWW-Authenticate"))
	}
	// Output:
	// 200 ""
	// 401 "Bearer error=\"invalid_token\", error_description=\"The access token has been revoked\""
}
