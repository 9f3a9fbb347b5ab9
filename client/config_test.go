package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/revocation"
)

// newAuthority makes certificates of a cluster.
func newAuthority(t *testing.T, cluster string) func(pki.Request) pki.Issued {
	t.Helper()
	dir := t.TempDir()
	ca, err := pki.Create(filepath.Join(dir, "ca"), cluster, 0, false, time.Now())
	if err != nil {
		t.Fatalf("pki.Create: %v", err)
	}
	return func(r pki.Request) pki.Issued {
		t.Helper()
		files, err := ca.Issue(dir, r, false, time.Now())
		if err != nil {
			t.Fatalf("Issue: %v", err)
		}
		return files
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	issue := newAuthority(t, "prod")
	node := issue(pki.Request{Role: pki.RoleNode, Name: "n1"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: clock.System()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}
	s := newServer(t, "127.0.0.1:0", func(c *edge.Config) { c.TLS = source.ServerConfig() })
	with := func(files pki.Issued) Config {
		cfg, err := LoadTLS(files.Cert, files.Key, files.Root)
		if err != nil {
			t.Fatalf("LoadTLS: %v", err)
		}
		return Config{Addrs: []string{s.addr}, TLS: cfg}
	}
	// A subscriber may follow and not write.
	c := openReady(t, with(issue(pki.Request{Role: pki.RoleSubscriber, Name: "shop"})))
	wantStatus(t, c, "t1", revocation.Active)
	if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"}); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Fatalf("a subscriber writes: %v", err)
	}
	admin := openReady(t, with(issue(pki.Request{Role: pki.RoleAdmin, Name: "login"})))
	if _, err := admin.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"}); err != nil {
		t.Fatalf("Revoke: %v", err)
	}
	wantStatus(t, admin, "t1", revocation.Revoked)
	stranger := newAuthority(t, "prod")(pki.Request{Role: pki.RoleAdmin, Name: "login"})
	trusting := with(stranger)
	trusting.TLS.InsecureSkipVerify, trusting.TLS.VerifyConnection = true, nil // so that it is the node that refuses
	for name, tc := range map[string]struct {
		cfg  Config
		says string
	}{
		"of another authority": {with(stranger), "certificate is untrusted"},
		"refused by the node":  {trusting, "remote error: tls: unknown certificate authority"},
		"a reader":             {with(issue(pki.Request{Role: pki.RoleReader, Name: "looker"})), "role may not"},
		"without TLS":          {Config{Addrs: []string{s.addr}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each waits
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			var log logBuffer
			tc.cfg.Logger = log.logger()
			defer func() {
				if tc.says != "" && (log.count("is refused") != 1 || log.count(tc.says) != 1) {
					t.Errorf("the log must name the cause once:\n%s", &log)
				}
			}()
			if c, err := Open(ctx, tc.cfg); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), tc.says) {
				t.Error(err)
				if c != nil {
					_ = c.Close()
				}
			}
		})
	}
}

// shiftedMonoClock is a clock whose monotonic hand can be put forward.
type shiftedMonoClock struct {
	clock.Clock
	offset atomic.Int64
}

func (a *shiftedMonoClock) Mono() time.Duration {
	return a.Clock.Mono() + time.Duration(a.offset.Load())
}

