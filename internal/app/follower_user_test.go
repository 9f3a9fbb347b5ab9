package app

import (
	"context"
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
