// Package revokdtest gives a test a real revokd node and its client, in memory. It starts in milliseconds and uses no
// file or environment variable, and no port unless you ask for one, so tests can run in parallel.
//
//	func TestLogout(t *testing.T) {
//		node := revokdtest.New(t, revokdtest.WithNoIssuer())
//		service := newService(node.Client, node.Secret) // the code under test
//		token := node.Token("alice")
//		// Call the service with the token, log out, and expect 401.
//	}
//
// The node behaves like "revokd agent --jwt-secret-file", or with [WithNoIssuer] like "revokd agent --no-issuer".
// Choose the one that you run in production. Other options set the application's secret and claims, so that the tokens
// of its own login work too. [Node.Outage] shows what the service does without nodes.
//
// # Code that opens its own client
//
// [Node.URL] is the value for client.Config.URL or REVOKD_URL. [Start] is for a node that several tests share:
//
//	func TestMain(m *testing.M) {
//		node, err := revokdtest.Start(revokdtest.WithSecret(secret))
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer node.Close()
//		os.Setenv("REVOKD_URL", node.URL())
//		m.Run()
//	}
//
// [Node.Outage] and [Node.Restore] apply to such clients too. One in another process only loses its connection.
//
// # Time
//
// "Log out everywhere" returns at the next whole second, as in production. Inside [testing/synctest.Test] that takes no
// real time, and time.Sleep lets tokens expire. There, call [New] first: it moves the clock from the year 2000, which
// nodes take for a clock that was never set, to 2026. In Go 1.26, synctest can crash under the race detector: see
// https://go.dev/issue/76691.
//
// A password change takes no longer than that: the clients of this process do not wait for logins in flight.
//
// # Goroutines
//
// [New] and [Start] run the node, its API and the client, and [Node.URL] accepts connections. [Node.Close] waits for
// them all.
package revokdtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/memnet"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/ttlstore"
)

// TB is the part of [testing.TB] that this package uses.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// Node is an in-memory revokd node, together with a client of it. All methods may be called concurrently. If
// [Node.Token], [Node.URL] or [Node.Restore] fails, it calls Fatalf on the test that was passed to [New]. For a node
// from [Start] it panics instead.
type Node struct {
	*client.Client
	// Secret is the HMAC key of the tokens: random, or that of [WithSecret]. It is nil with [WithSigningKey].
	Secret []byte

	t          failer
	cfg        config
	network    *memnet.Network
	clock      *testClock             // the clock of all clients, which Outage moves; the node has its own
	listenOnce func() (string, error) // calls listen once
	closeOnce  func() error           // calls closeAll once

	mu         sync.Mutex       // guards the fields below
	closers    []func() error   // cleanup functions, which Close calls in reverse order
	urlClients []*client.Client // the clients that this process has opened with URL
}

// failer is the part of TB that a node needs after its start.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// panicFailer is the failer of a node that belongs to no test.
type panicFailer struct{}

func (panicFailer) Helper()                           {}
func (panicFailer) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// waitTimeout limits each wait for the node or a client. Only a bug or a frozen machine makes one take that long.
const waitTimeout = time.Minute

// New starts a node and returns once its client is ready. Both are closed when the test ends.
func New(t TB, opts ...Option) *Node {
	t.Helper()
	n, err := Start(opts...)
	if err != nil {
		t.Fatalf("%v", err)
		return nil
	}

	n.t = t
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Fatalf("revokdtest: %v", err)
		}
	})
	return n
}

// Start is [New] for code without a test, such as TestMain. The caller must call [Node.Close].
func Start(opts ...Option) (*Node, error) {
	advanceBubbleClock()
	n := &Node{t: panicFailer{}, network: memnet.New(), clock: newClock()}
	n.listenOnce = sync.OnceValues(n.listen)
	n.closeOnce = sync.OnceValue(n.closeAll)

	n.cfg.domain.Secret = []byte(rand.Text() + rand.Text())
	for _, set := range opts {
		set(&n.cfg)
	}
	n.Secret = n.cfg.domain.Secret

	err := n.startNode()
	if err == nil {
		err = n.openClient()
	}
	if err != nil {
		return nil, fmt.Errorf("revokdtest: %w", errors.Join(err, n.Close()))
	}
	return n, nil
}

// Close shuts down the node and its client, and closes the port of [Node.URL]. Further calls do nothing.
func (n *Node) Close() error { return n.closeOnce() }

func (n *Node) onClose(f func() error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closers = append(n.closers, f)
}

