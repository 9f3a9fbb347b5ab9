package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revokdtest"
)

// exampleT stands for the *testing.T that an example does not have.
type exampleT struct{ cleanups []func() }

func (*exampleT) Helper()                           {}
func (*exampleT) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
func (t *exampleT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

// end runs the cleanups, as the end of a test would.
func (t *exampleT) end() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}

// call sends a request with a token to a service, and returns the status.
func call(service http.Handler, token string) int {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	service.ServeHTTP(w, r)
	return w.Code
}

// One call makes the middleware, which verifies each token and checks that it is not revoked.
func Example() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t) // a service calls client.Open

	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		log.Fatalf("revokdhttp.Protect: %v", err)
	}
	service := protect(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Println("hello,", revokdauth.User(r.Context()))
	}))

	fmt.Println(call(service, node.Token("alice")))
	fmt.Println(call(service, "forged"))
	// Output:
	// hello, alice
	// 200
	// 401
}

// A handler logs out with the context of its request.
func Example_logout() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		log.Fatalf("revokdhttp.Protect: %v", err)
	}
	logout := protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := revokdauth.Logout(r.Context()); err != nil { // or LogoutEverywhere, or LogoutOtherDevices
			revokdhttp.RefusalOf(err).Write(w) // 503 only if a retry may help
		}
	}))

	token := node.Token("alice")
	fmt.Println(call(logout, token), call(logout, token))
	// Output: 200 401
}

// A test gets a node in memory, which signs tokens and can be taken down.
func Example_test() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)

	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		t.Fatalf("revokdhttp.Protect: %v", err)
	}
	service := protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	token := node.Token(42, revokdtest.Claims{"role": "admin"})
	node.Outage()
	fmt.Println(call(service, token))
	node.Restore()
	fmt.Println(call(service, token))
	// Output:
	// 503
	// 200
}

func ExampleOpen() {
	ctx := context.Background()
	revoked, err := client.Open(ctx, client.Config{Addrs: []string{"127.0.0.1:7950"}, Slog: slog.Default()})
	if err != nil {
		log.Fatalf("client.Open: %v", err)
	}
	defer revoked.Close()
	if err := revoked.Ready(ctx); err != nil { // until the replica is complete, requests get 503
		log.Print(err)
	}
}

// Without middleware, a service checks the claims of a token that it has verified.
func ExampleClient_Allow() {
	t := new(exampleT)
	defer t.end()
	node := revokdtest.New(t)
	revoked := node.Client

	claims, err := token.ParseUnverified(node.Token(42))
	if err != nil {
		log.Fatalf("token.ParseUnverified: %v", err)
	}
	fmt.Println(revoked.Allow(claims))
	if _, err := revoked.BlockWho(context.Background(), client.User(42)); err != nil {
		log.Fatalf("BlockWho: %v", err)
	}
	fmt.Println(errors.Is(revoked.Allow(claims), client.ErrRevoked))
	// Output:
	// <nil>
	// true
}