// A service that checks and revokes needs one credential, which is no admin's: a certificate of both roles, or a token. A token file that is replaced is
// taken without another client.
func TestTokenFile(t *testing.T) {
	t.Parallel()
	issue := newAuthority(t, "prod")
	node := issue(pki.Request{Role: pki.RoleNode, Name: "n1"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: clock.System()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}
	now := time.Now()
	tokens := []string{bearer.New(), bearer.New()}
	known := func(tokens ...string) *access.Credentials {
		t.Helper()
		text := []byte("tokens:\n")
		for _, token := range tokens {
			e, err := access.NewEntry(token, "shop", pki.RoleSubscriberWriter, nil, 0, 0, now.Add(time.Hour), now)
			if err != nil {
				t.Fatalf("access.NewEntry: %v", err)
			}
			b, err := e.YAML()
			if err != nil {
				t.Fatalf("YAML: %v", err)
			}
			text = append(text, b...)
		}
		set, err := access.Parse(text, now)
		if err != nil {
			t.Fatalf("access.Parse: %v", err)
		}
		return set
	}
	s := newServer(t, "127.0.0.1:0", func(c *edge.Config) { c.TLS, c.Credentials = source.ServerConfig(), known(tokens[:1]...) })
	bare, err := LoadTLS("", "", node.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}
	path := filepath.Join(t.TempDir(), "token")
	if _, err := Open(t.Context(), Config{Addrs: []string{s.addr}, TLS: bare, TokenFile: path}); !errors.Is(err, ErrConfig) {
		t.Errorf("without the file: %v", err)
	}
	put := func(token string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(token+"\n"), 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
	}
	put(tokens[0])
	mono := &shiftedMonoClock{Clock: clock.System()}
	both := issue(pki.Request{Role: pki.RoleSubscriberWriter, Name: "shop"})
	shown, err := LoadTLS(both.Cert, both.Key, both.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}
	byToken := openReady(t, Config{Addrs: []string{s.addr}, TLS: bare, TokenFile: path, clock: mono, MinBackoff: time.Millisecond})
	for id, c := range map[string]*Client{"t2": byToken, "t3": openReady(t, Config{Addrs: []string{s.addr}, TLS: shown})} {
		wantStatus(t, c, id, revocation.Active)
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": id}); err != nil {
			t.Fatalf("%s: %v", id, err)
		}
		wantStatus(t, c, id, revocation.Revoked)
	}
	// The old one is good beside the new one, and then no more.
	s.api.Guard.SetCredentials(known(tokens...))
	put(tokens[1])
	if _, err := byToken.Revoke(t.Context(), Match{"iss": "i", "jti": "t4"}); err != nil {
		t.Fatalf("Revoke: %v", err)
	}
	mono.offset.Store(int64(6 * time.Second))
	s.api.Guard.SetCredentials(known(tokens[1]))
	if _, err := byToken.Revoke(t.Context(), Match{"iss": "i", "jti": "t5"}); err != nil {
		t.Fatalf("after a rotation: %v", err)
	}
	wantStatus(t, byToken, "t5", revocation.Revoked)
}

