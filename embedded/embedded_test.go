package embedded

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.opentelemetry.io/otel"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/testkit/leaktest"
)

// runInstance is set if TestThreeInstances has started this binary as a child process. It runs a service and then
// exits.
var runInstance func()

func TestMain(m *testing.M) {
	if runInstance != nil {
		runInstance()
	}
	os.Exit(leaktest.Run(m))
}

var jwtSecret = []byte("0123456789abcdef0123456789abcdef")

// sign returns a token that lives three days.
func sign(user string) string {
	now := time.Now().Unix()
	claims := jwt.MapClaims{"sub": user, "jti": user, "iat": now, "exp": now + 3*86400}
	raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(jwtSecret) // HMAC cannot fail
	return raw
}

// singleNodeConfig returns the configuration of a single instance.
func singleNodeConfig(t *testing.T) Config {
	cfg := Config{
		ClusterSecretFile: filepath.Join(t.TempDir(), "cluster.secret"), DataDir: t.TempDir(), Alone: true, Name: "a",
		APIAddr: "127.0.0.1:0", JWTSecret: jwtSecret, Slog: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	if err := os.WriteFile(cfg.ClusterSecretFile, []byte(clustersecret.New([16]byte{})), 0o600); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// start starts a node that is closed when the test ends, and waits until it is ready if cfg.Alone is set. verify
// checks a token with the node's client.
func start(t *testing.T, cfg Config) (n *Node, verify func(token string) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel() // must not stop the node
	n, err := Start(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})

	if cfg.Alone {
		if err := n.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}

	v, err := revokdauth.New(n.Client, revokdauth.Config{Secret: jwtSecret})
	if err != nil {
		t.Fatal(err)
	}
	return n, func(token string) error {
		_, err := v.Verify(t.Context(), token)
		return err
	}
}

// Start fails if JWTSecretFile does not exist. Otherwise the node verifies logouts with the secret in that file,
// without its line ending.
func TestNodeVerifiesLogoutsWithJWTSecretFile(t *testing.T) {
	t.Parallel()
	cfg := singleNodeConfig(t)
	cfg.JWTSecret, cfg.JWTSecretFile = nil, filepath.Join(t.TempDir(), "secret.txt")
	if _, err := Start(t.Context(), cfg); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Start without the file = %v, want os.ErrNotExist", err)
	}

	if err := os.WriteFile(cfg.JWTSecretFile, fmt.Appendf(nil, "%s\r\n", jwtSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	n, _ := start(t, cfg)
	if _, err := n.Logout(t.Context(), sign("alice")); err != nil {
		t.Errorf("Logout = %v, want nil", err)
	}
}

// With NoIssuer a node starts without a key, logs out by id, and says what the logout of a bare token needs.
func TestNodeWithoutKey(t *testing.T) {
	t.Parallel()
	cfg := singleNodeConfig(t)
	cfg.NoIssuer = true
	if _, err := Start(t.Context(), cfg); !errors.Is(err, client.ErrConfig) {
		t.Errorf("Start with NoIssuer and a secret = %v, want ErrConfig", err)
	}

	cfg.JWTSecret = nil
	n, verify := start(t, cfg)
	alice := sign("alice")
	if _, err := n.Logout(t.Context(), alice); err == nil || !strings.Contains(err.Error(), "no key") {
		t.Errorf("Logout without a statement = %v, want an error about the missing key", err)
	}
	if _, err := n.RevokeWho(t.Context(), client.Who{User: "alice"}); err != nil || verify(alice) == nil {
		t.Errorf("RevokeWho = %v, want nil and a revoked token", err)
	}
}

// A node serves logouts and metrics until Close, reports ErrStopped afterwards, and keeps its revocations across a
// restart.
func TestNodeServesUntilCloseAndKeepsRevocations(t *testing.T) {
	t.Parallel()
	cfg := singleNodeConfig(t)
	n, verify := start(t, cfg)
	alice, bob := sign("alice"), sign("bob")
	if _, err := n.Logout(t.Context(), alice); err != nil {
		t.Fatal(err)
	}

	// While it runs, the service may not revoke all tokens, the data directory is locked, and there are metrics.
	everything := client.Confirm(func(client.Confirmation) bool { return true })
	if _, err := n.Revoke(t.Context(), client.Match{}, everything); err == nil {
		t.Error("Revoke of all tokens = nil, want an error")
	}
	if _, err := Start(t.Context(), cfg); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Start of a second node in the same directory = %v, want ErrUnavailable", err)
	}
	families, err := n.Gather()
	if text := fmt.Sprint(families); err != nil || !strings.Contains(text, "revokd_records") {
		t.Errorf("Gather = %.200s, %v; want revokd_records among the metrics", text, err)
	}

	// After Close, checks have no answer.
	if err := errors.Join(n.Err(), n.Close()); err != nil {
		t.Fatalf("Err and Close of a running node = %v, want nil", err)
	}
	<-n.Done()
	if !errors.Is(n.Err(), ErrStopped) || !errors.Is(n.Ready(t.Context()), ErrStopped) {
		t.Errorf("after Close: Err = %v, Ready = %v; want ErrStopped from both", n.Err(), n.Ready(t.Context()))
	}
	if err := verify(bob); !errors.Is(err, client.ErrUnknown) {
		t.Errorf("Verify after Close = %v, want ErrUnknown", err)
	}

	// After a restart, alice is still logged out.
	_, verify = start(t, cfg)
	if revoked, good := verify(alice), verify(bob); !errors.Is(revoked, client.ErrRevoked) || good != nil {
		t.Errorf("Verify after a restart = %v for alice and %v for bob, want ErrRevoked and nil", revoked, good)
	}
}

// An embedded node does not suggest --app-network in its log, as an agent on loopback in a container does. That flag
// cannot be combined with a cluster secret.
func TestLogSuggestsNoAppNetwork(t *testing.T) {
	t.Parallel()
	var logged strings.Builder
	cfg := singleNodeConfig(t)
	cfg.Slog = slog.New(slog.NewTextHandler(&logged, nil))
	n, _ := start(t, cfg)

	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(logged.String(), "--app-network") {
		t.Errorf("the log mentions --app-network, want no such advice:\n%s", logged.String())
	}
}

// Start does not wait for the other instances. Checks are Unknown without them, and Ready says why.
func TestStartDoesNotWaitForOtherInstances(t *testing.T) {
	t.Parallel()
	// Join gets an address that accepts connections, but is not a node.
	notANode, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := singleNodeConfig(t)
	cfg.Alone, cfg.GossipAddr = false, "127.0.0.1:0"
	cfg.Join, cfg.FirstVoters = []string{notANode.Addr().String()}, []string{"a", "b", "c"}
	n, verify := start(t, cfg)
	defer notANode.Close()

	if err := verify(sign("alice")); !errors.Is(err, client.ErrUnknown) {
		t.Errorf("Verify without the other instances = %v, want ErrUnknown", err)
	}

	// With a canceled context, Ready returns at once with the reason why the node is not ready.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err = n.Ready(ctx)
	if !errors.Is(err, context.Canceled) || !errors.Is(err, client.ErrUnavailable) ||
		!strings.Contains(err.Error(), "not ready: ") || strings.Contains(err.Error(), "--") {
		t.Errorf("Ready = %v, want Canceled and ErrUnavailable, with a reason that names no flag", err)
	}
}

// Start returns ErrConfig for a missing or invalid setting, and names the field. Each key of the table is a text that
// the error must contain.
func TestStartRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	join := func(hosts ...string) func(*Config) { return func(c *Config) { c.Alone, c.Join = false, hosts } }
	for want, change := range map[string]func(*Config){
		"ClusterSecretFile: missing": func(c *Config) { c.ClusterSecretFile = "" },
		"ClusterSecretFile: ":        func(c *Config) { c.ClusterSecretFile += ".absent" },
		"DataDir: missing":           func(c *Config) { c.DataDir = "" },
		"exactly one of JWTSecret":   func(c *Config) { c.JWTSecret = []byte{} },
		"JWTPublicKey":               func(c *Config) { c.JWTSecret, c.JWTPublicKey = nil, "no PEM" },
		"TokenLifetime: out of":      func(c *Config) { c.TokenLifetime = -time.Hour },
		"Name: malformed":            func(c *Config) { c.Name = "a/b" },
		"Alone: conflict":            func(c *Config) { c.Join = []string{"127.0.0.1"} },
		"Join: missing":              join(),
		"Join: missing: list":        join(""), // as from an environment variable that is not set
		"too few":                    join("127.0.0.1", "127.0.0.2"),
		"FirstVoters: missing":       join("dns+localhost"),
	} {
		cfg := singleNodeConfig(t)
		change(&cfg)
		_, err := Start(t.Context(), cfg)
		if !errors.Is(err, client.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("Start = %v, want ErrConfig with %s", err, want)
		}
	}
}

