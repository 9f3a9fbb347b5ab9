package revokdtest_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revokdtest"
)

// newService stands for the code under test.
func newService(revoked *client.Client, secret []byte) http.Handler {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
	if err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("/me", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, revokdauth.User(r.Context())) })
	mux.Handle("/logout", revokdhttp.LogoutHandler(revokdauth.Logout))
	return protect(mux)
}

// post sends a request with a token to a service, and returns the status.
func post(service http.Handler, path, token string) int {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, nil)
	r.Header.Set("Authorization", "Bearer "+token)
	service.ServeHTTP(w, r)
	return w.Code
}

// A logout ends one session of a user.
func Example() {
	node, err := revokdtest.Start(revokdtest.WithNoIssuer()) // in a test, revokdtest.New also closes the node
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	service := newService(node.Client, node.Secret)

	phone, laptop := node.Token("alice"), node.Token("alice")
	fmt.Println("logout:", post(service, "/logout", phone))
	fmt.Println("phone:", post(service, "/me", phone))
	fmt.Println("laptop:", post(service, "/me", laptop))
	// Output:
	// logout: 204
	// phone: 401
	// laptop: 200
}

// In a long outage, a revoked token stays revoked, and the service cannot judge any other.
func ExampleNode_Outage() {
	node, err := revokdtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	service := newService(node.Client, node.Secret)

	revoked, good := node.Token("alice"), node.Token("bob")
	if _, err := node.Logout(context.Background(), revoked); err != nil {
		log.Fatal(err)
	}

	node.Outage()
	fmt.Println(post(service, "/me", revoked), post(service, "/me", good))
	node.Restore()
	fmt.Println(post(service, "/me", revoked), post(service, "/me", good))
	// Output:
	// 401 503
	// 401 200
}

// A service that opens its own client sees what the test revokes.
func ExampleNode_URL() {
	secret := []byte("the secret that signs the tokens of the service")
	node, err := revokdtest.Start(revokdtest.WithSecret(secret))
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx := context.Background()
	revoked, err := client.Open(ctx, client.Config{URL: node.URL()})
	if err != nil {
		log.Fatal(err)
	}
	defer revoked.Close()
	if err := revoked.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	service := newService(revoked, secret)

	token := node.Token(42)
	fmt.Println(post(service, "/me", token))
	if _, err := node.BlockWho(ctx, client.User(42)); err != nil {
		log.Fatal(err)
	}
	fmt.Println(post(service, "/me", token))
	// Output:
	// 200
	// 401
}
