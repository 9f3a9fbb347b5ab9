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
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// newAuthority creates a CA for a cluster, and returns a function that issues certificates with it.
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

// With mutual TLS, the client's certificate decides whether it may follow a node, also write, or not connect at all. If
// Open fails for the certificate, both the error and one line in the log name the cause.
func TestCertificateDecidesWhatClientMayDo(t *testing.T) {
	t.Parallel()
	issue := newAuthority(t, "prod")
	node := issue(pki.Request{Role: pki.RoleNode, Name: "n1"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: clock.System()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}
	s := rig.NewServer(t, rig.AnyPort, func(c *edge.Config) { c.TLS = source.ServerConfig() })
	with := func(files pki.Issued) Config {
		cfg, err := LoadTLS(files.Cert, files.Key, files.Root)
		if err != nil {
			t.Fatalf("LoadTLS: %v", err)
		}
		return Config{Addrs: []string{s.Addr}, TLS: cfg}
	}

	subscriberCfg := with(issue(pki.Request{Role: pki.RoleSubscriber, Name: "shop"}))
	adminCfg := with(issue(pki.Request{Role: pki.RoleAdmin, Name: "login"}))

	t.Run("a subscriber may follow but not write", func(t *testing.T) {
		c := OpenReady(t, subscriberCfg)
		WantStatus(t, c, "t0", revocation.Active)
		_, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "t0"})
		if connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Fatalf("Revoke as a subscriber = %v, want PermissionDenied", err)
		}
	})

	t.Run("an admin may write", func(t *testing.T) {
		admin := OpenReady(t, adminCfg)
		if _, err := admin.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}
		WantStatus(t, admin, "t1", revocation.Revoked)
	})

	// With a certificate of another CA, the client refuses the node first. Turn that off to see the node refuse.
	foreign := newAuthority(t, "prod")(pki.Request{Role: pki.RoleAdmin, Name: "login"})
	trusting := with(foreign)
	trusting.TLS.InsecureSkipVerify = true
	trusting.TLS.VerifyConnection = nil
	reader := issue(pki.Request{Role: pki.RoleReader, Name: "looker"})
	for name, tc := range map[string]struct {
		cfg  Config
		says string // in the error and in the log
	}{
		"Open fails with another authority":   {with(foreign), "certificate is untrusted"},
		"Open fails if the node distrusts it": {trusting, "remote error: tls: unknown certificate authority"},
		"Open fails for a mere reader":        {with(reader), "role may not"},
		"Open fails without TLS":              {Config{Addrs: []string{s.Addr}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each case waits for the timeout
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			var log logtest.Buffer
			tc.cfg.Logger = rig.LoggerTo(&log)
			defer func() {
				if tc.says != "" && (log.Count("is refused") != 1 || log.Count(tc.says) != 1) {
					t.Errorf("want one refusal with %q in the log, got:\n%s", tc.says, &log)
				}
			}()

			if c, err := Open(ctx, tc.cfg); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), tc.says) {
				t.Errorf("Open = %v, want ErrUnavailable with %q", err, tc.says)
				if c != nil {
					_ = c.Close()
				}
			}
		})
	}
}

// A service can check and revoke with one credential that is not an admin's: a bearer token or a certificate with the
// role subscriber and writer.
func TestOneCredentialChecksAndRevokes(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, testOneCredentialChecksAndRevokes)
}

