package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// startEmptyNode starts a TLS server that answers every call with 404. It stores the request's bearer token in caller,
// or else the name in the client certificate.
func startEmptyNode(t *testing.T, cfg pki.Config, caller *atomic.Value) (addr string) {
	cfg.Clock = clock.System()
	source, err := pki.Load(cfg)
	if err != nil {
		t.Fatal(err)
	}

	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := bearer.FromHeader(r.Header.Get("Authorization"))
		if id, err := pki.PeerIdentity(*r.TLS); err == nil && name == "" {
			name = id.Name
		}
		caller.Store(name)
		http.NotFound(w, r)
	}))

	s.TLS, s.EnableHTTP2 = source.ServerConfig(), true
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// Every command that calls a node presents each kind of credential that flags can give.
func TestEveryCommandSendsItsCredential(t *testing.T) {
	t.Parallel()
	// "revokd import" needs a Redis to read from.
	const jwt = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"
	redis, stop, err := (&fakeRedis{password: "secret", keys: []redisKey{{"blacklist:" + jwt, "1", "60000"}}}).start()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()

	dir, token := t.TempDir(), bearer.New()
	// In the command lines below, DIR, JWT and REDIS are placeholders.
	words := strings.NewReplacer("DIR/", dir+string(filepath.Separator), "JWT", jwt, "REDIS", "redis://:secret@"+redis)
	run := func(line string) (code int, stdout, stderr string) {
		args := strings.Fields(line)
		for i := range args {
			args[i] = words.Replace(args[i])
		}
		return runCommand(nil, args...)
	}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// Make the credentials: a bearer token, a cluster secret and certificates.
	write("token", token)
	write("list", `{"user":"ann"}`)
	_, text, _ := run("secret new")
	write("secret", text)
	for _, line := range []string{
		"ca init --cluster c --out DIR/ca", "ca issue node n1 --ca DIR/ca --out DIR/ --host 127.0.0.1",
		"ca issue client ops --role admin --ca DIR/ca --out DIR/",
	} {
		if code, _, stderr := run(line); code != cmdutil.ExitOK {
			t.Fatalf("revokd %s: exit code %d, want 0: %s", line, code, stderr)
		}
	}
	secret, err := clustersecret.Read(filepath.Join(dir, "secret"))
	if err != nil {
		t.Fatal(err)
	}

	// Start two nodes that record who calls: one with the secret, and one with the CA.
	var caller atomic.Value
	withSecret := startEmptyNode(t, pki.Config{Derived: secret.Authorities(), Self: func() pki.Request {
		return pki.Request{Role: pki.RoleNode, Name: "n1", Hosts: []string{"127.0.0.1"}, Lifetime: time.Hour}
	}}, &caller)
	withCA := startEmptyNode(t, pki.Config{
		CA: filepath.Join(dir, "ca", "ca.crt"), Cert: filepath.Join(dir, "n1.crt"), Key: filepath.Join(dir, "n1.key"),
	}, &caller)
	flagsFor := map[string]string{ // keyed by the identity that the node should see
		"admin": "--addr " + withSecret + " --cluster-secret-file DIR/secret",
		"ops":   "--addr " + withCA + " --tls-ca DIR/ca/ca.crt --tls-cert DIR/ops.crt --tls-key DIR/ops.key",
		token:   "--addr " + withCA + " --tls-ca DIR/ca/ca.crt --token-file DIR/token",
	}

	// Run each command that has --addr with each credential.
	// These commands need arguments. One with several entries runs once with each.
	arguments := map[string][]string{
		"backup": {"DIR/backup"}, "block": {"--user ann"}, "unblock": {"--user ann"},
		"doctor":      {"JWT"},
		"blocks lift": {"00112233445566778899aabbccddeeff"},
		"check":       {"JWT"}, "explain": {"JWT"}, "rotate": {"JWT"}, "logout": {"JWT", "--user ann"},
		"revoke":   {"JWT", "--user ann --dry-run", "--from-file DIR/list"},
		"import":   {"REDIS", "REDIS --dry-run", "REDIS --check --watch 0"},
		"withdraw": {"--issuer i --kid k"}, "health": {"", "--live"}, "join": {"127.0.0.1:1"}, "members forget": {"n2"},
		"keys use": {"0011223344556677"}, "keys remove": {"0011223344556677"},
		"keys fingerprint use": {"1"}, "keys fingerprint drop": {"1"},
		"voters add": {"n2"}, "voters remove": {"n2"}, "voters accept-loss": {"n2 --yes"},
	}
	for path, cmd := range commandsByPath(NewRoot(&cmdutil.Env{})) {
		if cmd.Flags().Lookup("addr") == nil || path == "credentials new" {
			continue
		}
		if arguments[path] == nil {
			arguments[path] = []string{""}
		}
		for _, args := range arguments[path] {
			for want, flags := range flagsFor {
				caller.Store("")
				_, _, stderr := run(path + " " + args + " " + flags + " --timeout 20s --json")
				if caller.Load() != want {
					t.Errorf("revokd %s %s %s: the node saw %q, want %q: %s",
						path, args, flags, caller.Load(), want, stderr)
				}
			}
		}
	}

	// "credentials new" was skipped above because it calls no node. It uses the same flags to put the CA into its URL.
	code, _, stderr := run("credentials new --name shop --role writer --url --out DIR/url " + flagsFor["admin"])
	if u, err := nodeurl.ReadFile(filepath.Join(dir, "url")); code != cmdutil.ExitOK || err != nil ||
		u.Authorities == nil {
		t.Errorf("credentials new: exit code %d, %v, %s; want 0 and a URL with the CA", code, err, stderr)
	}
}
