package client

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// TestMain prepares the process for the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) {
	// In real time these tests mostly wait, so more of them can run at once than there are cores.
	// This only changes the default: -parallel is parsed later.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}

	// A Config without addresses must not reach the developer's own cluster.
	if err := errors.Join(os.Unsetenv("REVOKD_URL"), os.Unsetenv("REVOKD_URL_FILE")); err != nil {
		panic(err)
	}

	os.Exit(leaktest.Run(m))
}

// server is a single in-memory node with its API at addr.
type server struct {
	node *node.Node
	addr string
	api  *edge.Edge
	stop func() // stops the node and its API; later calls do nothing

	written map[replication.OriginID]uint64 // the highest record number of each origin that revoke has written
}

// issuerSecret is the HMAC key with which the test nodes verify the tokens of the issuer "i".
const issuerSecret = "0123456789abcdef0123456789abcdef"

// testKey is the fingerprint key of the test nodes.
var testKey = revocation.Key{1, 2, 3}

// newServer starts a node with testKey at addr, and stops it when the test ends.
func newServer(t testing.TB, addr string, change ...func(*edge.Config)) *server {
	t.Helper()
	return newServerWith(t, addr, node.Config{Key: testKey}, change...)
}

// newServerWith is newServer with the given node configuration. The node verifies the tokens of the issuer "i", and
// each function in change may edit the configuration of its API.
func newServerWith(t testing.TB, addr string, nodeCfg node.Config, change ...func(*edge.Config)) *server {
	t.Helper()
	key := nodeCfg.Key
	nodeCfg.Name = "n1"
	if nodeCfg.Dir == "" {
		nodeCfg.Durability = node.DurabilityMemory
	}
	if nodeCfg.Clock == nil {
		nodeCfg.Clock = testClock()
	}
	n, err := node.New(nodeCfg)
	if err != nil {
		t.Fatalf("node.New: %v", err)
	}

	const keys = `{"keys":[{"kty":"oct","kid":"k","alg":"HS256","k":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}]}`
	verifier, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{{
		Name: "i", Algorithms: []string{"HS256"}, KeysJSON: []byte(keys),
	}}})
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}

	cfg := edge.Config{Node: n, Verifier: verifier, AnyIssuer: true, Clock: testClock()}
	cfg.Identity = func() *revokdv1.IdentityResponse { return &revokdv1.IdentityResponse{FingerprintKey: key[:]} }
	for _, f := range change {
		f(&cfg)
	}
	s, err := edge.New(cfg)
	if err != nil {
		t.Fatalf("edge.New: %v", err)
	}

	ln, addr := listen(t, addr)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	go func() { ended <- n.Run(ctx) }()
	go func() { ended <- s.Serve(ctx, ln) }()

	sv := &server{node: n, addr: addr, api: s, written: make(map[replication.OriginID]uint64)}
	stopped := false
	sv.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		for range 2 {
			if err := <-ended; err != nil {
				t.Errorf("Run or Serve = %v, want nil after a stop", err)
			}
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	t.Cleanup(sv.stop)
	return sv
}

// oneIssuerConfig configures a node that treats all issuers as one, so that tokens and revocations need no iss.
// lifetime is the maximum token lifetime.
func oneIssuerConfig(lifetime time.Duration) node.Config {
	settings := revocation.Settings{OneDate: true, MaxTokenLifetime: lifetime}
	return node.Config{Key: testKey, Policy: revocation.Policy{Together: true, Default: settings}}
}

// revoke writes directly on the node, without a client. It returns the consistency token of the last batch.
func (s *server) revoke(t testing.TB, list ...revocation.Request) (after string) {
	t.Helper()
	wait.For(t, 10*time.Second, "the node takes writes", func() bool { return len(s.node.Ready()) == 0 })

	for len(list) > 0 {
		n := min(len(list), node.MaxBatch)
		results, receipt, err := s.node.Write(t.Context(), list[:n], node.WriteOptions{})
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
		for _, r := range results {
			if r.Err != nil {
				t.Fatalf("Write has the result %v for a request, want success", r.Err)
			}
		}
		for _, p := range receipt.Positions {
			s.written[p.Origin] = max(s.written[p.Origin], p.Number)
		}
		list, after = list[n:], receipt.After
	}
	return after
}

