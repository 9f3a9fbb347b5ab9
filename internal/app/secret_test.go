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
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func save(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Removing a secret or a caller closes exactly the connections that rest on it.
func TestRemovalClosesConnections(t *testing.T) {
	t.Parallel()
	parse := func(text string) *clustersecret.File { return must(clustersecret.Parse([]byte(text))) }
	old, _, _ := strings.Cut(clustersecret.New([16]byte{}), "app ")
	next := must(parse(old).Next())
	const callers = "app shop a\napp blog b\n"
	path := save(t, filepath.Join(t.TempDir(), "secret"), old+next+callers)
	signals, logged := make(chan os.Signal), new(lockedBuffer)
	cfg := AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), ClusterSecretFile: path, Reload: signals,
		Domain: DomainConfig{NoIssuer: true}, Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
	}
	told := make(chan *tls.Config, 1)
	cfg.ClientTLS = func(c *tls.Config) { told <- c }
	r := run(t, cfg)
	own := <-told
	change := func(text string) {
		t.Helper()
		save(t, path, text)
		before := strings.Count(logged.String(), "secret file is in use")
		eventually(t, "the file is in use", func() bool {
			signals <- syscall.SIGHUP
			return strings.Count(logged.String(), "secret file is in use") > before
		})
	}

	admin := func(secrets string) *tls.Config {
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
	conns := []struct {
		name   string
		tls    *tls.Config
		tokens []string // used before the changes; the last one also afterwards
		want   [2]int   // after blog is removed, and after the old secret is
		ask    func(string) int
	}{
		{name: "old admin", tls: admin(old + next), tokens: []string{""}, want: [2]int{200, 0}},
		{name: "new admin", tls: admin(next + old), tokens: []string{""}, want: [2]int{200, 200}},
		{name: "old token", tokens: []string{token(old, "shop")}, want: [2]int{200, 0}},
		{name: "new token", tokens: []string{token(next, "shop")}, want: [2]int{200, 200}},
		{name: "removed caller", tokens: []string{token(next, "blog")}, want: [2]int{0, 0}},
		{name: "switched token", tokens: []string{token(old, "shop"), token(next, "shop")}, want: [2]int{200, 200}},
		{name: "proxy", tokens: []string{token(next, "shop"), token(next, "blog")}, want: [2]int{401, 401}},
		{name: "both", tls: admin(old + next), tokens: []string{"", token(next, "shop")}, want: [2]int{200, 0}},
	}
	for i := range conns {
		c := &conns[i]
		if c.tls == nil {
			c.tls = anonymous.ClientConfig("")
		}
		c.ask = dial(c.tls)
		for _, token := range c.tokens {
			if got := c.ask(token); got != 200 {
				t.Fatalf("%s: status %d", c.name, got)
			}
		}
	}
	unused := dial(admin(old + next))
	// A gateway's question has no roles, so nothing authorizes it.
	gateway := must(tls.Dial("tcp", strings.TrimPrefix(r.url, "https://"), admin(old+next)))
	defer gateway.Close()
	fmt.Fprint(gateway, "GET /gateway/check HTTP/1.1\r\nHost: n1\r\n\r\n")
	must(gateway.Read(make([]byte, 1)))
	for step, text := range []string{next + old + "app shop a\n", next + "app shop a\n"} {
		change(text)
		for _, c := range conns {
			if got := c.ask(c.tokens[len(c.tokens)-1]); got != c.want[step] {
				t.Errorf("%s, step %d: status %d, want %d", c.name, step, got, c.want[step])
			}
		}
	}
	if got := unused(""); got != 0 {
		t.Errorf("a connection that was opened before the removal, and used after it: status %d", got)
	}
	_ = gateway.SetDeadline(time.Now().Add(30 * time.Second)) // an error means that it is closed
	if _, err := io.ReadAll(gateway); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection of a gateway with the old secret is still open")
	}

	// The client in the node's process has followed the change, and is limited like an application.
	transport := &http.Transport{TLSClientConfig: own}
	defer transport.CloseIdleConnections()
	service := revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: transport}, r.url)
	revoke := func(who *revokdv1.Who) error {
		req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: who}}
		_, err := service.Revoke(t.Context(), connect.NewRequest(req))
		return err
	}
	eventually(t, "it logs a user out", func() bool { return revoke(&revokdv1.Who{User: "ann"}) == nil })
	if err := revoke(&revokdv1.Who{Tenant: "acme"}); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("the revocation of a tenant: %v", err)
	}
	if strings.Contains(logged.String(), "about to expire") {
		t.Errorf("self-issued certificates cause a warning:\n%s", logged)
	}
}

