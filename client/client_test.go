package client

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

func TestMain(m *testing.M) {
	// These tests mostly wait for real timeouts, so more of them can run at once than there are cores.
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

// server is a lone node behind its API.
type server struct {
	node *node.Node
	addr string
	api  *edge.Edge
	stop func()

	written map[replication.OriginID]uint64 // by revoke
}

var testKey = revocation.Key{1, 2, 3}

func newServer(t *testing.T, addr string, change ...func(*edge.Config)) *server {
	t.Helper()
	return newServerWith(t, addr, node.Config{Key: testKey}, change...)
}

func newServerWith(t *testing.T, addr string, of node.Config, change ...func(*edge.Config)) *server {
	t.Helper()
	key := of.Key
	of.Name, of.Durability = "n1", node.DurabilityMemory
	n, err := node.New(of)
	if err != nil {
		t.Fatalf("node.New: %v", err)
	}
	verifier, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{{
		Name: "i", Algorithms: []string{"HS256"}, KeysJSON: []byte(`{"keys":[{"kty":"oct","kid":"k","alg":"HS256","k":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}]}`),
	}}})
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}
	cfg := edge.Config{Node: n, Verifier: verifier, AnyIssuer: true}
	cfg.Identity = func() *revokdv1.IdentityResponse { return &revokdv1.IdentityResponse{FingerprintKey: key[:]} }
	for _, f := range change {
		f(&cfg)
	}
	s, err := edge.New(cfg)
	if err != nil {
		t.Fatalf("edge.New: %v", err)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("net.Listen: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	go func() { ended <- n.Run(ctx) }()
	go func() { ended <- s.Serve(ctx, ln) }()
	sv := &server{node: n, addr: ln.Addr().String(), api: s, written: make(map[replication.OriginID]uint64)}
	stopped := false
	sv.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		for range 2 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	t.Cleanup(sv.stop)
	return sv
}

func aliceClaims(t testing.TB, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","sub":"alice","jti":%q,"iat":%d,"exp":%d}`, jti, now.Unix()-10, now.Unix()+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

func openReady(t testing.TB, cfg Config) *Client {
	t.Helper()
	return openWrapped(t, cfg, nil)
}

// openWrapped wraps the transport before the client starts. Replacing it later would race with the client's goroutines.
func openWrapped(t testing.TB, cfg Config, wrap func(http.RoundTripper) http.RoundTripper) *Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	c, err := Open(clientapi.WithHooks(ctx, clientapi.Hooks{Clock: cfg.clock, Transport: wrap}), cfg)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	if err := c.Ready(ctx); err != nil {
		t.Fatalf("%v: %+v", err, c.Status())
	}
	return c
}

func wantStatus(t testing.TB, c *Client, jti string, status revocation.Status) {
	t.Helper()
	if v := c.Check(aliceClaims(t, jti)); v.Status != status {
		t.Fatalf("%s is %s (%s), want %s: %+v", jti, v.Status, v.Cause, status, c.Status())
	}
}

// What is revoked before and after the replica was opened is known to it; its own writes at once.
func TestClient(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	a := openReady(t, Config{Addrs: []string{s.addr}})
	wantStatus(t, a, "t1", revocation.Active)
	receipt, err := a.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"}, Reason("logout"), ExpiresAt(time.Now().Add(time.Hour)))
	if err != nil || receipt.Outcome != "revoked" {
		t.Fatalf("%+v %v", receipt, err)
	}
	wantStatus(t, a, "t1", revocation.Revoked)
	b := openReady(t, Config{Addrs: []string{s.addr}})
	wantStatus(t, b, "t1", revocation.Revoked)
	if _, err := a.RevokeSubject(t.Context(), "i", "alice"); err != nil {
		t.Fatalf("RevokeSubject: %v", err)
	}
	wantStatus(t, a, "t2", revocation.Revoked)
}

// A replica that has not copied everything yet calls nothing active, whatever freshness is asked for. What it has is revoked.
func TestNotReady(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, "127.0.0.1:0")
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti=dead"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
			c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
			waitCaughtUp(t, c, s)
			wantStatus(t, c, "alive", revocation.Active)
			c.ready.Store(false) // as it was before the last record came
			for _, f := range []Freshness{Quorum, All, Any} {
				if v := c.CheckFresh(aliceClaims(t, "alive"), CheckOptions{Freshness: f}); v.Status != revocation.Unknown || v.Cause != revocation.CauseNotReady {
					t.Errorf("freshness %d: %+v", f, v)
				}
			}
			if mode == Full {
				wantStatus(t, c, "dead", revocation.Revoked)
			}
		})
	}
}

