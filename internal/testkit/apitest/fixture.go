package apitest

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/ttlstore"
)

// OnNetwork makes 172.18.0.0/16 an application network of the node, as --app-network does; see [ContainerAddr].
func OnNetwork(c *Setup) {
	c.API.Dev = nil
	c.API.Apps = func(local, remote netip.Addr) bool {
		return local == netip.MustParseAddr("172.18.0.2") && netip.MustParsePrefix("172.18.0.0/16").Contains(remote)
	}
}

// OnDisk gives the node a journal in dir.
func OnDisk(dir string) func(*Setup) {
	return func(c *Setup) { c.Node.Durability, c.Node.Dir = node.DurabilityDisk, dir }
}

// Canary is part of every user, session and token id in the tests. It must not appear in a log or an error.
const Canary = "canary"

// Noon is the time at which the fake clock starts: half a second past a whole second.
var Noon = time.Date(2026, 11, 2, 12, 0, 0, 500e6, time.UTC)

// Fixture is a development node with its API on a loopback address.
type Fixture struct {
	testing.TB
	Node     *node.Node
	Server   *edge.Edge
	Config   edge.Config
	Dev      *devissuer.Issuer
	Clock    *clocktest.Fake
	Logs     *logtest.Buffer
	AuditDir string // directory of the audit log
	URL      string
	HTTP     *http.Client
	Stop     func() error // ends Serve and returns its error
}

// Setup is the configuration that the options of [Start] may change.
type Setup struct {
	Node    node.Config
	API     edge.Config
	Audit   *audit.Log // nil means a log in a temporary directory
	NoRun   bool       // the node is never ready
	Paired  bool       // the node is the only voter of a cluster, and has a session with a second node, n2
	Issuer  func(*token.Issuer)
	Others  []string // issuers besides that of the dev tokens, with the same keys
	Tokens  token.Config
	Gateway *gateway.Settings                   // nil: the defaults
	Routes  func(*server.Server) []server.Route // extra routes to serve; may be nil

	// Listener replaces the loopback port, for a test in virtual time. Such a test needs an HTTP client of its own.
	Listener net.Listener
}

// devIssuer is shared by all tests, because generating its RSA key takes longer than most of them.
var devIssuer = sync.OnceValues(func() (*devissuer.Issuer, error) {
	for {
		// A random key can contain these letters by chance, and [Fixture.NoSecrets] would take it for a JWT.
		issuer, err := devissuer.New()
		if err != nil || !strings.Contains(string(issuer.JWKS()), jwtPrefix) {
			return issuer, err
		}
	}
})

// jwtPrefix is how a JWT begins: {" in base64.
const jwtPrefix = "eyJ"

// processMetrics stands in for process.Metrics. That package imports gRPC, which "go mod tidy" would bring into every
// application that imports revokdtest.
func processMetrics(p *meter.Page) {
	families, _ := prometheus.DefaultGatherer.Gather() // a metric that cannot be gathered is left out
	for _, f := range families {
		p.Family(f)
	}
}

