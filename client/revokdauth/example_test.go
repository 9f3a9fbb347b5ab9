package revokdauth_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revokdtest"
)

// A service with a login check and a logout. In production the client comes from client.Open.
func Example() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		log.Fatalf("revokdhttp.Protect: %v", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/me", func(w http.ResponseWriter, r *http.Request) {
		fmt.Println("hello,", revokdauth.User(r.Context()))
	})
	mux.Handle("/logout", revokdhttp.LogoutHandler(revokdauth.Logout)) // or LogoutEverywhere, LogoutOtherDevices
	service := protect(mux)

	token := node.Token("alice")
	for _, path := range []string{"/me", "/logout", "/me"} {
		r, w := httptest.NewRequest(http.MethodPost, path, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+token)
		service.ServeHTTP(w, r)
		fmt.Println(path, w.Code)
	}
	// Output:
	// hello, alice
	// /me 200
	// /logout 204
	// /me 401
}

// A service that verifies its tokens itself adds one call.
func ExampleCheck() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	verified, err := jwt.Parse(node.Token(42), func(*jwt.Token) (any, error) { return node.Secret, nil })
	if err != nil {
		log.Fatalf("Parse: %v", err)
	}
	ctx, err := revokdauth.Check(context.Background(), node.Client, verified.Raw)
	fmt.Println(revokdauth.User(ctx), err)

	if _, err := revokdauth.Logout(ctx); err != nil {
		log.Fatalf("revokdauth.Logout: %v", err)
	}
	_, err = revokdauth.Check(context.Background(), node.Client, verified.Raw)
	fmt.Println(errors.Is(err, client.ErrRevoked), revokdhttp.RefusalOf(err).Status)
	// Output:
	// 42 <nil>
	// true 401
}

// Refresh tokens that have the key of the access tokens must not open the service.
func ExampleConfig_require() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	v, err := revokdauth.New(node.Client, revokdauth.Config{
		Secret: node.Secret, Require: map[string]string{"use": "access"},
	})
	if err != nil {
		log.Fatalf("revokdauth.New: %v", err)
	}
	for _, use := range []string{"access", "renew"} {
		_, err := v.Verify(context.Background(), node.Token("alice", revokdtest.Claims{"use": use}))
		fmt.Println(use, err == nil)
	}
	// Output:
	// access true
	// renew false
}

func ExampleDecode() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	v, err := revokdauth.New(node.Client, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		log.Fatalf("revokdauth.New: %v", err)
	}
	ctx, err := v.Verify(context.Background(), node.Token("alice", revokdtest.Claims{"roles": []string{"admin"}}))
	if err != nil {
		log.Fatalf("Verify: %v", err)
	}
	var claims struct {
		Roles []string `json:"roles"`
	}
	err = revokdauth.Decode(ctx, &claims)
	fmt.Println(claims.Roles, err)
	// Output: [admin] <nil>
}

// exampleT stands in for the *testing.T that an example lacks.
type exampleT struct{ cleanups []func() }

func (*exampleT) Helper()                           {}
func (*exampleT) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
func (t *exampleT) Cleanup(f func())                { t.cleanups = append([]func(){f}, t.cleanups...) }

func (t *exampleT) end() {
	for _, f := range t.cleanups {
		f()
	}
}
