//go:build unix

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// revokd gateway answers as its node does, stops accepting tokens once it is stale, and reloads secrets on SIGHUP.
func TestGatewayBeside(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(n.Home, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	secret, other := write("secret", strings.Repeat("s", 32)), write("other", strings.Repeat("o", 32))
	entry := func(file string) string { return fmt.Sprintf(`{"issuers":[{"issuer":"","secret_file":%q}]}`, file) }
	issuers := write("issuers.json", entry(secret))

	mint := func(sub, file string) string {
		t.Helper()
		cmd := exec.Command(n.Program, "dev", "token", "--sub", sub, "--jwt-secret-file", file)
		cmd.Env = n.Env
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(out))
	}
	start := func(unready bool, args ...string) *agentproc.Process {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		p, err := agentproc.Start(ctx, agentproc.Config{Args: append([]string{n.Program}, args...), Env: n.Env, Dir: n.Home, Unready: unready})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	addr, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}

	// The gateway starts before its node, and becomes ready only after it.
	g := start(true, "gateway", "--follow", addr, "--api-addr", "127.0.0.1:0", "--issuers", issuers, "--max-staleness", "2s")
	status := func(path, token string) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, g.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Close = true
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		return res.StatusCode
	}
	until := func(what, path, token string, want int) {
		t.Helper()
		harness.WaitFor(t, what, func() error {
			if got := status(path, token); got != want {
				return fmt.Errorf("status %d, want %d", got, want)
			}
			return nil
		})
	}

	ann, bob := mint("ann", secret), mint("bob", secret)
	if got := status("/gateway/check", ann); got != 503 {
		t.Errorf("GET /gateway/check without a node = %d, want 503", got)
	}
	if got := status("/", ann); got != 421 {
		t.Errorf("GET / with a token = %d, want 421", got)
	}

	agent := func() *agentproc.Process {
		return start(false, "agent", "--api-addr", addr, "--issuers", issuers, "--data-dir", filepath.Join(n.Home, "data"), "--node-name", "n1")
	}
	node := agent()
	until("ready", "/readyz", "", 200)
	until("active", "/gateway/check", ann, 200)
	if _, err := harness.Client(t, node.URL).Revoke(t.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: bob}})); err != nil {
		t.Fatal(err)
	}
	until("revoked", "/gateway/check", bob, 401)

	node.Kill()
	until("the gateway is stale", "/gateway/check", ann, 503)
	if got := status("/gateway/check", bob); got != 401 {
		t.Errorf("GET /gateway/check with a revoked token and no node = %d, want 401", got)
	}
	if good, revoked := status("/gateway/open", ann), status("/gateway/open", bob); good != 200 || revoked != 401 {
		t.Errorf("GET /gateway/open without a node = %d (good token) and %d (revoked), want 200 and 401", good, revoked)
	}
	until("not ready", "/readyz", "", 503)
	agent()
	until("active again", "/gateway/check", ann, 200)

	// Replace the issuer's secret.
	write("issuers.json", entry(other))
	if err := g.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	until("the secret has gone", "/gateway/check", ann, 401)
	warns := func() bool {
		t.Helper()
		health := exec.Command(n.Program, "health", "--addr", strings.TrimPrefix(g.URL, "http://"))
		health.Env = n.Env
		out, _ := health.CombinedOutput() // the warnings are shown with any exit code
		return strings.Contains(string(out), "verified none")
	}
	for range 20 {
		status("/gateway/check", ann)
	}
	if !warns() {
		t.Error("health does not warn of a secret that has rejected 20 tokens and verified none")
	}
	until("there is another one", "/gateway/check", mint("ann", other), 200)
	if warns() {
		t.Error("health warns of a secret that has verified a token")
	}

	if err := g.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	if code, err := g.Wait(ctx); code != 0 || err != nil {
		t.Errorf("Wait after SIGTERM = %d, %v; want exit code 0; log:\n%s", code, err, g.Stderr())
	}
}
