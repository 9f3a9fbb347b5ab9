// Command service has a login, routes that need a token, one where it is optional, and all three logouts.
//
//	revokd agent --jwt-secret-file secret.txt
//	go run . secret.txt
//	T=$(curl -s -d user=alice -d password=demo 127.0.0.1:8080/login)
//	curl -H "Authorization: Bearer $T" 127.0.0.1:8080/me
//	curl -H "Authorization: Bearer $T" -X POST 127.0.0.1:8080/logout
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: service SECRET_FILE")
	}
	url := cmp.Or(os.Getenv("REVOKD_URL"), "http://127.0.0.1:7950")
	revoked, err := client.Open(context.Background(), client.Config{URL: url})
	if err != nil {
		log.Fatal(err)
	}
	defer revoked.Close() // or other instances' logouts wait for this one
	secret, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	// The login signs with the secret, so it is needed as a value. A service that only verifies sets SecretFile.
	service, err := newService(revoked, bytes.TrimRight(secret, "\r\n"))
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(http.ListenAndServe("127.0.0.1:8080", service)) }()

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	<-stop
}

func newService(revoked *client.Client, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
	if err != nil {
		return nil, err
	}
	optional, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret}, revokdhttp.Optional())
	if err != nil {
		return nil, err
	}

	private := http.NewServeMux()
	private.HandleFunc("GET /me", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, revokdauth.User(r.Context()))
	})
	private.Handle("POST /logout", revokdhttp.LogoutHandler(revokdauth.Logout))
	private.Handle("POST /logout/everywhere", revokdhttp.LogoutHandler(revokdauth.LogoutEverywhere))
	private.Handle("POST /logout/others", revokdhttp.LogoutHandler(revokdauth.LogoutOtherDevices))

	mux := http.NewServeMux()
	mux.Handle("POST /login", login(secret))
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("GET /hello", optional(http.HandlerFunc(hello)))
	mux.Handle("/", protect(private)) // all other routes need a token
	return cors(mux), nil
}

func hello(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "hello, ", cmp.Or(revokdauth.User(r.Context()), "guest"))
}

// login stands in for your own. It does not call revokd.
func login(secret []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		user := r.PostFormValue("user")
		if user == "" || r.PostFormValue("password") != "demo" {
			http.Error(w, "wrong user or password", http.StatusUnauthorized)
			return
		}

		now := time.Now()
		claims := jwt.MapClaims{"sub": user, "sid": rand.Text(), "iat": now.Unix(), "exp": now.Add(time.Hour).Unix()}
		token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret)
		if err != nil {
			http.Error(w, "the login failed", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, token)
	}
}

// cors stands in for your CORS middleware, and is needed only if your pages have another origin. It comes first,
// because a preflight has no token, and a page must be able to read a 401.
func cors(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "http://localhost:5173")
		if r.Method == http.MethodOptions {
			w.Header().Set("Access-Control-Allow-Headers", "Authorization")
			w.WriteHeader(http.StatusNoContent)
			return
		}
		next.ServeHTTP(w, r)
	}
}