// The client gets the address of its own node first, and then each host of Join at the API port. Duplicates and SRV
// lookups are left out.
func TestClientAddrsListOwnNodeAndJoinHosts(t *testing.T) {
	cfg := Config{Join: []string{"a", "b:8000", "::1", "[fd00::2]:7956", "127.0.0.1:1", "dns+shop", "dnssrv+shop"}}
	want := []string{"127.0.0.1:7950", "a:7950", "b:7950", "[::1]:7950", "[fd00::2]:7950", "dns+shop:7950"}
	if got := cfg.clientAddrs("[::]:7950"); !slices.Equal(got, want) {
		t.Errorf("clientAddrs = %v, want %v", got, want)
	}
}

// processState describes what a library must leave alone.
func processState(t *testing.T) string {
	t.Helper()
	slack := timerSlack(t)
	stacks := make([]byte, 1<<20)
	handlesSignals := strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "os/signal.")
	return fmt.Sprintf("memory %d, procs %d, slack %s, signals %t %t, logs %p %p, http %p %p, otel %p %p",
		debug.SetMemoryLimit(-1), runtime.GOMAXPROCS(0), slack, handlesSignals, signal.Ignored(syscall.SIGPIPE),
		slog.Default(), log.Writer(), http.DefaultTransport, http.DefaultClient,
		otel.GetErrorHandler(), otel.GetTracerProvider())
}