// openClient is Open for a test that may run in virtual time.
func openClient(ctx context.Context, cfg Config) (*Client, error) {
	return Open(ctx, withTestDefaults(cfg))
}

// openReady opens a client, waits until it is ready, and closes it when the test ends.
func openReady(t testing.TB, cfg Config) *Client {
	t.Helper()
	return openWrapped(t, cfg, nil)
}

// openWrapped is openReady with a wrapper around the HTTP transport. The wrapper is installed before the client starts,
// because replacing the transport later would race with the client's goroutines.
func openWrapped(t testing.TB, cfg Config, wrap func(http.RoundTripper) http.RoundTripper) *Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	// After a slow start, a stand-in would call wrap too, and leave its closed transport in the test's wrapper.
	hooks := clientapi.Hooks{Clock: cfg.clock, Transport: wrap, NoStandIn: wrap != nil}
	c, err := openClient(clientapi.WithHooks(ctx, hooks), cfg)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})

	if err := c.Ready(ctx); err != nil {
		t.Fatalf("Ready: %v; status: %+v", err, c.Status())
	}
	return c
}

// unopenedClient returns a client that has no addresses and runs nothing.
func unopenedClient(t *testing.T, cfg Config) *Client {
	cfg = withTestDefaults(cfg)
	cfg.Addrs = []string{"127.0.0.1:1"}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	cfg.Addrs = nil
	return newClient(cfg)
}

// waitFor is waitWithin with a timeout of 30 s.
func waitFor(t *testing.T, c *Client, what string, ok func() bool) {
	t.Helper()
	waitWithin(t, c, 30*time.Second, what, ok)
}

// waitWithin polls ok. On a timeout it ends the test, naming what it has waited for and the status of c.
func waitWithin(t *testing.T, c *Client, timeout time.Duration, what string, ok func() bool) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("status: %+v", c.Status())
		}
	}()
	wait.For(t, timeout, "the test sees "+what, ok)
}

// waitCaughtUp waits until c holds everything that s.revoke has written.
func waitCaughtUp(t testing.TB, c *Client, s *server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	err := c.wait(ctx, func() bool {
		for id, number := range s.written {
			if !c.core.ReachedOrigin(id, number) {
				return false
			}
		}
		return true
	})
	if err != nil {
		t.Fatalf("waiting for the client to catch up: %v; status: %+v", err, c.Status())
	}
}

// wantStatus ends the test unless the verdict for alice's token with this id has the given status.
func wantStatus(t testing.TB, c *Client, jti string, status revocation.Status) {
	t.Helper()
	if v := c.Check(aliceClaims(t, jti)); v.Status != status {
		t.Fatalf("Check(%s) = %s (%s), want %s; status: %+v", jti, v.Status, v.Cause, status, c.Status())
	}
}

