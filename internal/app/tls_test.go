package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// issueCertificates makes an authority and the certificates of nodes.
func issueCertificates(t *testing.T, cluster string, nodes ...string) map[string]TLSConfig {
	t.Helper()
	dir := t.TempDir()
	ca, err := pki.Create(filepath.Join(dir, "ca"), cluster, 0, false, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]TLSConfig{}
	for _, name := range nodes {
		files, err := ca.Issue(dir, pki.Request{Role: pki.RoleNode, Name: name}, false, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		out[name] = TLSConfig{Cert: files.Cert, Key: files.Key, CA: files.Root}
	}
	return out
}

// runningAgent is an agent in this process.
type runningAgent struct {
	*testing.T
	url  string
	stop context.CancelFunc
	done chan error
}

var printedURL = regexp.MustCompile(`(?m)^  API +(https?://\S+)$`)

// joinConfig returns the settings of a node that gossips on a free port and joins the seeds.
func joinConfig(seeds ...string) (c ClusterConfig) {
	c.Gossip.Bind, c.Gossip.Seeds = "127.0.0.1:0", seeds
	return c
}

// sharedIdentity is generated once for all tests, because its RSA key takes a tenth of a second or more.
var sharedIdentity = sync.OnceValues(makeIdentity)

// startAgent starts an agent that keeps its revocations in memory. A dev node that joins no other gets sharedIdentity.
func startAgent(t *testing.T, cfg AgentConfig) *runningAgent {
	t.Helper()
	if cfg.Dev && len(cfg.Cluster.Gossip.Seeds) == 0 {
		dir := filepath.Join(cfg.DataDir, cmp.Or(cfg.NodeName, "dev"))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := devIdentity(dir, sharedIdentity); err != nil {
			t.Fatal(err)
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	out := new(logtest.Buffer)
	cfg.Stdout, cfg.Node.Durability = out, node.DurabilityMemory
	r := &runningAgent{T: t, stop: cancel, done: make(chan error, 1)}
	go func() { r.done <- Agent(ctx, cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-r.done; err != nil {
			t.Errorf("Agent() of %s = %v, want nil", cfg.NodeName, err)
		}
	})

	eventually(t, "the banner shows the API address", func() bool {
		select {
		case err := <-r.done:
			r.done <- nil
			t.Fatalf("Agent() of %s returned %v, want it to keep running", cfg.NodeName, err)
		default:
		}
		m := printedURL.FindStringSubmatch(out.String())
		if m != nil {
			r.url = m[1]
		}
		return m != nil
	})
	return r
}

// eventually waits until ok returns true. It polls less often than wait.For, because most conditions make a request.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	err := wait.Poll(30*time.Second, 5*time.Millisecond, func() error {
		if !ok() {
			return fmt.Errorf("timed out waiting until %s", what)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// client returns an HTTP client that presents the certificate in c.
func (r *runningAgent) client(c TLSConfig) *http.Client {
	r.Helper()
	source, err := pki.Load(pki.Config{CA: c.CA, Cert: c.Cert, Key: c.Key, Clock: clock.System()})
	if err != nil {
		r.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: source.ClientConfig(""), ForceAttemptHTTP2: true}
	r.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: 20 * time.Second}
}

// Two nodes with certificates of one CA exchange their revocations and token lifetimes over TLS. A node with a
// certificate of another CA cannot join.
func TestNodesReplicateOverTLS(t *testing.T) {
	t.Parallel()
	files := issueCertificates(t, "prod", "n1", "n2")
	lifetimes := map[string]string{"n1": "24h", "n2": "8d"}
	start := func(name string, c TLSConfig, join ...string) *runningAgent {
		issuers := filepath.Join(t.TempDir(), "issuers.json")
		entry := fmt.Sprintf(`{"issuers":[{"issuer":"x","secret_file":"secret","max_token_lifetime":%q}]}`,
			lifetimes[name])
		if err := errors.Join(os.WriteFile(issuers, []byte(entry), 0o600),
			os.WriteFile(filepath.Join(filepath.Dir(issuers), "secret"), []byte("s"), 0o600)); err != nil {
			t.Fatal(err)
		}
		return startAgent(t, AgentConfig{
			IssuersFile: issuers, Dev: true, NodeName: name, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), TLS: c,
			Cluster: joinConfig(join...),
		})
	}

	n1 := start("n1", files["n1"])
	if !strings.HasPrefix(n1.url, "https://") {
		t.Fatalf("the banner has the URL %s, want https", n1.url)
	}
	c1 := revokdv1connect.NewRevocationServiceClient(n1.client(files["n1"]), n1.url)
	ready := func(c revokdv1connect.RevocationServiceClient) func() bool {
		return func() bool {
			res, err := c.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
			return err == nil && res.Msg.GetReady()
		}
	}
	eventually(t, "n1 is ready", ready(c1))
	revoke := func(session string) {
		match := &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "sid": session}}
		if _, err := c1.Revoke(t.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}})); err != nil {
			t.Fatal(err)
		}
	}
	revoke("s0")

	// n2 joins, and learns that n1 keeps revocations for only 24 h. It must then answer Unknown for an older token,
	// whose revocation may have been dropped, although its own lifetime is 8 days.
	n2 := start("n2", files["n2"], n1.url)
	c2 := revokdv1connect.NewRevocationServiceClient(n2.client(files["n1"]), n2.url)
	eventually(t, "n2 is ready", ready(c2))
	issued25HoursAgo := fmt.Appendf(nil, `{"iss":"x","iat":%d,"exp":%d}`, time.Now().Add(-25*time.Hour).Unix(),
		time.Now().Add(5*24*time.Hour).Unix())
	check := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: issued25HoursAgo}}
	if res, err := c2.Check(t.Context(), connect.NewRequest(check)); err != nil ||
		res.Msg.GetUnknownCause() != "expired" {
		t.Errorf("Check at n2 of a token older than n1's lifetime = %v, %v, want the cause expired", res, err)
	}

	// A write at n1 reaches n2.
	revoke("s1")
	eventually(t, "n2 reports session s1 as revoked", func() bool {
		res, err := c2.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte(`{"iss":"https://dev.revokd.test","sid":"s1"}`)}}))
		return err == nil && res.Msg.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED
	})

	// Each call of issueCertificates creates a new CA, so n1 does not trust this certificate.
	fromOtherCA := issueCertificates(t, "prod", "n3")["n3"]
	err := Agent(t.Context(), AgentConfig{
		Dev: true, NodeName: "n3", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), TLS: fromOtherCA,
		Cluster: joinConfig(n1.url),
	})
	if err == nil || !strings.Contains(err.Error(), "--join") {
		t.Errorf("Agent() with a certificate of another CA = %v, want an error about --join", err)
	}
}