// A replica whose node is gone answers from memory until its view is too old, then Unknown, and goes on when the node is back.
func TestNodeGone(t *testing.T) {
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}, MaxStaleness: 300 * time.Millisecond, MaxBackoff: 100 * time.Millisecond})
	wantStatus(t, c, "t1", revocation.Active)
	s.stop()
	deadline := time.Now().Add(10 * time.Second)
	for c.Check(aliceClaims(t, "t1")).Cause != revocation.CauseStale {
		if time.Now().After(deadline) {
			t.Fatalf("the view never grows old: %+v", c.Status())
		}
		time.Sleep(10 * time.Millisecond) // between polls
	}
	newServer(t, s.addr)
	for c.Check(aliceClaims(t, "t1")).Status != revocation.Active {
		if time.Now().After(deadline) {
			t.Fatalf("never fresh again: %+v", c.Status())
		}
		time.Sleep(10 * time.Millisecond) // between polls
	}
}

// shiftedWallClock is a clock whose wall hand is moved by hand.
type shiftedWallClock struct {
	clock.Clock
	offset atomic.Int64
}

func (m *shiftedWallClock) Now() time.Time { return m.Clock.Now().Add(time.Duration(m.offset.Load())) }

// A replica on a machine that was stopped by its host, so that its monotonic clock stood still, does not take its view for fresh, and forgets nothing by it.
func TestStoppedMachine(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	clk := &shiftedWallClock{Clock: clock.System()}
	c := openReady(t, Config{Addrs: []string{s.addr}, clock: clk})
	wantStatus(t, c, "t1", revocation.Active)
	s.stop()
	wantStatus(t, c, "t1", revocation.Active) // within MaxStaleness
	guarded := c.now.Load()
	clk.offset.Store(int64(31 * time.Second))
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) { // the wall clock is looked at once a millisecond
		if v := c.Check(aliceClaims(t, "t1")); v.Cause == revocation.CauseStale && v.Age > 30*time.Second {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the view never grows old: %+v", c.Status())
		}
	}
	time.Sleep(250 * time.Millisecond) // two ticks: what expires is told the time there
	if n := c.now.Load() - guarded; n > 10_000 {
		t.Errorf("%d ms have passed for what expires", n)
	}
	if st := c.Status(); st.QuorumAge < 30*time.Second {
		t.Errorf("the view is %s old", st.QuorumAge)
	}
}

// countingDialer counts connections.
type countingDialer struct {
	open, opened atomic.Int64
	latency      time.Duration // of the first read of each connection
}

func (d *countingDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	d.opened.Add(1)
	return &countedConn{Conn: c, open: &d.open, readable: time.Now().Add(d.latency)}, nil
}

// countedConn is a connection that is counted while it is open.
type countedConn struct {
	net.Conn
	once     sync.Once
	open     *atomic.Int64
	readable time.Time
}

func (c *countedConn) Read(p []byte) (int, error) {
	time.Sleep(time.Until(c.readable)) // see dialer.latency
	return c.Conn.Read(p)
}

func (c *countedConn) Close() error {
	c.once.Do(func() { c.open.Add(-1) })
	return c.Conn.Close()
}

// When Close has returned, or Open has failed, no connection is left, whenever that was.
func TestCloseLeavesNoConnection(t *testing.T) {
	s := newServer(t, "127.0.0.1:0")
	var d countingDialer
	cfg := Config{Addrs: []string{s.addr}, ProbeEvery: 10 * time.Millisecond, Dial: d.dial}
	for i := 0; i < 300; i += sweep.Size(t, 3, 1) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*20*time.Microsecond)
		c, err := Open(ctx, cfg)
		if err == nil {
			_ = c.Ready(ctx) // as far as it has come
			if err := c.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
		}
		cancel()
		if n := d.open.Load(); n != 0 {
			t.Fatalf("%d connections are open after client %d (%v)", n, i, err)
		}
	}
	if n := d.opened.Load(); n < 10 {
		t.Fatalf("%d connections were opened", n)
	}
}