func TestLoadTLS(t *testing.T) {
	files := newAuthority(t, "prod")(pki.Request{Role: pki.RoleReader, Name: "r"})
	for name, f := range map[string][3]string{
		"no authority": {files.Cert, files.Key, ""},
		"no key":       {files.Cert, "", files.Root},
		"missing":      {files.Cert, files.Key, filepath.Join(t.TempDir(), "none")},
		"key as cert":  {files.Key, files.Key, files.Root},
	} {
		if _, err := LoadTLS(f[0], f[1], f[2]); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A service shows its renewed certificate on the next connection, and the former one while the files
// are of no use.
func TestRenewedTLS(t *testing.T) {
	dir := t.TempDir()
	ca, err := pki.Create(filepath.Join(dir, "ca"), "prod", 0, false, time.Now())
	if err != nil {
		t.Fatalf("pki.Create: %v", err)
	}
	issue := func(r pki.Request) pki.Issued {
		t.Helper()
		files, err := ca.Issue(dir, r, false, time.Now())
		if err != nil {
			t.Fatalf("Issue: %v", err)
		}
		return files
	}
	node, shop := issue(pki.Request{Role: pki.RoleNode, Name: "n1"}), issue(pki.Request{Role: pki.RoleSubscriber, Name: "shop"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: clock.System()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}
	cfg, err := LoadTLS(shop.Cert, shop.Key, shop.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}
	shown := func() string {
		t.Helper()
		here, there := net.Pipe()
		defer here.Close()
		defer there.Close() // not that of TLS, which waits 5 s for a reader
		server := tls.Server(there, source.ServerConfig())
		client := tls.Client(here, cfg)
		done := make(chan error, 1)
		go func() { done <- client.HandshakeContext(t.Context()) }()
		if err := errors.Join(server.HandshakeContext(t.Context()), <-done); err != nil {
			t.Fatal(err)
		}
		return server.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	first := shown()
	if _, err := ca.Renew(dir, 0, time.Now()); err != nil {
		t.Fatalf("Renew: %v", err)
	}
	second := shown()
	if second == first {
		t.Error("the former certificate is shown")
	}
	if err := os.WriteFile(shop.Cert, []byte("half a fi"), 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}
	if got := shown(); got != second {
		t.Errorf("%s is shown, want %s", got, second)
	}
}

// The environment alone connects a client to a node with TLS and credentials.
func TestOpenWithURL(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, now := t.TempDir(), time.Now()
	authority, err := pki.Create(filepath.Join(dir, "ca"), "test", 24*time.Hour, false, now)
	must(err)
	files, err := authority.Issue(dir, pki.Request{Role: pki.RoleNode, Name: "n1", Lifetime: time.Hour}, false, now)
	must(err)
	ca := filepath.Join(dir, pki.AuthorityCert)
	source, err := pki.Load(pki.Config{CA: ca, Cert: files.Cert, Key: files.Key, Clock: clock.System()})
	must(err)
	u := nodeurl.URL{TLS: true, Name: "app", Token: bearer.New()}
	u.Authorities, err = os.ReadFile(ca)
	must(err)
	entry, err := access.NewEntry(u.Token, u.Name, pki.RoleSubscriber, nil, 0, 0, now.Add(time.Hour), now)
	must(err)
	text, err := entry.YAML()
	must(err)
	credentials, err := access.Parse(append([]byte("tokens:\n"), text...), now)
	must(err)
	s := newServer(t, "127.0.0.1:0", func(c *edge.Config) { c.TLS, c.Credentials = source.ServerConfig(), credentials })
	u.Addrs = []string{"127.0.0.1:1", s.addr}

	t.Setenv(nodeurl.FileVariable, "")
	t.Setenv(nodeurl.Variable, u.Secret())
	c := openReady(t, Config{})
	wantStatus(t, c, "a", revocation.Active)
	if strings.Contains(fmt.Sprintf("%+v %+v", c.Status(), c.cfg), u.Token) {
		t.Error("the token can be printed")
	}

	// A stated URL wins over the environment, whatever that has.
	for _, other := range []string{"", "junk", "http://127.0.0.1:1"} {
		t.Setenv(nodeurl.Variable, other)
		c := openReady(t, Config{URL: u.Secret() + "\r\n"})
		wantStatus(t, c, "a", revocation.Active)
		if strings.Contains(fmt.Sprintf("%+v %+v", c.Status(), c.cfg), u.Token) {
			t.Error("the token of Config.URL can be printed")
		}
	}

	// Addrs replace only the addresses, and TLS without a certificate only the CA certificate.
	elsewhere := u
	elsewhere.Addrs = []string{"127.0.0.1:1"}
	t.Setenv(nodeurl.Variable, elsewhere.Secret())
	onlyCA, err := LoadTLS("", "", ca)
	must(err)
	wantStatus(t, openReady(t, Config{Addrs: []string{s.addr}}), "a", revocation.Active)
	wantStatus(t, openReady(t, Config{Addrs: []string{s.addr}, TLS: onlyCA}), "a", revocation.Active)

	// A program that has all it needs works whatever the URL is.
	subscriber := pki.Request{Role: pki.RoleSubscriber, Name: "web", Lifetime: time.Hour}
	files, err = authority.Issue(dir, subscriber, false, now)
	must(err)
	certified, err := LoadTLS(files.Cert, files.Key, ca)
	must(err)
	plain := newServer(t, "127.0.0.1:0")
	elsewhere.Token = bearer.New()
	plaintext := "http://" + elsewhere.Token + "@127.0.0.1:1"
	for _, other := range []string{elsewhere.Secret(), plaintext, "https://a", "junk"} {
		t.Setenv(nodeurl.Variable, other)
		wantStatus(t, openReady(t, Config{Addrs: []string{s.addr}, TLS: certified}), "a", revocation.Active)
		wantStatus(t, openReady(t, Config{Addrs: []string{plain.addr}}), "a", revocation.Active)
	}

	// Beyond loopback no answer turns TLS off, and no token is sent without it.
	toPlain := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, plain.addr)
	}
	remote := Config{Addrs: []string{plain.addr, "node.test:7950"}, Dial: toPlain, Logger: hclog.NewNullLogger()}
	for text, withTLS := range map[string]bool{u.Secret(): true, "http://" + u.Token + "@127.0.0.1:1": false} {
		t.Setenv(nodeurl.Variable, text)
		cfg := remote
		must(cfg.validate())
		if (cfg.TLS != nil) != withTLS || (cfg.url != nil) != withTLS {
			t.Errorf("remote addresses and the URL %v: TLS is %t", cfg.url, cfg.TLS != nil)
		}
	}

	for _, bad := range []string{"", "https://" + s.addr, u.Secret()[:len(u.Secret())-9]} {
		t.Setenv(nodeurl.Variable, bad)
		if _, err := Open(t.Context(), Config{}); !errors.Is(err, ErrConfig) || strings.Contains(err.Error(), u.Token) {
			t.Errorf("a URL of %d bytes: %v", len(bad), err)
		}
	}
}

// Unlike a fault of the environment, one of Config.URL is an error also beside Addrs.
func TestFaultsOfStatedURL(t *testing.T) {
	t.Setenv(nodeurl.Variable, "http://127.0.0.1:1") // must not stand in
	token, local := bearer.New(), []string{"127.0.0.1:1"}
	for says, cfg := range map[string]Config{
		"must begin with http":      {URL: token + "@127.0.0.1:1", Addrs: local},
		"address 1: malformed":      {URL: "http://" + token},
		"without blanks":            {URL: "http://" + token + "\n@127.0.0.1:1"},
		"the only parameter":        {URL: "https://127.0.0.1:1?token=" + token},
		"too large":                 {URL: "http://" + strings.Repeat(token, 1000)},
		"https needs":               {URL: "https://" + token + "@127.0.0.1:1", Addrs: local},
		"and TLS is configured":     {URL: "http://" + token + "@127.0.0.1:1", Addrs: local, TLS: new(tls.Config)},
		bearer.ErrPlaintext.Error(): {URL: "http://" + token + "@127.0.0.1:1", Addrs: []string{"node.test:7950"}},
	} {
		err := cfg.validate()
		text := fmt.Sprint(err)
		if !errors.Is(err, ErrConfig) || !strings.Contains(text, ": URL: ") || !strings.Contains(text, says) {
			t.Errorf("validate() = %v, want ErrConfig with the field URL and %q", err, says)
		}
		if strings.Contains(text, token) {
			t.Errorf("validate() shows the token in its error about %q", says)
		}
	}
}

// authorizationEcho is a transport that answers with the Authorization header.
type authorizationEcho struct{}

func (authorizationEcho) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{Status: r.Header.Get("Authorization"), Body: io.NopCloser(strings.NewReader(""))}, nil
}

func TestReplacedURLFile(t *testing.T) {
	path, fake := filepath.Join(t.TempDir(), "revokd.url"), clocktest.New(time.Now())
	t.Setenv(nodeurl.Variable, "")
	t.Setenv(nodeurl.FileVariable, path)
	var sender http.RoundTripper
	for range 2 {
		token := bearer.New()
		if err := os.WriteFile(path, []byte("http://"+token+"@127.0.0.1:1\n"), 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
		if sender == nil {
			cfg := Config{clock: fake}
			if err := cfg.validate(); err != nil {
				t.Fatalf("validate: %v", err)
			}
			sender = cfg.withToken(authorizationEcho{})
		}
		fake.Advance(5 * time.Second)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:1", nil)
		if res, err := sender.RoundTrip(req); err != nil || res.Status != "Bearer "+token {
			t.Errorf("the token of the file is not sent: %v", err)
		}
	}
}

// A zero slog.Logger panics at its first line, which a background goroutine would write in an outage.
func TestSlogWithoutHandler(t *testing.T) {
	cfg := Config{Addrs: []string{"127.0.0.1:1"}, Slog: new(slog.Logger)}
	if err := cfg.validate(); !errors.Is(err, ErrConfig) {
		t.Errorf("got %v, want ErrConfig", err)
	}
}