func testOneCredentialChecksAndRevokes(t *testing.T) {
	issue := newAuthority(t, "prod")
	node := issue(pki.Request{Role: pki.RoleNode, Name: "n1"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: rig.Clock()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}

	// The node knows the first of two tokens. known returns credentials that accept the given tokens.
	now := time.Now()
	tokens := []string{bearer.New(), bearer.New()}
	known := func(t *testing.T, tokens ...string) *access.Credentials {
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
	s := rig.NewServer(t, rig.AnyPort, func(c *edge.Config) {
		c.TLS = source.ServerConfig()
		c.Credentials = known(t, tokens[:1]...)
	})
	onlyCA, err := LoadTLS("", "", node.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}

	// Open one client with a token file, and one with a certificate.
	path := filepath.Join(t.TempDir(), "token")
	put := func(t *testing.T, token string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(token+"\n"), 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
	}
	put(t, tokens[0])
	mono := &rig.ShiftedMonoClock{Clock: rig.Clock()}
	both := issue(pki.Request{Role: pki.RoleSubscriberWriter, Name: "shop"})
	withCert, err := LoadTLS(both.Cert, both.Key, both.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}
	byToken := OpenReadyWith(t, Config{
		Addrs: []string{s.Addr}, TLS: onlyCA, TokenFile: path, MinBackoff: time.Millisecond,
	}, replica.Hooks{Clock: mono})
	byCert := OpenReady(t, Config{Addrs: []string{s.Addr}, TLS: withCert})

	// The token file must exist.
	missing := filepath.Join(t.TempDir(), "token")
	_, err = OpenClient(t.Context(), Config{Addrs: []string{s.Addr}, TLS: onlyCA, TokenFile: missing})
	if !errors.Is(err, ErrConfig) {
		t.Errorf("Open without the token file = %v, want ErrConfig", err)
	}

	// Both kinds of credential check and revoke.
	for id, c := range map[string]*Client{"t2": byToken, "t3": byCert} {
		WantStatus(t, c, id, revocation.Active)
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": id}); err != nil {
			t.Fatalf("Revoke(%s): %v", id, err)
		}
		WantStatus(t, c, id, revocation.Revoked)
	}

	// A running client uses a replaced token file. At first the node accepts both the old and the new one.
	s.API.Guard.SetCredentials(known(t, tokens...))
	put(t, tokens[1])
	if _, err := byToken.Revoke(t.Context(), Match{"iss": "i", "jti": "t4"}); err != nil {
		t.Fatalf("Revoke: %v", err)
	}

	// Once the client has had the time to read the file again, the node accepts only the new token.
	mono.Offset.Store(int64(6 * time.Second)) // the file is read every 5 s
	s.API.Guard.SetCredentials(known(t, tokens[1]))
	if _, err := byToken.Revoke(t.Context(), Match{"iss": "i", "jti": "t5"}); err != nil {
		t.Fatalf("Revoke after the rotation = %v, want success", err)
	}
	WantStatus(t, byToken, "t5", revocation.Revoked)
}

// LoadTLS returns ErrConfig if a file is not named, does not exist or has the wrong content.
func TestLoadTLSRejectsUnusableFiles(t *testing.T) {
	files := newAuthority(t, "prod")(pki.Request{Role: pki.RoleReader, Name: "r"})
	for name, f := range map[string]struct{ cert, key, ca string }{
		"no authority": {files.Cert, files.Key, ""},
		"no key":       {files.Cert, "", files.Root},
		"missing":      {files.Cert, files.Key, filepath.Join(t.TempDir(), "none")},
		"key as cert":  {files.Key, files.Key, files.Root},
	} {
		if _, err := LoadTLS(f.cert, f.key, f.ca); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: LoadTLS = %v, want ErrConfig", name, err)
		}
	}
}

// A configuration from LoadTLS presents a renewed certificate on the next connection. While the files are unusable, it
// keeps presenting the last good one.
func TestLoadTLSPresentsRenewedCertificate(t *testing.T) {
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

	node := issue(pki.Request{Role: pki.RoleNode, Name: "n1"})
	shop := issue(pki.Request{Role: pki.RoleSubscriber, Name: "shop"})
	source, err := pki.Load(pki.Config{CA: node.Root, Cert: node.Cert, Key: node.Key, Clock: clock.System()})
	if err != nil {
		t.Fatalf("pki.Load: %v", err)
	}
	cfg, err := LoadTLS(shop.Cert, shop.Key, shop.Root)
	if err != nil {
		t.Fatalf("LoadTLS: %v", err)
	}

	// presented makes a handshake, and returns the serial number of the client's certificate.
	presented := func() string {
		t.Helper()
		here, there := net.Pipe()
		defer here.Close()
		defer there.Close() // close the pipe itself: closing the TLS connection would wait 5 s for a reader
		server := tls.Server(there, source.ServerConfig())
		client := tls.Client(here, cfg)
		done := make(chan error, 1)
		go func() { done <- client.HandshakeContext(t.Context()) }()
		if err := errors.Join(server.HandshakeContext(t.Context()), <-done); err != nil {
			t.Fatalf("HandshakeContext: %v", err)
		}
		return server.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}

	first := presented()
	if _, err := ca.Renew(dir, 0, time.Now()); err != nil {
		t.Fatalf("Renew: %v", err)
	}
	second := presented()
	if second == first {
		t.Error("after Renew the client presents the old certificate, want the new one")
	}

	// The certificate file is only half written.
	if err := os.WriteFile(shop.Cert, []byte("half a fi"), 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}
	if got := presented(); got != second {
		t.Errorf("with a damaged file the client presents the certificate %s, want the last good one, %s", got, second)
	}
}

