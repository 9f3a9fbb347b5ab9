package embedded_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/embedded"
	"github.com/revokd/revokd/internal/clustersecret"
)

var signingKey = []byte("the secret that signs the tokens of the service")

// newHome returns a temporary directory with a cluster secret. It stands for an operator who runs
// "revokd secret new >cluster.secret". Other modules cannot import clustersecret, and need that command.
func newHome() string {
	home, err := os.MkdirTemp("", "embedded")
	if err != nil {
		log.Fatal(err)
	}

	secret := clustersecret.New([16]byte{})
	if err := os.WriteFile(filepath.Join(home, "cluster.secret"), []byte(secret), 0o600); err != nil {
		log.Fatal(err)
	}
	return home
}

// login returns the token of a new session.
func login(user string) string {
	now := time.Now().Unix()
	claims := jwt.MapClaims{"sub": user, "sid": rand.Text(), "iat": now, "exp": now + 3600}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(signingKey)
	if err != nil {
		log.Fatal(err)
	}
	return token
}

// post sends a request with a token to a handler, and returns the status.
func post(handler http.Handler, token string) int {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	handler.ServeHTTP(w, r)
	return w.Code
}

// A service with one instance needs no other server for its logouts.
func Example() {
	home := newHome() // has the file from: revokd secret new >cluster.secret
	defer os.RemoveAll(home)

	ctx := context.Background()
	node, err := embedded.Start(ctx, embedded.Config{
		ClusterSecretFile: filepath.Join(home, "cluster.secret"),
		DataDir:           filepath.Join(home, "data"),
		Alone:             true,          // three or more instances set Join instead
		APIAddr:           "127.0.0.1:0", // a service takes a fixed port, at which the revokd command finds it
		NoIssuer:          true,          // Protect verifies the tokens
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: signingKey})
	if err != nil {
		log.Fatal(err)
	}
	me := protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	logout := protect(revokdhttp.LogoutHandler(revokdauth.Logout))

	token := login("alice")
	fmt.Println("before:", post(me, token))
	fmt.Println("logout:", post(logout, token))
	fmt.Println("after:", post(me, token))
	// Output:
	// before: 200
	// logout: 204
	// after: 401
}

// A logout outlives the process, because the node continues with the data in DataDir.
func ExampleStart_restart() {
	home := newHome() // has the file from: revokd secret new >cluster.secret
	defer os.RemoveAll(home)

	ctx := context.Background()
	start := func() *embedded.Node {
		node, err := embedded.Start(ctx, embedded.Config{
			ClusterSecretFile: filepath.Join(home, "cluster.secret"),
			DataDir:           filepath.Join(home, "data"),
			Alone:             true,
			APIAddr:           "127.0.0.1:0",
			NoIssuer:          true,
		})
		if err != nil {
			log.Fatal(err)
		}
		if err := node.Ready(ctx); err != nil {
			log.Fatal(err)
		}
		return node
	}

	phone, laptop := login("alice"), login("alice")
	node := start()
	// The node has no key, so the service says that it has verified the token. Never say that of any other.
	if _, err := node.Logout(ctx, phone, client.Verified(phone)); err != nil {
		log.Fatal(err)
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}

	node = start()
	defer node.Close()
	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: signingKey})
	if err != nil {
		log.Fatal(err)
	}
	me := protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	fmt.Println("phone:", post(me, phone))
	fmt.Println("laptop:", post(me, laptop))
	// Output:
	// phone: 401
	// laptop: 200
}
