package frameworks

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	ginjwt "github.com/appleboy/gin-jwt/v2"
	"github.com/gin-gonic/gin"
	"github.com/gofiber/fiber/v2/middleware/adaptor"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

func init() { gin.SetMode(gin.TestMode) }

// want sends a request and checks its status. A refused request must not reach the handler, which writes the user.
func want(t *testing.T, service http.Handler, status int, method, path, token string) {
	t.Helper()
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set("Authorization", "Bearer "+token)
	service.ServeHTTP(w, r)
	if w.Code != status || path == "/me" && (w.Body.String() == "alice") != (status == http.StatusOK) {
		t.Errorf("%s %s: status %d and body %q, want %d (and alice from /me only with 200)",
			method, path, w.Code, w.Body, status)
	}
}

// A nodeMaker starts a node for a test.
type nodeMaker func(*testing.T, ...revokdtest.Option) *revokdtest.Node

// withAndWithoutKey runs a test with nodes that have the signing key, and with nodes that have none.
func withAndWithoutKey(t *testing.T, test func(*testing.T, nodeMaker)) {
	t.Parallel()
	t.Run("with a key", func(t *testing.T) {
		t.Parallel()
		test(t, func(t *testing.T, options ...revokdtest.Option) *revokdtest.Node {
			return revokdtest.New(t, options...)
		})
	})
	t.Run("without a key", func(t *testing.T) {
		t.Parallel()
		test(t, keylessNode)
	})
}

// keylessNode starts a node without a key, and checks that it refuses a token which is not marked as verified.
func keylessNode(t *testing.T, options ...revokdtest.Option) *revokdtest.Node {
	t.Helper()
	node := revokdtest.New(t, append(options, revokdtest.WithNoIssuer())...)
	_, err := node.Client.Logout(t.Context(), node.Token("bob"))
	if err == nil || !strings.Contains(err.Error(), "no key to verify") {
		t.Fatalf("Logout without client.Verified = %v, want an error that the node has no key", err)
	}
	return node
}

// With each framework, a logout ends only its own session, and an outage of the node results in 503.
func TestFrameworks(t *testing.T) { withAndWithoutKey(t, testFrameworks) }

func testFrameworks(t *testing.T, newNode nodeMaker) {
	for name, newService := range map[string]func(*client.Client, []byte) (http.Handler, error){
		"gin": Gin, "gin-jwt": GinJWT, "echo": Echo, "echo-jwt": EchoJWT, "jwtauth": JWTAuth, "jwx": JWX, "auth0": Auth0,
		"fiber": func(c *client.Client, secret []byte) (http.Handler, error) {
			return adaptor.FiberApp(Fiber(c, secret)), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			claims := revokdtest.WithClaims(revokdtest.Claims{"iss": "https://login.example", "aud": "shop"})
			node := newNode(t, claims)
			service, err := newService(node.Client, node.Secret)
			if err != nil {
				t.Fatal(err)
			}

			phone, laptop := node.Token("alice"), node.Token("alice")
			want(t, service, http.StatusOK, "GET", "/me", phone)
			signedWithOtherKey := revokdtest.New(t, claims).Token("alice")
			want(t, service, http.StatusUnauthorized, "GET", "/me", signedWithOtherKey)
			want(t, service, http.StatusOK, "POST", "/logout", phone)
			want(t, service, http.StatusUnauthorized, "GET", "/me", phone)
			want(t, service, http.StatusUnauthorized, "POST", "/logout", phone)
			want(t, service, http.StatusOK, "GET", "/me", laptop)

			node.Cut()
			want(t, service, http.StatusServiceUnavailable, "POST", "/logout", laptop)
			node.Outage()
			want(t, service, http.StatusServiceUnavailable, "GET", "/me", laptop)
			node.Restore()
			want(t, service, http.StatusOK, "GET", "/me", laptop)
		})
	}
}

// A *gin.Context serves as the context of its request, although by default it hides the values of that one.
func TestGinContextHasTheToken(t *testing.T) { withAndWithoutKey(t, testGinContextHasTheToken) }

