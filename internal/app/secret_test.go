package app

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// writeFile writes text to a file, and returns its path.
func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Removing a secret or a caller from the cluster secret file closes exactly the connections that depend on it.
func TestRemovedSecretClosesOnlyItsConnections(t *testing.T) {
	t.Parallel()

	// Start a node in the middle of a rotation: it has two secrets, and the callers shop and blog.
	parse := func(text string) *clustersecret.File { return must(clustersecret.Parse([]byte(text))) }
	// Keep only the secret of a new file, without its default caller.
	old, _, _ := strings.Cut(clustersecret.New([16]byte{}), "app ")
	next := must(parse(old).Next())
	const callers = "app shop a\napp blog b\n"
	path := writeFile(t, filepath.Join(t.TempDir(), "secret"), old+next+callers)
	signals, logged := make(chan os.Signal), new(logtest.Buffer)
	cfg := AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), ClusterSecretFile: path, Reload: signals,
		Domain: DomainConfig{NoIssuer: true}, Logger: hclog.New(&hclog.LoggerOptions{Output: logged}), Alone: true,
	}
	clientTLS := make(chan *tls.Config, 1)
	cfg.ClientTLS = func(c *tls.Config) { clientTLS <- c }
	r := startAgent(t, cfg)
	inProcessTLS := <-clientTLS
	reloadSecret := func(text string) {
		t.Helper()
		writeFile(t, path, text)
		before := strings.Count(logged.String(), "secret file is in use")
		eventually(t, "the file is in use", func() bool {
			signals <- syscall.SIGHUP
			return strings.Count(logged.String(), "secret file is in use") > before
		})
	}

	adminTLS := func(secrets string) *tls.Config {
		return must(pki.Load(pki.Config{
			Derived: parse(secrets).Authorities(), Clock: clock.System(),
			Self: func() pki.Request { return pki.Request{Role: pki.RoleAdmin, Name: "ann", Lifetime: time.Hour} },
		})).ClientConfig("")
	}
	both := parse(old + next).AuthoritiesPEM()
	anonymous := must(pki.Load(pki.Config{CA: "url", CAText: both, Clock: clock.System()}))
	token := func(secret, name string) string { return must(parse(secret + callers).Token(name)) }
	// dial returns a function that makes a request on one connection. Its result is 0 if the connection is closed.
	dial := func(c *tls.Config) func(token string) int {
		conn := must(tls.Dial("tcp", strings.TrimPrefix(r.url, "https://"), c))
		t.Cleanup(func() { conn.Close() })
		in := bufio.NewReader(conn)
		return func(token string) int {
			url := r.url + revokdv1connect.RevocationServiceStatusProcedure
			req := must(http.NewRequest("POST", url, strings.NewReader("{}")))
			req.Header.Set("Content-Type", "application/json")
			if token != "" {
				req.Header.Set("Authorization", "Bearer "+token)
			}
			_ = req.Write(conn) // the read fails too
			res, err := http.ReadResponse(in, req)
			if err != nil {
				return 0
			}
			res.Body.Close()
			return res.StatusCode
		}
	}

	// Open a connection for each combination of credentials. One that has carried several tokens, like a proxy's, stays
	// open as long as any of them is valid.
	const closed = 0
	conns := []struct {
		name       string
		tls        *tls.Config
		tokens     []string // used before the changes; the last one also afterwards
		want       [2]int   // the status after removing blog, and after removing the old secret
		statusWith func(string) int
	}{
		{name: "old admin", tls: adminTLS(old + next), tokens: []string{""}, want: [2]int{200, closed}},
		{name: "new admin", tls: adminTLS(next + old), tokens: []string{""}, want: [2]int{200, 200}},
		{name: "old token", tokens: []string{token(old, "shop")}, want: [2]int{200, closed}},
		{name: "new token", tokens: []string{token(next, "shop")}, want: [2]int{200, 200}},
		{name: "removed caller", tokens: []string{token(next, "blog")}, want: [2]int{closed, closed}},
		{name: "switched token", tokens: []string{token(old, "shop"), token(next, "shop")}, want: [2]int{200, 200}},
		{name: "proxy", tokens: []string{token(next, "shop"), token(next, "blog")}, want: [2]int{401, 401}},
		{name: "both", tls: adminTLS(old + next), tokens: []string{"", token(next, "shop")}, want: [2]int{200, closed}},
	}
	for i := range conns {
		c := &conns[i]
		if c.tls == nil {
			c.tls = anonymous.ClientConfig("")
		}
		c.statusWith = dial(c.tls)
		for _, token := range c.tokens {
			if got := c.statusWith(token); got != 200 {
				t.Fatalf("%s: status %d before any removal, want 200", c.name, got)
			}
		}
	}
	unused := dial(adminTLS(old + next))

	// A gateway check needs no role, so only the handshake ties this connection to the old secret.
	gateway := must(tls.Dial("tcp", strings.TrimPrefix(r.url, "https://"), adminTLS(old+next)))
	defer gateway.Close()
	fmt.Fprint(gateway, "GET /gateway/check HTTP/1.1\r\nHost: n1\r\n\r\n")
	must(gateway.Read(make([]byte, 1)))

	// First remove the caller blog, and then the old secret.
	for step, text := range []string{next + old + "app shop a\n", next + "app shop a\n"} {
		reloadSecret(text)
		for _, c := range conns {
			if got := c.statusWith(c.tokens[len(c.tokens)-1]); got != c.want[step] {
				t.Errorf("%s, step %d: status %d, want %d", c.name, step, got, c.want[step])
			}
		}
	}
	if got := unused(""); got != closed {
		t.Errorf("the first request on a connection opened with the old secret gets %d, want it closed", got)
	}
	_ = gateway.SetDeadline(time.Now().Add(30 * time.Second)) // an error means that it is closed
	if _, err := io.ReadAll(gateway); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection of a gateway with the old secret is open, want it closed")
	}

	// The client in the node's process has followed the change, and is limited like an application.
	transport := &http.Transport{TLSClientConfig: inProcessTLS}
	defer transport.CloseIdleConnections()
	service := revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: transport}, r.url)
	revoke := func(who *revokdv1.Who) error {
		req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: who}}
		_, err := service.Revoke(t.Context(), connect.NewRequest(req))
		return err
	}
	wait.ForSuccess(t, 30*time.Second, "the in-process client can log a user out", func() error {
		return revoke(&revokdv1.Who{User: "ann"})
	})
	if err := revoke(&revokdv1.Who{Tenant: "acme"}); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("Revoke of a tenant = %v, want permission_denied", err)
	}
	if strings.Contains(logged.String(), "about to expire") {
		t.Errorf("the log warns about self-issued certificates, want no warning:\n%s", logged)
	}
}