// An agent with wrong TLS files fails before it creates its data directory.
func TestBadTLSFilesFailBeforeDataDirIsCreated(t *testing.T) {
	files := issueCertificates(t, "prod", "n1", "n2")
	for name, c := range map[string]struct {
		tls  TLSConfig
		want string
	}{
		"no key":       {TLSConfig{Cert: files["n1"].Cert, CA: files["n1"].CA}, "missing: all of them or none"},
		"another node": {files["n2"], "conflict: the certificate is for node n2"},
		"missing file": {TLSConfig{Cert: "none", Key: "none", CA: files["n1"].CA}, "no such file"},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		err := Agent(t.Context(),
			AgentConfig{Dev: true, NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: dir, TLS: c.tls})
		if err == nil || !strings.Contains(err.Error(), "--tls-cert") || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: Agent() = %v, want an error about --tls-cert with %q", name, err, c.want)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: Stat of the data directory = %v, want it not to exist", name, err)
		}
	}
}

// There is one HTTP client for each peer, and it accepts only that peer's certificate. The client for the empty name
// accepts any node.
func TestPeerTransportAcceptsOnlyNamedPeer(t *testing.T) {
	files := issueCertificates(t, "prod", "n1", "n2", "n3")
	a := &agent{cfg: AgentConfig{NodeName: "n1", TLS: files["n1"]}}
	if err := a.cfg.validate(); err == nil { // called for the defaults that it fills in
		t.Fatal("validate() without a data directory = nil, want an error")
	}
	if err := a.loadTLS(); err != nil {
		t.Fatal(err)
	}

	// Start a server with the certificate of n2.
	n2, err := pki.Load(pki.Config{
		CA: files["n2"].CA, Cert: files["n2"].Cert, Key: files["n2"].Key,
		Clock: clock.System(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{
		TLSConfig: n2.ServerConfig(), ErrorLog: log.New(io.Discard, "", 0),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			id, err := pki.PeerIdentity(*r.TLS)
			fmt.Fprintf(w, "%s %v", id.Name, err)
		}),
	}
	served := make(chan error, 1)
	go func() { served <- srv.ServeTLS(ln, "", "") }()
	defer func() {
		srv.Close()
		<-served
	}()

	for name, wantErr := range map[string]error{"n2": nil, "n3": pki.ErrWrongPeer, "": nil} {
		client, scheme := a.peerTransport(name)
		if again, _ := a.peerTransport(name); again != client || scheme != "https" {
			t.Errorf("peerTransport(%q) = %p, %s, want the former client %p and https", name, again, scheme, client)
		}
		res, err := client.Get("https://" + ln.Addr().String())
		if !errors.Is(err, wantErr) {
			t.Errorf("GET with the client for %q = %v, want %v", name, err, wantErr)
		}
		if err == nil {
			res.Body.Close()
		}
		client.CloseIdleConnections()
	}
}

// shellQuote quotes only the words that a shell would change.
func TestShellQuote(t *testing.T) {
	for _, c := range []struct {
		word, want string
	}{{"n1.crt", "n1.crt"}, {"a b", "'a b'"}, {"it's", `'it'\''s'`}, {"", "''"}, {"$x", "'$x'"}} {
		if got := shellQuote(c.word); got != c.want {
			t.Errorf("shellQuote(%q) = %s, want %s", c.word, got, c.want)
		}
	}
}