func (n *Node) closeAll() (err error) {
	n.mu.Lock()
	closers := n.closers
	n.mu.Unlock()

	for _, f := range slices.Backward(closers) {
		err = errors.Join(err, f())
	}
	return err
}

// startNode runs the node and its API on n.network, and waits until the node is ready.
func (n *Node) startNode() error {
	domain := n.cfg.domain
	if domain.NoIssuer {
		domain.Secret, domain.PublicKey = nil, nil // they are only for Token and the application
	}
	verifier, err := domain.Verifier()
	if err != nil {
		return err
	}

	var key revocation.Key
	rand.Read(key[:])
	clock := newClock()
	server, err := node.New(node.Config{
		Name: "revokdtest", Durability: node.DurabilityMemory, Key: key, Policy: verifier.Policy(), Clock: clock,
		Store: ttlstore.Config{Heap: true, Shards: 1},
	})
	if err != nil {
		return err
	}

	cfg := edge.Config{Node: server, Verifier: verifier, Clock: clock}
	cfg.Identity = func() *revokdv1.IdentityResponse { return &revokdv1.IdentityResponse{FingerprintKey: key[:]} }
	api, err := edge.New(cfg)
	if err != nil {
		return errors.Join(err, server.Close())
	}

	// The API stops first, because its last requests need the node.
	serving, stopServing := context.WithCancel(context.Background())
	running, stopRunning := context.WithCancel(context.Background())
	var g errgroup.Group
	g.Go(func() error { return server.Run(running) })
	g.Go(func() error {
		defer stopRunning()
		return api.Serve(serving, n.network)
	})

	n.onClose(func() error {
		n.network.Cut()
		stopServing()
		return errors.Join(g.Wait(), server.Close())
	})
	return await("the node is not ready", func() bool { return len(server.Ready()) == 0 })
}

// openClient sets n.Client to a client that dials n.network, and waits until it has caught up.
func (n *Node) openClient() (err error) {
	cfg := n.cfg.client
	cfg.URL = "http://" + n.network.Addr().String()
	cfg.Addrs = nil
	cfg.Dial = n.network.Dial
	cfg.TLS = nil
	cfg.TokenFile = ""

	cfg.Name = cmp.Or(cfg.Name, "revokdtest")
	cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, 100*time.Millisecond // reconnect quickly after an outage
	cfg.Store.Heap = true
	cfg.Store.Shards = 1

	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	wrap := func(next http.RoundTripper) http.RoundTripper { return writeBarrier{withDelay(next), n} }
	*replica.HooksOf(&cfg) = replica.Hooks{Clock: n.clock, NoPasswordMargin: true, Transport: wrap}
	if n.Client, err = client.Open(ctx, cfg); err != nil {
		return err
	}

	n.onClose(n.Client.Close)
	return n.awaitFresh(n.Client)
}

// Cut disconnects all clients, as in the first seconds of an outage. Writes fail with [client.ErrUnavailable]. Checks
// are answered from memory until MaxStaleness has passed, which is 30 s by default.
func (n *Node) Cut() { n.network.Cut() }

// Outage simulates a [Node.Cut] that has lasted for more than an hour. Tokens that were revoked before stay revoked.
// Other tokens get [client.ErrUnknown], or what client.Config.OnUnknown says. The simulated hour does not count towards
// the expiry of tokens.
func (n *Node) Outage() {
	n.Cut()
	n.clock.setWallOffset(time.Hour + n.cfg.client.MaxStaleness)
}

// Restore ends a [Node.Cut] or [Node.Outage]. It returns when checks and writes work again.
func (n *Node) Restore() {
	n.t.Helper()
	n.clock.setWallOffset(0)
	n.network.Restore()

	for _, c := range append(n.copyURLClients(), n.Client) {
		if err := n.awaitFresh(c); err != nil {
			n.t.Fatalf("revokdtest: %v", err)
		}
	}
}

// awaitFresh waits until c is connected and in sync with the node, or is closed.
func (n *Node) awaitFresh(c *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()

	began := n.clock.Mono()
	return await("the client does not catch up", func() bool {
		closed := errors.Is(c.Ready(ctx), client.ErrClosed)
		s := c.Status()
		return closed || s.Ready && s.Node != "" && s.QuorumAge <= n.clock.Mono()-began+time.Second
	})
}

// await polls ok until it returns true. On a timeout it returns an error that begins with failure.
func await(failure string, ok func() bool) error {
	timeout := time.After(waitTimeout)
	for !ok() {
		select {
		case <-timeout:
			return fmt.Errorf("%s within %s", failure, waitTimeout)
		case <-time.After(200 * time.Microsecond):
		}
	}
	return nil
}