// withAgent runs an agent that keeps its revocations on disk, calls use once it is ready, and stops it. use gets a
// client of its API, which has TLS only with a cluster secret.
func withAgent(t *testing.T, cfg AgentConfig, use func(revokdv1connect.RevocationServiceClient)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	scheme, transport := "http://", new(http.Transport)
	if cfg.ClusterSecretFile != "" {
		scheme, cfg.ClientTLS = "https://", func(c *tls.Config) { transport.TLSClientConfig = c }
	}
	listening, done := make(chan string, 1), make(chan error, 1)
	cfg.Listening = func(addr string) { listening <- addr }
	go func() {
		defer close(listening)
		done <- Agent(ctx, cfg)
	}()
	defer func() {
		transport.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil {
			t.Fatalf("Agent() = %v, want nil", err)
		}
	}()

	if addr, ok := <-listening; ok {
		client := &http.Client{Transport: transport}
		eventually(t, "the node is ready", func() bool {
			res, err := client.Get(scheme + addr + "/readyz")
			return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
		})
		use(revokdv1connect.NewRevocationServiceClient(client, scheme+addr))
	}
}

// A former single node that enters a cluster with a secret keeps its name and its revocations. ValidateConfig refuses
// another name, under which it would start empty, and a secret with another fingerprint key, with which its stored
// revocations would no longer match.
func TestFormerSingleNodeMustJoinWithItsNameAndKey(t *testing.T) {
	t.Parallel()

	// Run a single node, which generates its key.
	dir := t.TempDir()
	alone := AgentConfig{
		NodeName: "former-host", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true},
	}
	issued := time.Now().Unix() - 60
	withAgent(t, alone, func(api revokdv1connect.RevocationServiceClient) {
		req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: &revokdv1.Who{User: "ann"}}}
		must(api.Revoke(t.Context(), connect.NewRequest(req)))
	})
	keyFile := filepath.Join(dir, "former-host", generatedKeyFile)
	key := must(ReadKey(keyFile))

	for _, c := range []struct {
		name, wantErr string   // --node-name, and part of the error
		key           [16]byte // the fingerprint key in the secret; zero: a random one
	}{
		{key: key},
		{wantErr: "secret new --key-file " + shellQuote(keyFile), key: [16]byte{}},
		{name: "n1", wantErr: "Use --node-name former-host", key: key},
	} {
		cfg := alone
		cfg.NodeName, cfg.Cluster = c.name, joinConfig("127.0.0.1:1")
		cfg.ClusterSecretFile = writeFile(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New(c.key))
		if _, err := ValidateConfig(cfg); !isWantedError(err, c.wantErr) {
			t.Errorf("ValidateConfig() with the name %q = %v, want %q", c.name, err, c.wantErr)
		}
		if err := cfg.validate(); err == nil && cfg.NodeName != "former-host" {
			t.Errorf("validate() chooses the name %s, want former-host", cfg.NodeName)
		}
	}

	// As the first voter of a cluster, it still has its revocation.
	member := alone
	member.NodeName, member.Cluster = "", joinConfig()
	member.Cluster.BootstrapExpect = 1
	member.ClusterSecretFile = writeFile(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New(key))
	withAgent(t, member, func(api revokdv1connect.RevocationServiceClient) {
		payload := fmt.Appendf(nil, `{"sub":"ann","iat":%d,"exp":%d}`, issued, issued+3600)
		req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}}
		got := must(api.Check(t.Context(), connect.NewRequest(req))).Msg
		if got.GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
			t.Errorf("Check() of a token that the single node has revoked = %v, want VERDICT_REVOKED", got)
		}
	})
}