// aliceClaims returns the claims of a token of the user alice with this id. It was issued 10 s ago, and expires in an
// hour.
func aliceClaims(t testing.TB, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now()
	const format = `{"iss":"i","sub":"alice","jti":%q,"iat":%d,"exp":%d}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, format, jti, now.Unix()-10, now.Unix()+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// userClaims returns the claims of a valid token with this user and id. Its audiences are "x" and "for-<jti>".
func userClaims(t testing.TB, sub, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	const format = `{"iss":"i","sub":%q,"jti":%q,"aud":["x",%q],"iat":%d,"exp":%d}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, format, sub, jti, "for-"+jti, now-10, now+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// claimsWith returns a token that has the given JSON members and expires in two hours. In claims, $NOW stands for the
// current Unix time.
func claimsWith(t *testing.T, claims string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	claims = strings.ReplaceAll(claims, "$NOW", fmt.Sprint(now))
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{%s,"exp":%d}`, claims, now+7200))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// signToken returns a JWT for alice that is valid for an hour. The claims in more are added, or replace the defaults.
func signToken(t testing.TB, secret string, more jwt.MapClaims) string {
	t.Helper()
	now := time.Now().Unix()
	all := jwt.MapClaims{"iss": "i", "sub": "alice", "iat": now - 10, "exp": now + 3600}
	maps.Copy(all, more)
	token := jwt.NewWithClaims(jwt.SigningMethodHS256, all)
	token.Header["kid"] = "k"
	text, err := token.SignedString([]byte(secret))
	if err != nil {
		t.Fatalf("SignedString: %v", err)
	}
	return text
}

// parseMatch parses a match such as "iss=i,sub=alice".
func parseMatch(t testing.TB, text string) revocation.Match {
	t.Helper()
	m, err := revocation.ParseMatch(text)
	if err != nil {
		t.Fatalf("revocation.ParseMatch: %v", err)
	}
	return m
}

// denyOldTokens returns n requests that revoke the token ids "old<from>", "old<from+1>" and so on for an hour.
func denyOldTokens(t testing.TB, from, n int) []revocation.Request {
	list := make([]revocation.Request, n)
	for i := range list {
		list[i] = revocation.Request{
			Match:     parseMatch(t, fmt.Sprintf("iss=i,jti=old%d", from+i)),
			ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
		}
	}
	return list
}

// shiftedWallClock adds an offset to the wall time of a clock, and leaves its monotonic time alone.
type shiftedWallClock struct {
	clock.Clock
	offset atomic.Int64 // a time.Duration
}

func (m *shiftedWallClock) Now() time.Time { return m.Clock.Now().Add(time.Duration(m.offset.Load())) }

// shiftedMonoClock adds an offset to the monotonic time of a clock, and leaves its wall time alone.
type shiftedMonoClock struct {
	clock.Clock
	offset atomic.Int64 // a time.Duration
}

func (a *shiftedMonoClock) Mono() time.Duration {
	return a.Clock.Mono() + time.Duration(a.offset.Load())
}

// threeNodes are placeholder addresses at which nothing listens. A test's Config.Dial decides where they lead.
var threeNodes = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}

// network makes one real node appear at any number of addresses. An address that is down refuses connections. One that
// is frozen accepts them, but silently drops all data.
type network struct {
	to           string   // the address of the real node
	frozen, down sync.Map // sets of addresses
	pausedUntil  atomic.Pointer[time.Time]
}

// pause holds back what the node sends for a while, as if its process were stopped.
func (n *network) pause(d time.Duration) { n.pausedUntil.Store(new(time.Now().Add(d))) }

func (n *network) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if _, down := n.down.Load(addr); down {
		return nil, errors.New("connection refused")
	}
	c, err := dialServer(ctx, network, n.to)
	if err != nil {
		return nil, err
	}
	return faultyConn{c, n, addr}, nil
}

// faultyConn is a connection of a network. It drops data in both directions while its address is frozen.
type faultyConn struct {
	net.Conn
	network *network
	addr    string
}

func (l faultyConn) Read(b []byte) (int, error) {
	for {
		n, err := l.Conn.Read(b)
		if until := l.network.pausedUntil.Load(); until != nil && err == nil {
			time.Sleep(time.Until(*until))
		}
		if _, frozen := l.network.frozen.Load(l.addr); !frozen || err != nil {
			return n, err
		}
	}
}

func (l faultyConn) Write(b []byte) (int, error) {
	if _, frozen := l.network.frozen.Load(l.addr); frozen {
		return len(b), nil
	}
	return l.Conn.Write(b)
}

// loggerTo returns a logger that writes to log.
func loggerTo(log *logtest.Buffer) hclog.Logger { return hclog.New(&hclog.LoggerOptions{Output: log}) }

// stopReplication ends the goroutines of c, so that its records, time and staleness change only as the test says.
// Checks and their lookups still work.
func stopReplication(c *Client) {
	c.stop()
	c.goroutines.Wait()
}

// setStaleness stops the replication of c, and sets how long ago it was in sync with a quorum and with all voters.
func setStaleness(c *Client, quorum, all time.Duration) {
	stopReplication(c)
	now := c.elapsed.Mono()
	c.fresh.Store(view.NewFreshness(now-quorum, now-all))
}