// A node never starts empty beside the data of a single node, or with a secret that cannot read that data.
func TestSecretKeepsData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	alone := AgentConfig{
		NodeName: "former-host", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true},
	}
	ctx, cancel := context.WithCancel(t.Context())
	alone.Listening = func(string) { cancel() }
	if err := Agent(ctx, alone); err != nil {
		t.Fatal(err)
	}
	keyFile := filepath.Join(dir, "former-host", ownKeyFile)
	key := must(ReadKey(keyFile))
	for _, c := range []struct {
		name, want string
		key        [16]byte
	}{
		{"", "", key},
		{"", "secret new --key-file " + shellQuote(keyFile), [16]byte{}},
		{"n1", "Use --node-name former-host", key},
	} {
		cfg := alone
		cfg.NodeName, cfg.Cluster = c.name, gossip("127.0.0.1:1")
		cfg.ClusterSecretFile = save(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New(c.key))
		if _, err := ValidateConfig(cfg); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("node %q: got %v, want %q", c.name, err, c.want)
		}
		if err := cfg.validate(); err == nil && cfg.NodeName != "former-host" {
			t.Errorf("the node calls itself %s", cfg.NodeName)
		}
	}
}

// The new nodes of a growing cluster may have run with a secret that the single node then refused.
func TestAdviceForAnotherSecret(t *testing.T) {
	t.Parallel()
	cfg := AgentConfig{
		NodeName: "b", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: DomainConfig{NoIssuer: true},
	}
	start := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cfg.Listening = func(string) { cancel() }
		cfg.ClusterSecretFile = save(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New([16]byte{}))
		return Agent(ctx, cfg)
	}
	if err := start(); err != nil {
		t.Fatal(err)
	}
	want := "If the node has never been ready, remove " + shellQuote(filepath.Join(cfg.DataDir, "b"))
	if err := start(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// A single node that starts empty beside the files of an earlier run says so, as after a restore to another directory.
func TestLostJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct {
		name   string
		remove []string
		warns  bool
	}{
		{"first start", nil, false},
		{"second start", nil, false},
		{"only the key is left", []string{journalDir, auditDir}, true},
		{"only the audit is left", []string{journalDir, ownKeyFile}, true},
	} {
		for _, name := range c.remove {
			if err := os.RemoveAll(filepath.Join(dir, "n1", name)); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		logged, addr, done := new(lockedBuffer), make(chan string, 1), make(chan error, 1)
		go func() {
			defer close(addr)
			done <- Agent(ctx, AgentConfig{
				NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true},
				Logger: hclog.New(&hclog.LoggerOptions{Output: logged}), Listening: func(at string) { addr <- at },
			})
		}()
		if at, ok := <-addr; ok {
			res := must(http.Get("http://" + at + "/readyz"))
			ready := string(must(io.ReadAll(res.Body)))
			res.Body.Close()
			service := revokdv1connect.NewRevocationServiceClient(http.DefaultClient, "http://"+at)
			status := must(service.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))).Msg.String()
			for where, text := range map[string]string{"readiness": ready, "status": status, "log": logged.String()} {
				if strings.Contains(text, "the journal was missing") != c.warns {
					t.Errorf("%s: the %s has: %s", c.name, where, text)
				}
			}
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
	}
}

// Other nodes may serve Redis, so the values of an earlier release move into the records of a node that does not.
func TestRedisValuesMoveWithoutRedis(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := save(t, filepath.Join(dir, "n1", redisValuesFile), `[{"Prefix":"Ymw6","Value":"dHJ1ZQ=="}]`)
	run(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true}})
	eventually(t, "the file is gone", func() bool { _, err := os.Stat(file); return err != nil })
}