// Start starts a node and its API, and stops both at the end of the test. It returns when the node is ready, unless
// Setup.NoRun is set.
func Start(t testing.TB, change ...func(*Setup)) *Fixture {
	t.Helper()
	f := &Fixture{TB: t, Clock: clocktest.New(Noon), Logs: new(logtest.Buffer)}
	log := hclog.New(&hclog.LoggerOptions{Output: f.Logs, JSONFormat: true, Level: hclog.Trace})
	var err error
	if f.Dev, err = devIssuer(); err != nil {
		t.Fatal(err)
	}

	// Apply the test's changes to the default configuration.
	c := Setup{
		Node: node.Config{
			Name: "n1", Version: "v1", Durability: node.DurabilityMemory, Key: revocation.Key{1}, Clock: f.Clock, Logger: log,
			Store: ttlstore.Config{Heap: true, MaxItems: 100_000},
		},
		API: edge.Config{Dev: f.Dev, Logger: log, Drain: 5 * time.Second, Process: meter.Func(processMetrics)},
	}
	for _, fn := range change {
		fn(&c)
	}

	// The verifier comes before the node, which takes its policy from it.
	issuer := f.Dev.TokenIssuer()
	if c.Issuer != nil {
		c.Issuer(&issuer)
	}
	c.Tokens.Logger = log
	c.Tokens.Issuers = append(c.Tokens.Issuers, issuer)
	for _, name := range c.Others {
		issuer.Name = name
		c.Tokens.Issuers = append(c.Tokens.Issuers, issuer)
	}
	verifier, err := token.NewVerifier(c.Tokens)
	if err != nil {
		t.Fatal(err)
	}

	c.Node.Policy = verifier.Policy()
	if c.Paired {
		c.Node.Cluster = &node.ClusterConfig{Gossip: cluster.Config{Bind: "127.0.0.1:0"}, APIAddr: "127.0.0.1:1", BootstrapExpect: 1}
	}
	if f.Node, err = node.New(c.Node); err != nil {
		t.Fatal(err)
	}

	// Assemble the API, with its audit log.
	c.API.Node = f.Node
	c.API.Verifier = verifier
	if c.Audit == nil {
		f.AuditDir = t.TempDir()
		if c.Audit, err = audit.Open(audit.Config{Dir: f.AuditDir, Node: "n1", Clock: f.Clock, Logger: log}); err != nil {
			t.Fatal(err)
		}
	}
	c.API.Audit = c.Audit
	c.API.Clock = c.Node.Clock
	if c.Gateway != nil {
		c.API.Gateway = *c.Gateway
	}
	f.Config = c.API
	if f.Config.Now == nil {
		f.Config.Now = time.Now
	}
	if f.Server, err = edge.New(c.API); err != nil {
		t.Fatal(err)
	}
	if c.Routes != nil {
		if err := f.Server.Add(c.Routes(f.Server.Server)...); err != nil {
			t.Fatal(err)
		}
	}

	// Run the audit log and the node.
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Audit.Run(ctx); err != nil {
			t.Errorf("Run of the audit log = %v, want nil", err)
		}
	})
	if !c.NoRun {
		running.Go(func() {
			if err := f.Node.Run(ctx); err != nil {
				t.Errorf("Run of the node = %v, want nil", err)
			}
		})
		if c.Paired {
			f.startPeer(c.Node)
		}
		Eventually(t, "the node is ready", func() bool {
			if c.Paired { // a cluster is formed as time passes
				f.Clock.Advance(5 * time.Millisecond)
			}
			return len(f.Node.Ready()) == 0
		})
	}

	// Serve the API under a context of its own, so that Stop leaves the node running.
	ln := c.Listener
	if ln == nil {
		if ln, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
	}
	f.URL = "http://" + ln.Addr().String()
	serving, end := context.WithCancel(ctx)
	served := make(chan error, 1)
	go func() { served <- f.Server.Serve(serving, ln) }()
	f.Stop = sync.OnceValue(func() error { end(); return <-served })
	f.HTTP = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 8}, Timeout: 20 * time.Second}

	t.Cleanup(func() {
		f.HTTP.CloseIdleConnections()
		if err := f.Stop(); err != nil {
			t.Errorf("Serve: %v", err)
		}
		cancel()
		running.Wait()
		if err := f.Node.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}

		// Every test also checks that nothing secret was logged, and that the audit log's hash chain is intact.
		f.NoSecrets("the log", f.Logs.String())
		if f.AuditDir == "" {
			return
		}
		files, err := audit.Files([]string{f.AuditDir})
		if err != nil {
			t.Error(err)
		}
		if r, err := audit.Verify(context.Background(), files, nil, nil); err != nil || !r.Whole() {
			t.Errorf("audit.Verify finds the break %+v, %v; want an intact chain", r.Break, err)
		}
		if !c.API.AuditValues {
			f.NoSecrets("the audit", f.AuditText())
		}
	})
	return f
}

// NoSecrets fails the test if text contains [Canary] or a JWT. what names the text in the failure.
func (f *Fixture) NoSecrets(what, text string) {
	f.Helper()
	for _, secret := range []string{Canary, jwtPrefix} {
		if i := strings.Index(text, secret); i >= 0 {
			f.Errorf("%s contains a token or an id, want none: ...%.160s", what, text[max(0, i-80):])
		}
	}
}

// Gauge returns the value of the gauge or counter revokd_api_<name>, which must have no labels.
func (f *Fixture) Gauge(name string) float64 {
	f.Helper()
	for _, family := range meter.Gather(f.Server.Server.Metrics()) {
		if m := family.GetMetric()[0]; family.GetName() == "revokd_api_"+name {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	f.Fatalf("the server has no metric revokd_api_%s, want one", name)
	return 0
}

// Eventually polls ok until it returns true, and fails the test after 20 s.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	wait.For(t, 20*time.Second, what, ok)
}

// Advance moves the fake clock, and waits until the node has read the new time.
func (f *Fixture) Advance(d time.Duration) {
	f.Helper()
	f.Clock.Advance(d)
	// The node reads its clock only ten times a second. A dry run makes it read the clock now; its result is ignored.
	nobody, _ := revocation.ParseMatch("iss=nobody,sub=nobody")
	_, _ = f.Node.Foresee(revocation.Request{Action: revocation.Unblock, Match: nobody}, nil)
	Eventually(f, "the node sees the time", func() bool { return f.Node.Now() >= f.Clock.Now().UnixMilli() })
}

// Mint signs a token with the dev issuer.
func (f *Fixture) Mint(p devissuer.Params) string {
	f.Helper()
	s, err := f.Dev.Mint(p, f.Clock.Now())
	if err != nil {
		f.Fatal(err)
	}
	return s
}

// SingleKey configures the issuer as on a node that was started with one secret or key set and no issuer name.
func SingleKey(c *Setup) {
	c.API.Dev = nil
	c.Tokens.Together = true
	c.Issuer = func(i *token.Issuer) { i.Name = "" }
}

// NoKey configures the issuer as on a node that was started with --no-issuer.
func NoKey(c *Setup) {
	SingleKey(c)
	c.Issuer = func(i *token.Issuer) { *i = token.Issuer{NoKeys: true} }
}