// A node that is restarted with a different cluster secret fails, and says that its directory may be removed if it was
// never ready. That happens to new nodes if the first secret lacked the key of the single node that they join.
func TestRestartWithAnotherSecretFailsWithAdvice(t *testing.T) {
	t.Parallel()
	cfg := AgentConfig{
		NodeName: "b", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: DomainConfig{NoIssuer: true}, Alone: true,
	}
	// start runs the node briefly, each time with a new secret.
	start := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cfg.Listening = func(string) { cancel() }
		cfg.ClusterSecretFile = writeFile(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New([16]byte{}))
		return Agent(ctx, cfg)
	}
	if err := start(); err != nil {
		t.Fatal(err)
	}

	want := "If the node has never been ready, remove " + shellQuote(filepath.Join(cfg.DataDir, "b"))
	if err := start(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Agent() with another secret = %v, want an error with %q", err, want)
	}
}

// Earlier releases kept the values of Redis keys in a file. A node migrates them and deletes the file even without
// --redis-addr, because other nodes may serve Redis.
func TestOldRedisValuesFileIsRemovedWithoutRedisAddr(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// In base64, the file says that keys with the prefix "bl:" have the value "true".
	file := writeFile(t, filepath.Join(dir, "n1", redisValuesFile), `[{"Prefix":"Ymw6","Value":"dHJ1ZQ=="}]`)
	cfg := AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true}}
	withAgent(t, cfg, func(revokdv1connect.RevocationServiceClient) {
		eventually(t, "the file is gone", func() bool { _, err := os.Stat(file); return err != nil })
	})

	// Without the migrated value, the key would read as "1".
	banner := new(logtest.Buffer)
	cfg.Stdout, cfg.Edge.Redis.Addr = banner, "127.0.0.1:0"
	withAgent(t, cfg, func(revokdv1connect.RevocationServiceClient) {
		redis := apitest.DialRedis(t, regexp.MustCompile(`Redis +(\S+)`).FindStringSubmatch(banner.String())[1])
		redis.Do("REVOKD.REVOKE", "ID", "later")
		if got := redis.Do("GET", "bl:later"); got != `"true"` {
			t.Errorf(`GET bl:later = %s, want "true"`, got)
		}
	})
}