// Open takes from REVOKD_URL what the Config leaves unset. The subtests share a node that requires TLS and a
// credential.
func TestOpenCombinesURLAndConfig(t *testing.T) {
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("setup: %v", err)
		}
	}

	// Start a node with TLS and one bearer token, and build its URL u.
	dir, now := t.TempDir(), time.Now()
	authority, err := pki.Create(filepath.Join(dir, "ca"), "test", 24*time.Hour, false, now)
	must(t, err)
	files, err := authority.Issue(dir, pki.Request{Role: pki.RoleNode, Name: "n1", Lifetime: time.Hour}, false, now)
	must(t, err)
	ca := filepath.Join(dir, pki.AuthorityCert)
	source, err := pki.Load(pki.Config{CA: ca, Cert: files.Cert, Key: files.Key, Clock: clock.System()})
	must(t, err)
	u := nodeurl.URL{TLS: true, Name: "app", Token: bearer.New()}
	u.Authorities, err = os.ReadFile(ca)
	must(t, err)
	entry, err := access.NewEntry(u.Token, u.Name, pki.RoleSubscriber, nil, 0, 0, now.Add(time.Hour), now)
	must(t, err)
	text, err := entry.YAML()
	must(t, err)
	credentials, err := access.Parse(append([]byte("tokens:\n"), text...), now)
	must(t, err)
	s := rig.NewServer(t, rig.AnyPort, func(c *edge.Config) {
		c.TLS = source.ServerConfig()
		c.Credentials = credentials
	})

	// The URL's first address is of no use: its server closes every connection.
	broken := httptest.NewUnstartedServer(nil)
	broken.Config.ConnState = func(c net.Conn, _ http.ConnState) { _ = c.Close() }
	broken.Start()
	defer broken.Close()
	u.Addrs = []string{broken.Listener.Addr().String(), s.Addr}

	// elsewhere is u with only that first address. plain is a node without TLS.
	elsewhere := u
	elsewhere.Addrs = u.Addrs[:1]
	plain := rig.NewServer(t, rig.AnyPort)
	t.Setenv(nodeurl.FileVariable, "")

	t.Run("the environment alone is enough", func(t *testing.T) {
		t.Setenv(nodeurl.Variable, u.Secret())
		c := OpenReady(t, Config{})
		WantStatus(t, c, "a", revocation.Active)
		if strings.Contains(fmt.Sprintf("%+v %+v", c.Status(), c.cfg), u.Token) {
			t.Error("the printed status or configuration contains the token of REVOKD_URL, want it hidden")
		}
	})

	t.Run("Config.URL wins over the environment", func(t *testing.T) {
		for _, other := range []string{"", "junk", "http://127.0.0.1:1"} {
			t.Setenv(nodeurl.Variable, other)
			c := OpenReady(t, Config{URL: u.Secret() + "\r\n"}) // with a line end, as if read from a file
			WantStatus(t, c, "a", revocation.Active)
			if strings.Contains(fmt.Sprintf("%+v %+v", c.Status(), c.cfg), u.Token) {
				t.Error("the printed status or configuration contains the token of Config.URL, want it hidden")
			}
		}
	})

	t.Run("the token of the URL is used with other Addrs or TLS", func(t *testing.T) {
		// Config.Addrs replaces only the URL's addresses, and a Config.TLS without a client certificate only its CA.
		t.Setenv(nodeurl.Variable, elsewhere.Secret())
		onlyCA, err := LoadTLS("", "", ca)
		must(t, err)
		WantStatus(t, OpenReady(t, Config{Addrs: []string{s.Addr}}), "a", revocation.Active)
		WantStatus(t, OpenReady(t, Config{Addrs: []string{s.Addr}, TLS: onlyCA}), "a", revocation.Active)
	})

	t.Run("a complete Config ignores the environment", func(t *testing.T) {
		subscriber := pki.Request{Role: pki.RoleSubscriber, Name: "web", Lifetime: time.Hour}
		files, err := authority.Issue(dir, subscriber, false, now)
		must(t, err)
		certified, err := LoadTLS(files.Cert, files.Key, ca)
		must(t, err)
		wrong := elsewhere
		wrong.Token = bearer.New()
		plaintext := "http://" + wrong.Token + "@127.0.0.1:1"
		for _, other := range []string{wrong.Secret(), plaintext, "https://a", "junk"} {
			t.Setenv(nodeurl.Variable, other)
			WantStatus(t, OpenReady(t, Config{Addrs: []string{s.Addr}, TLS: certified}), "a", revocation.Active)
			WantStatus(t, OpenReady(t, Config{Addrs: []string{plain.Addr}}), "a", revocation.Active)
		}
	})

	t.Run("the token is not sent to another machine in plaintext", func(t *testing.T) {
		// If any address is not loopback, a node that answers in plaintext cannot turn TLS off, and a URL that would
		// send its token without TLS is ignored.
		toPlain := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, plain.Addr)
		}
		remote := Config{Addrs: []string{plain.Addr, "node.test:7950"}, Dial: toPlain, Logger: hclog.NewNullLogger()}
		for text, withTLS := range map[string]bool{u.Secret(): true, "http://" + u.Token + "@127.0.0.1:1": false} {
			t.Setenv(nodeurl.Variable, text)
			cfg := remote
			must(t, cfg.validate())
			if (cfg.TLS != nil) != withTLS || (cfg.url != nil) != withTLS {
				t.Errorf("validate with a remote address leaves the URL %v and TLS %t, want both in use: %t",
					cfg.url, cfg.TLS != nil, withTLS)
			}
		}
	})

	t.Run("a bad URL is an error without Addrs", func(t *testing.T) {
		// Without Addrs, a missing, incomplete or truncated URL is an error.
		for _, bad := range []string{"", "https://" + s.Addr, u.Secret()[:len(u.Secret())-9]} {
			t.Setenv(nodeurl.Variable, bad)
			_, err := Open(t.Context(), Config{})
			if !errors.Is(err, ErrConfig) || strings.Contains(err.Error(), u.Token) {
				t.Errorf("Open with a bad URL of %d bytes = %v, want ErrConfig without the token", len(bad), err)
			}
		}
	})
}

