package app

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/logtest"
)

// followers are the servers that hold only a replica.
var followers = map[string]func(context.Context, GatewayConfig) error{
	"gateway": Gateway,
	"sidecar": func(ctx context.Context, c GatewayConfig) error {
		return Sidecar(ctx, SidecarConfig{GatewayConfig: c})
	},
}

// runFollower runs one of followers until the test ends, and returns its URL and its answer of /readyz.
func runFollower(t *testing.T, kind, node string, cfg GatewayConfig) (url, readiness string) {
	t.Helper()
	out, ok := cfg.Stdout.(*logtest.Buffer)
	if !ok {
		out = new(logtest.Buffer)
	}
	cfg.APIAddr = "127.0.0.1:0"
	cfg.Stdout = out
	cfg.Gateway.UserHeader = "X-User"
	cfg.Client.Addrs = []string{strings.TrimPrefix(node, "http://")}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- followers[kind](ctx, cfg) }()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})

	eventually(t, "the "+kind+" is ready", func() bool {
		m := printedURL.FindStringSubmatch(out.String())
		if m == nil {
			return false
		}
		res, err := http.Get(m[1] + "/readyz")
		if err != nil {
			return false
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		url, readiness = m[1], string(body)
		return res.StatusCode == http.StatusOK
	})
	return url, readiness
}

// A gateway or sidecar takes the token lifetime from its nodes, and also the user claim unless it has its own. It warns
// if its flags differ from the nodes' settings.
func TestFollowersTakeSettingsFromNodes(t *testing.T) {
	t.Parallel()
	secret := []string{filepath.Join(t.TempDir(), "secret")}
	if err := os.WriteFile(secret[0], []byte(oneSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	const long = 200 * 24 * time.Hour // more than the default
	node := startAgent(t, AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
		Domain: DomainConfig{SecretFiles: secret, UserClaim: "account", TokenLifetime: long},
	})

	// This token is valid only with the node's long lifetime.
	issued := time.Now().Add(-long / 2)
	raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"sub": "login", "account": "7", "nick": "ann", "iat": issued.Unix(), "exp": issued.Add(long).Unix(),
	}).SignedString([]byte(oneSecret))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		flags             DomainConfig
		user, wantWarning string
	}{
		{flags: DomainConfig{}, user: "7"},
		{flags: DomainConfig{UserClaim: "account", TokenLifetime: long}, user: "7"},
		{
			flags: DomainConfig{UserClaim: "nick", TokenLifetime: time.Hour}, user: "ann",
			wantWarning: "--user-claim, --token-lifetime",
		},
	} {
		for kind := range followers {
			t.Run(fmt.Sprint(kind, c.flags.UserClaim, c.flags.TokenLifetime), func(t *testing.T) {
				c.flags.SecretFiles = secret
				url, readiness := runFollower(t, kind, node.url, GatewayConfig{Domain: c.flags})
				if strings.Contains(readiness, "warnings") != (c.wantWarning != "") ||
					!strings.Contains(readiness, c.wantWarning) {
					t.Errorf("GET /readyz = %s, want the warnings %q", readiness, c.wantWarning)
				}

				for range 2 { // the second answer comes from the cache
					req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/gateway/check", nil)
					req.Header.Set("Authorization", "Bearer "+raw)
					res, err := http.DefaultClient.Do(req)
					if err != nil {
						t.Fatal(err)
					}
					res.Body.Close()
					if user := res.Header.Get("X-User"); res.StatusCode != http.StatusOK || user != c.user {
						t.Errorf("GET /gateway/check = %s with X-User %q, want 200 with %q", res.Status, user, c.user)
					}
				}
			})
		}
	}
}

// The header Revokd-After names writes that a check must take into account. A node, a gateway and a sidecar all ignore
// a value that is not from their cluster, and answer 503 to one above the limit of 2048 bytes, except on /gateway/open.
// All cases use one JWT, so the later ones find it in the cache.
func TestFollowersTreatInvalidRevokdAfterLikeNode(t *testing.T) {
	t.Parallel()
	domain := DomainConfig{Secret: []byte(oneSecret)}
	node := startAgent(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: domain})
	urls := map[string]string{"node": node.url}
	for kind := range followers {
		urls[kind], _ = runFollower(t, kind, node.url, GatewayConfig{Domain: domain})
	}
	claims := jwt.MapClaims{"sub": "ann", "iat": time.Now().Unix(), "exp": time.Now().Unix() + 600}
	raw := must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(oneSecret)))

	foreign, tooLong := strings.Repeat("1", 60), strings.Repeat("1", 3000)
	for _, c := range []struct {
		name, mode, after string
		status            int
		cause             string
	}{
		{name: "no Revokd-After", mode: "check", status: http.StatusOK},
		{name: "that of another cluster", mode: "check", after: foreign, status: http.StatusOK},
		{name: "too long", mode: "check", after: tooLong, status: http.StatusServiceUnavailable, cause: "after"},
		{
			name: "too long by repetition", mode: "check", after: strings.Repeat(foreign+",", 50),
			status: http.StatusServiceUnavailable, cause: "after",
		},
		{name: "too long, on a route that fails open", mode: "open", after: tooLong, status: http.StatusOK},
	} {
		for kind, url := range urls {
			req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/gateway/"+c.mode, nil))
			req.Header.Set("Authorization", "Bearer "+raw)
			if c.after != "" {
				req.Header.Set("Revokd-After", c.after)
			}
			res := must(http.DefaultClient.Do(req))
			res.Body.Close()
			if cause := res.Header.Get("X-Revokd-Cause"); res.StatusCode != c.status || cause != c.cause {
				t.Errorf("%s: the %s answers %d with the cause %q, want %d with %q",
					c.name, kind, res.StatusCode, cause, c.status, c.cause)
			}
		}
	}
}