// Neither the import nor a running node changes the process, even if its environment asks an agent to. A rule in
// internal/testkit/archtest keeps out the packages that could, such as the Prometheus client with its global registry.
func TestProcessIsLeftAlone(t *testing.T) {
	// Set variables that the revokd command would act on: they turn on tracing, or make its start fail.
	var spans atomic.Int32
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { spans.Add(1) }))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
	t.Setenv("NOTIFY_SOCKET", "malformed, which stops an agent")
	t.Setenv("REVOKD_URL", "malformed, which stops a client")

	before := processState(t)
	n, _ := start(t, singleNodeConfig(t))
	if _, err := n.Logout(t.Context(), sign("alice")); err != nil {
		t.Fatal(err)
	}

	// The global settings are unchanged, the default mux is empty, and no trace is exported.
	if now := processState(t); now != before {
		t.Errorf("the process state with a running node is\n%s\nwant it unchanged:\n%s", now, before)
	}
	for _, path := range []string{"/", "/debug/pprof/", "/debug/vars", "/debug/requests", "/debug/events", "/metrics"} {
		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, path, nil)); pattern != "" {
			t.Errorf("the default mux serves %s with the pattern %q, want no handler", path, pattern)
		}
	}
	if err := n.Close(); err != nil || spans.Load() > 0 { // an exporter would send its spans at the end
		t.Errorf("Close = %v after %d exports of spans, want nil and none", err, spans.Load())
	}
}

// A logout is stored even if its context is canceled and the node is closed right after the call.
func TestCloseWaitsForLogouts(t *testing.T) {
	t.Parallel()
	cfg, token := singleNodeConfig(t), sign("ann")
	n, _ := start(t, cfg)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _ = n.Logout(ctx, token)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	_, verify := start(t, cfg)
	if err := verify(token); !errors.Is(err, client.ErrRevoked) {
		t.Errorf("Verify after a restart = %v, want ErrRevoked", err)
	}
}