// An invalid Config.URL gives ErrConfig even if Addrs is set, unlike an invalid REVOKD_URL. The error names the problem
// and never shows the token.
func TestInvalidConfigURLIsAlwaysAnError(t *testing.T) {
	t.Setenv(nodeurl.Variable, "http://127.0.0.1:1") // a valid URL, which must not be used instead
	token, local := bearer.New(), []string{"127.0.0.1:1"}

	// Each key is a text that the error must contain.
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
			t.Errorf("validate() shows the token in its error about %q, want it hidden", says)
		}
	}
}

// authorizationEcho is a transport that returns the request's Authorization header as the status of its response.
type authorizationEcho struct{}

func (authorizationEcho) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{Status: r.Header.Get("Authorization"), Body: io.NopCloser(strings.NewReader(""))}, nil
}

// When the file in REVOKD_URL_FILE is replaced, the client sends the new token within 5 s.
func TestTokenFollowsReplacedURLFile(t *testing.T) {
	path, fake := filepath.Join(t.TempDir(), "revokd.url"), clocktest.New(time.Now())
	t.Setenv(nodeurl.Variable, "")
	t.Setenv(nodeurl.FileVariable, path)

	// Write the file twice. The transport is built only once, from the first file.
	var sender http.RoundTripper
	for range 2 {
		token := bearer.New()
		if err := os.WriteFile(path, []byte("http://"+token+"@127.0.0.1:1\n"), 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
		if sender == nil {
			var cfg Config
			replica.HooksOf(&cfg).Clock = fake
			if err := cfg.validate(); err != nil {
				t.Fatalf("validate: %v", err)
			}
			sender = cfg.withToken(authorizationEcho{})
		}

		fake.Advance(5 * time.Second)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:1", nil)
		if res, err := sender.RoundTrip(req); err != nil || res.Status != "Bearer "+token {
			t.Errorf("RoundTrip has sent another token or failed (%v), want the token that is now in the file", err)
		}
	}
}

// A zero slog.Logger is rejected at once. It would panic at its first line, which a background goroutine writes during
// an outage.
func TestZeroSlogLoggerIsRejected(t *testing.T) {
	cfg := Config{Addrs: []string{"127.0.0.1:1"}, Slog: new(slog.Logger)}
	if err := cfg.validate(); !errors.Is(err, ErrConfig) {
		t.Errorf("validate() = %v, want ErrConfig", err)
	}
}