// A client keeps connections only to its node, also after it has moved to another one. Until it makes a call, that is
// the one of its stream.
//
// It is not parallel: tests that keep the scheduler busy delay the client, which then rightly dials again.
func TestConnections(t *testing.T) {
	addrs := []string{newServer(t, "127.0.0.1:0").addr, newServer(t, "127.0.0.1:0").addr}
	for mode, each := range map[Mode]struct{ dialed, kept int64 }{Full: {2, 1}, Filter: {1, 1}} {
		// net/http pools a new HTTP/2 connection only after handing it to the first call. Without latency that call
		// can end first, and the next one dials again.
		d := countingDialer{latency: 50 * time.Millisecond}
		cfg := Config{Addrs: addrs, Mode: mode, Dial: d.dial}
		cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, time.Millisecond
		var c *Client
		for i := range int64(8) {
			c = openReady(t, cfg)
			if n := d.opened.Load(); n != (i+1)*each.dialed {
				t.Fatalf("mode %d: %d connections were opened for %d clients", mode, n, i+1)
			}
		}
		for moves := 0; moves < 3; {
			before := c.Status()
			c.mu.Lock()
			c.stream.cancel()
			c.mu.Unlock()
			now := before
			settled := func() bool {
				return now.Sessions > before.Sessions && now.Node != "" && d.open.Load() == 8*each.kept
			}
			for deadline := time.Now().Add(20 * time.Second); !settled(); now = c.Status() {
				if time.Now().After(deadline) {
					t.Fatalf("mode %d: %d connections for 8 clients: %+v", mode, d.open.Load(), now)
				}
				time.Sleep(time.Millisecond) // between polls
			}
			if now.Node != before.Node {
				moves++
			}
		}
	}
}

// Requests still run when a service ends: their checks neither crash nor let a revoked token pass.
func TestCheckWhileClosing(t *testing.T) {
	s := newServer(t, "127.0.0.1:0")
	for _, mode := range []Mode{Full, Filter} {
		s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti=gone"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, Freshness: Any})
		wantStatus(t, c, "gone", revocation.Revoked)
		gone, other := aliceClaims(t, "gone"), aliceClaims(t, "other")
		var handlers sync.WaitGroup
		stop := make(chan struct{})
		for range 4 {
			handlers.Go(func() {
				for {
					if v := c.Check(gone); v.Status == revocation.Active {
						t.Error("a revoked token is active while the client closes")
						return
					}
					c.Status()
					select {
					case <-stop:
						return
					default:
					}
				}
			})
		}
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		for range 3 { // until the memory has gone
			runtime.GC()
			time.Sleep(time.Millisecond) // cleanups run beside
		}
		close(stop)
		handlers.Wait()
		for _, claims := range []*revocation.Claims{gone, other} {
			if v := c.Check(claims); v.Status != revocation.Unknown {
				t.Errorf("after Close a check says %s", v.Status)
			}
		}
		if err := c.Allow(gone); !errors.Is(err, ErrUnknown) {
			t.Errorf("after Close: %v", err)
		}
		c.OnRevoked(gone, func(revocation.Verdict) { t.Error("called after Close") })()
	}
}

// For a moment the name of the nodes may stand for no address.
func TestPolicyWithoutAddress(t *testing.T) {
	cfg := Config{Addrs: []string{"127.0.0.1:1"}, policyInterval: time.Millisecond}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	cfg.Addrs = nil
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	newClient(cfg).renewPolicy(ctx)
}

// A token without exp ends when it is as old as tokens get. To answer 503 would keep its user from the login for good.
func TestOldTokenEnds(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	if err := openReady(t, Config{Addrs: []string{s.addr}}).Ready(t.Context()); err != nil {
		t.Fatalf("Ready: %v", err)
	}
	aging := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true, MaxTokenLifetime: time.Hour}}
	if err := s.node.SetPolicy(t.Context(), aging); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	c := openReady(t, Config{Addrs: []string{s.addr}})
	if err := c.Ready(t.Context()); err != nil {
		t.Fatalf("Ready: %v", err)
	}
	claims := new(revocation.Claims)
	claims.SetIssuedAt(time.Now().Add(-2 * time.Hour).UnixMilli())
	if err := c.Allow(claims); !errors.Is(err, ErrExpired) || !errors.Is(err, ErrRevoked) || errors.Is(err, ErrUnknown) {
		t.Errorf("%v", err)
	}
}