func testGinContextHasTheToken(t *testing.T, newNode nodeMaker) {
	node := newNode(t)
	for _, fallback := range []bool{false, true} {
		service, err := Gin(node.Client, node.Secret)
		if err != nil {
			t.Fatal(err)
		}
		engine := service.(*gin.Engine)
		engine.ContextWithFallback = fallback
		engine.POST("/gin", func(c *gin.Context) {
			ctx, cancel := context.WithCancel(c)
			defer cancel()
			if user := revokdauth.User(ctx); user != "alice" {
				t.Errorf("User(a context derived from c) = %q, want alice", user)
			}
			if _, err := revokdauth.Logout(c); err != nil {
				t.Errorf("Logout(c) = %v, want nil", err)
			}

			for _, guest := range []*http.Request{nil, httptest.NewRequest("POST", "/", nil)} {
				c.Request = guest
				if _, err := revokdauth.Logout(c); err != revokdauth.ErrNoToken {
					t.Errorf("Logout(c) without a token = %v, want ErrNoToken itself", err)
				}
			}
		})

		token := node.Token("alice")
		want(t, service, http.StatusOK, "POST", "/gin", token)
		want(t, service, http.StatusUnauthorized, "GET", "/me", token)
	}
}

// A token of gin-jwt cannot be refreshed after its logout, although it has no sub, sid, jti or iat.
func TestGinJWTRefresh(t *testing.T) { withAndWithoutKey(t, testGinJWTRefresh) }

func testGinJWTRefresh(t *testing.T, newNode nodeMaker) {
	node := newNode(t)
	service, err := GinJWT(node.Client, node.Secret)
	if err != nil {
		t.Fatal(err)
	}
	token := node.Token(nil, revokdtest.Claims{
		"identity": "alice", "orig_iat": time.Now().Unix(), "sid": nil, "jti": nil, "iat": nil,
	})

	want(t, service, http.StatusOK, "GET", "/me", token)
	want(t, service, http.StatusOK, "POST", "/refresh", token)
	want(t, service, http.StatusOK, "POST", "/logout", token)
	want(t, service, http.StatusUnauthorized, "POST", "/refresh", token)
}

// With Timeout equal to MaxRefresh, a user may stay away for that long after each renewal. An expired token is not
// renewed, although gin-jwt alone would do so. With a sid, a logout also revokes the token from before a renewal.
func TestGinJWTRenewsUntilExpiry(t *testing.T) { withAndWithoutKey(t, testGinJWTRenewsUntilExpiry) }

func testGinJWTRenewsUntilExpiry(t *testing.T, newNode nodeMaker) {
	synctest.Test(t, func(t *testing.T) {
		node := newNode(t)
		service, err := GinJWT(node.Client, node.Secret)
		if err != nil {
			t.Fatal(err)
		}

		// login returns a token that gin-jwt has issued a while ago.
		login := func(age, timeout time.Duration) string {
			auth, err := ginjwt.New(&ginjwt.GinJWTMiddleware{
				Key: node.Secret, Timeout: timeout, TimeFunc: func() time.Time { return time.Now().Add(-age) },
				PayloadFunc: func(user any) ginjwt.MapClaims {
					return ginjwt.MapClaims{"identity": user, "sid": rand.Text()}
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			token, _, err := auth.TokenGenerator("alice")
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		const day = 24 * time.Hour
		want(t, service, http.StatusUnauthorized, "POST", "/refresh", login(20*time.Minute, 15*time.Minute))
		want(t, service, http.StatusUnauthorized, "POST", "/refresh", login(day+time.Minute, day))

		old := login(day-time.Minute, day)
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/refresh", nil)
		r.Header.Set("Authorization", "Bearer "+old)
		service.ServeHTTP(w, r)
		var renewed struct {
			Token  string
			Expire time.Time
		}
		err = json.Unmarshal(w.Body.Bytes(), &renewed)
		if err != nil || time.Until(renewed.Expire).Round(time.Minute) != day {
			t.Fatalf("POST /refresh after almost a day: %d %s, want a token for another day", w.Code, w.Body)
		}

		want(t, service, http.StatusOK, "GET", "/me", old)
		want(t, service, http.StatusOK, "POST", "/logout", renewed.Token)
		want(t, service, http.StatusUnauthorized, "POST", "/refresh", renewed.Token)
		want(t, service, http.StatusUnauthorized, "POST", "/refresh", old)
	})
}
