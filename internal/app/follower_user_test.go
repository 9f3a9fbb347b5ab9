package app

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// Until a node has named the user claim, a route that fails open does not guess it.
func TestUserHeaderWithoutANode(t *testing.T) {
	t.Parallel()
	claims := jwt.MapClaims{"sub": "7", "uid": 42, "iat": time.Now().Unix(), "exp": time.Now().Unix() + 600}
	raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(oneSecret)) // HMAC cannot fail
	for kind, follow := range followers {
		for claim, want := range map[string]string{"": "", "uid": "42", "sub": "7"} {
			t.Run(kind+claim, func(t *testing.T) {
				out := new(output)
				cfg := GatewayConfig{Domain: DomainConfig{Secret: []byte(oneSecret), UserClaim: claim}}
				cfg.APIAddr, cfg.Stdout, cfg.Gateway.UserHeader = "127.0.0.1:0", out, "X-User"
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
					t.Errorf("%s, user %q", res.Status, user)
				}
			})
		}
	}
}

// A replica has a token cache of its own, which must not forget that a token is a refresh token.
func TestFollowersTakeNoRefreshTokenAsLogin(t *testing.T) {
	t.Parallel()
	domain := DomainConfig{Secret: []byte(oneSecret)}
	node := run(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: domain})
	for kind := range followers {
		url, _ := runFollower(t, kind, node.url, GatewayConfig{Domain: domain})
		for _, c := range []struct{ tokenType, mode, want string }{
			{"access", "require", "200 ann"}, {"refresh", "check", "200 "}, {"refresh", "require", "401 "},
		} {
			now := time.Now().Unix()
			claims := jwt.MapClaims{"sub": "ann", "type": c.tokenType, "iat": now - 10, "exp": now + 600}
			raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(domain.Secret) // HMAC cannot fail
			for range 4 {
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/gateway/"+c.mode, nil)
				req.Header.Set("Authorization", "Bearer "+raw)
				res, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				res.Body.Close()
				if got := fmt.Sprint(res.StatusCode, " ", res.Header.Get("X-User")); got != c.want {
					t.Errorf("%s, %s token at %s: %q, want %q", kind, c.tokenType, c.mode, got, c.want)
				}
			}
		}
	}
}