// The node rereads its credentials file. The status has a note if the file was refused, or if a token or the node's
// certificate expires within 30 days.
func TestStatusWarnsOfBadOrExpiringCredentials(t *testing.T) {
	t.Parallel()
	logged, now := new(logtest.Buffer), time.Now()
	path := writeFile(t, filepath.Join(t.TempDir(), "credentials"), "")
	a := &agent{cfg: AgentConfig{
		NodeName: "n1", CredentialsFile: path, TLS: issueCertificates(t, "prod", "n1")["n1"],
		Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
	}}
	a.reloader = a.newReloader()
	a.node = idleNode(t)
	a.verifier = withSecret(DomainConfig{}).verifier(t)
	if err := errors.Join(a.loadTLS(), a.readCredentials(&a.auth)); err != nil {
		t.Fatal(err)
	}
	a.edge = &edge.Edge{Server: must(server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now})}))}
	// entry returns the YAML for a bearer token that expires in the given number of days.
	entry := func(token, name string, days time.Duration) string {
		end := now.Add(days*24*time.Hour + time.Hour)
		e := must(access.NewEntry(strings.Repeat(token, 30), name, pki.RoleReader, nil, 0, 0, end, now))
		return string(must(e.YAML()))
	}

	// Each case replaces the file of the previous one. A refused file leaves the former tokens valid.
	for _, c := range []struct {
		file, wantNote string
		wantTokens     int
	}{
		{file: "tokens:\n" + entry("a", "shop", 31), wantTokens: 1},
		{
			file:     "tokens:\n" + entry("a", "shop", 29),
			wantNote: "expiry: the token or certificate of shop (reader) expires in 29", wantTokens: 1,
		},
		{file: "tokens:\n" + entry("a", "shop", 3) + entry("b", "shop", 90), wantTokens: 2},
		{file: "tokens: [", wantNote: "access_file: a changed file cannot be used", wantTokens: 2},
		{file: "\n", wantNote: "access_file:", wantTokens: 2},
		{file: "tokens:\n" + entry("a", "shop", -2), wantTokens: 0},
		// A file that drops a caller's restrictions is refused, because it may be only half written.
		{file: "tokens:\n" + entry("a", "shop", 90) + "  grants: [{iss: a}]\n", wantTokens: 1},
		{file: "tokens:\n" + entry("a", "shop", 90), wantNote: "access_file:", wantTokens: 1},
		{file: "certificates:\n- name: till\n  actions: [logout]\n", wantTokens: 0},
		{file: "certificates:\n- name: till\n", wantNote: "access_file:", wantTokens: 0},
		{file: "tokens:\n" + entry("a", "shop", 90), wantNote: "access_file:", wantTokens: 0},
	} {
		writeFile(t, path, c.file)
		// The reloader applies a change at the second poll that sees it.
		a.reloader.poll(t.Context())
		a.reloader.poll(t.Context())
		notes := notesOf(a.conditions, a.reloader.conditions)
		got := a.edge.Guard.Credentials().Tokens(now)
		if got != c.wantTokens || (notes == "") != (c.wantNote == "") || !strings.HasPrefix(notes, c.wantNote) {
			t.Errorf("after loading %q: %d tokens and the notes %q, want %d and %q",
				c.file, got, notes, c.wantTokens, c.wantNote)
		}
	}

	// The node's certificate is valid for a year.
	for days, want := range map[time.Duration]string{
		334: "", 336: "expires in 28 days", 337: "expires in 27 days", 364: "within 24 hours", 366: "has expired",
	} {
		got := notesOf(func(l *health.List) { a.expiryConditions(l, now.Add(days*24*time.Hour+time.Hour)) })
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("expiryConditions() after %d days = %q, want %q", days, got, want)
		}
	}
}

// chooseOwnAddr prefers an address of the machine that is among the seeds (the addresses of --join), and then the
// source address of the route to them. It returns loopback only if all seeds are known to be there. "invalid IP" is
// the zero Addr, which means that it cannot choose yet.
func TestChooseOwnAddrPrefersSeedThenRoute(t *testing.T) {
	t.Parallel()
	route := func(netip.Addr) netip.Addr { return netip.MustParseAddr("10.0.0.9") }
	for _, c := range []struct {
		name, seeds string
		allResolved bool
		want        string
	}{
		{name: "listed", seeds: "10.0.0.2 10.0.0.1", allResolved: true, want: "10.0.0.1"},
		{name: "own name on loopback", seeds: "127.0.1.1 10.0.0.2", allResolved: true, want: "10.0.0.9"},
		{name: "others not in DNS yet", seeds: "127.0.1.1", allResolved: false, want: "invalid IP"},
		{name: "all on loopback", seeds: "127.0.0.1", allResolved: true, want: "127.0.0.1"},
	} {
		got := chooseOwnAddr(parseIPs(c.seeds), c.allResolved, parseIPs("127.0.0.1 172.17.0.1 10.0.0.9 10.0.0.1"),
			route)
		if got.String() != c.want {
			t.Errorf("%s: chooseOwnAddr() = %s, want %s", c.name, got, c.want)
		}
	}
}