// The credentials follow their file, and the status and the log say what is wrong with it or expires soon.
func TestRereadAndExpiry(t *testing.T) {
	t.Parallel()
	logged, now := new(lockedBuffer), time.Now()
	path := save(t, filepath.Join(t.TempDir(), "credentials"), "")
	a := &agent{cfg: AgentConfig{
		NodeName: "n1", CredentialsFile: path, TLS: certificates(t, "prod", "n1")["n1"],
		Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
	}}
	a.reloader, a.node, a.verifier = a.newReloader(), idleNode(t), withSecret(DomainConfig{}).verifier(t)
	if err := errors.Join(a.loadTLS(), a.readCredentials(&a.auth)); err != nil {
		t.Fatal(err)
	}
	a.edge = &edge.Edge{Server: must(server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now})}))}
	entry := func(token, name string, days time.Duration) string {
		end := now.Add(days*24*time.Hour + time.Hour)
		e := must(access.NewEntry(strings.Repeat(token, 30), name, pki.RoleReader, nil, 0, 0, end, now))
		return string(must(e.YAML()))
	}
	for _, c := range []struct {
		file, note string
		tokens     int
	}{
		{"tokens:\n" + entry("a", "shop", 31), "", 1},
		{"tokens:\n" + entry("a", "shop", 29), "expiry: the token or certificate of shop (reader) expires in 29", 1},
		{"tokens:\n" + entry("a", "shop", 3) + entry("b", "shop", 90), "", 2},
		{"tokens: [", "access_file: a changed file cannot be used", 2},
		{"\n", "access_file:", 2},
		{"tokens:\n" + entry("a", "shop", -2), "", 0},
		// A file that is cut off must not widen anybody's rights.
		{"tokens:\n" + entry("a", "shop", 90) + "  grants: [{iss: a}]\n", "", 1},
		{"tokens:\n" + entry("a", "shop", 90), "access_file:", 1},
		{"certificates:\n- name: till\n  actions: [logout]\n", "", 0},
		{"certificates:\n- name: till\n", "access_file:", 0},
		{"tokens:\n" + entry("a", "shop", 90), "access_file:", 0},
	} {
		save(t, path, c.file)
		a.reloader.poll(t.Context())
		a.reloader.poll(t.Context())
		notes := notesOf(a.conditions, a.reloader.conditions)
		got := a.edge.Guard.Credentials().Tokens(now)
		if got != c.tokens || (notes == "") != (c.note == "") || !strings.HasPrefix(notes, c.note) {
			t.Errorf("%s: %d tokens, notes %q", c.file, got, notes)
		}
	}

	for days, want := range map[time.Duration]string{
		334: "", 336: "expires in 28 days", 337: "expires in 27 days", 364: "within 24 hours", 366: "has expired",
	} {
		got := notesOf(func(l *health.List) { a.expiryConditions(l, now.Add(days*24*time.Hour+time.Hour)) })
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("after %d days: got %s, want %s", days, got, want)
		}
	}
}

func TestOwnAddr(t *testing.T) {
	t.Parallel()
	route := func(netip.Addr) netip.Addr { return netip.MustParseAddr("10.0.0.9") }
	for _, c := range []struct {
		name, seeds string
		complete    bool
		want        string
	}{
		{"listed", "10.0.0.2 10.0.0.1", true, "10.0.0.1"},
		{"own name on loopback", "127.0.1.1 10.0.0.2", true, "10.0.0.9"},
		{"others not in DNS yet", "127.0.1.1", false, "invalid IP"},
		{"all on loopback", "127.0.0.1", true, "127.0.0.1"},
	} {
		got := ownAddr(parseIPs(c.seeds), c.complete, parseIPs("127.0.0.1 172.17.0.1 10.0.0.9 10.0.0.1"), route)
		if got.String() != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestLostJournalInCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, auditDir), 0o700); err != nil {
		t.Fatal(err)
	}
	for voters, want := range map[int]bool{1: true, 3: false} {
		a := &agent{dir: dir}
		a.cfg.Cluster.BootstrapExpect = voters
		if got := a.lostJournal(); got != want {
			t.Errorf("--bootstrap-expect %d: %v", voters, got)
		}
	}
}
