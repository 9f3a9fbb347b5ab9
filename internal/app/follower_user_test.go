package app

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/logtest"
)

// A follower (a gateway or sidecar) that has not reached a node does not know which claim names the user. /gateway/open
// lets a request pass even so, but sets the user header only if the follower has a --user-claim of its own.
func TestUnconnectedFollowerNeedsOwnUserClaim(t *testing.T) {
	t.Parallel()
	claims := jwt.MapClaims{"sub": "7", "uid": 42, "iat": time.Now().Unix(), "exp": time.Now().Unix() + 600}
	raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(oneSecret)) // HMAC cannot fail

	for kind, follow := range followers {
		for claim, want := range map[string]string{"": "", "uid": "42", "sub": "7"} {
			t.Run(kind+claim, func(t *testing.T) {
				// Start a follower whose connections to the node all fail.
				out := new(logtest.Buffer)
				cfg := GatewayConfig{Domain: DomainConfig{Secret: []byte(oneSecret), UserClaim: claim}}
				cfg.APIAddr = "127.0.0.1:0"
				cfg.Stdout = out
				cfg.Gateway.UserHeader = "X-User"
				cfg.Client.Addrs = []string{"127.0.0.1:1"}
				cfg.Client.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
				done := make(chan error, 1)
				go func() { done <- follow(t.Context(), cfg) }()
				t.Cleanup(func() { <-done })
				eventually(t, "it listens", func() bool { return printedURL.MatchString(out.String()) })

				url := printedURL.FindStringSubmatch(out.String())[1] + "/gateway/open"
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
				req.Close, req.Header["Authorization"] = true, []string{"Bearer " + raw}
				res, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				res.Body.Close()
				if user := res.Header.Get("X-User"); res.StatusCode != http.StatusOK || user != want {
					t.Errorf("GET /gateway/open = %s with X-User %q, want 200 with %q", res.Status, user, want)
				}
			})
		}
	}
}

// A gateway or sidecar never treats a refresh token as a logged-in user, even when the token comes from its cache.
// /gateway/check lets the request pass without a user, and /gateway/require, which demands a login, answers 401.
func TestFollowersTakeNoRefreshTokenAsLogin(t *testing.T) {
	t.Parallel()
	domain := DomainConfig{Secret: []byte(oneSecret)}
	node := startAgent(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: domain})

	for kind := range followers {
		url, _ := runFollower(t, kind, node.url, GatewayConfig{Domain: domain})
		for _, c := range []struct{ tokenType, mode, wantStatusAndUser string }{
			{tokenType: "access", mode: "require", wantStatusAndUser: "200 ann"},
			{tokenType: "refresh", mode: "check", wantStatusAndUser: "200 "},
			{tokenType: "refresh", mode: "require", wantStatusAndUser: "401 "},
		} {
			now := time.Now().Unix()
			claims := jwt.MapClaims{"sub": "ann", "type": c.tokenType, "iat": now - 10, "exp": now + 600}
			raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(domain.Secret) // HMAC cannot fail
			// The repeats are answered from the cache.
			for range 4 {
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/gateway/"+c.mode, nil)
				req.Header.Set("Authorization", "Bearer "+raw)
				res, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				res.Body.Close()
				if got := fmt.Sprint(res.StatusCode, " ", res.Header.Get("X-User")); got != c.wantStatusAndUser {
					t.Errorf("%s: status and X-User for a %s token at /gateway/%s = %q, want %q",
						kind, c.tokenType, c.mode, got, c.wantStatusAndUser)
				}
			}
		}
	}
}
