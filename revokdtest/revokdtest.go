// Package revokdtest gives a test a real revokd node and its client, in memory. It starts in milliseconds and uses no
// port, file or environment variable, so tests can run in parallel.
//
//	func TestLogout(t *testing.T) {
//		node := revokdtest.New(t)
//		service := newService(node.Client, node.Secret) // the code under test
//		token := node.Token("alice")
//		// Call the service with the token, log out, and expect 401.
//	}
//
// The node behaves like "revokd agent --jwt-secret-file". Options give it the application's secret and claims, so that
// it also accepts the tokens of the application's own login. [Node.Outage] shows what the service does without nodes.
//
// # Time
//
// "Log out everywhere" returns at the next whole second, as in production. Inside [testing/synctest.Test] that takes no
// real time, and time.Sleep lets tokens expire. There, call [New] first: it moves the clock from the year 2000, which
// nodes take for a clock that was never set, to 2026.
//
// # Goroutines
//
// New runs the node, its API and the client until the test ends, and the test's cleanup waits for them.
package revokdtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// TB is the part of [testing.TB] that this package uses.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// Node is a node in memory, with the methods of its client. All methods may be called concurrently, but [Node.Token]
// and [Node.Restore] end the test if they fail.
type Node struct {
	*client.Client
	// Secret is the HMAC key of the tokens: random, or that of [WithSecret]. It is nil with [WithSigningKey].
	Secret []byte

	t       TB
	cfg     config
	network *network
	clock   *testClock // of the client
}

// patience limits the waits that only a bug or a frozen machine can exhaust.
const patience = time.Minute

// New starts a node and returns once its client is ready. Both are closed when the test ends.
func New(t TB, opts ...Option) *Node {
	t.Helper()
	leaveYear2000()
	n := &Node{t: t, network: newNetwork(), clock: newClock()}
	n.cfg.tokens.Secret = []byte(rand.Text() + rand.Text())
	for _, set := range opts {
		set(&n.cfg)
	}
	n.Secret = n.cfg.tokens.Secret
	if err := n.startNode(); err != nil {
		t.Fatalf("revokdtest: %v", err)
	}
	if err := n.openClient(); err != nil {
		t.Fatalf("revokdtest: %v", err)
	}
	return n
}

func (n *Node) startNode() error {
	verifier, err := n.cfg.tokens.Verifier()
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
	n.t.Cleanup(func() {
		n.network.cut()
		stopServing()
		if err := errors.Join(g.Wait(), server.Close()); err != nil {
			n.t.Fatalf("revokdtest: %v", err)
		}
	})
	return await("the node is not ready", func() bool { return len(server.Ready()) == 0 })
}

func (n *Node) openClient() (err error) {
	cfg := n.cfg.client
	cfg.Addrs, cfg.Dial, cfg.TLS, cfg.TokenFile = []string{address.String()}, n.network.dial, nil, ""
	cfg.Name = cmp.Or(cfg.Name, "revokdtest")
	cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, 100*time.Millisecond // so that an outage costs a test no time
	cfg.Store.Heap, cfg.Store.Shards = true, 1
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	ctx = clientapi.WithHooks(ctx, clientapi.Hooks{Clock: n.clock, Transport: withLatency})
	if n.Client, err = client.Open(ctx, cfg); err != nil {
		return err
	}
	n.t.Cleanup(func() {
		if err := n.Close(); err != nil {
			n.t.Fatalf("revokdtest: %v", err)
		}
	})
	return n.awaitFresh()
}

// Cut disconnects the client, as in the first seconds of an outage. Writes fail with [client.ErrUnavailable]. Checks
// are answered from memory until MaxStaleness has passed, which is 30 s by default.
func (n *Node) Cut() { n.network.cut() }

// Outage is [Node.Cut] after more than an hour. Tokens that are known to be revoked still are. The others get
// [client.ErrUnknown], or what client.Config.OnUnknown says. Tokens do not age by it.
func (n *Node) Outage() {
	n.Cut()
	n.clock.setAhead(time.Hour + n.cfg.client.MaxStaleness)
}

// Restore ends a [Node.Cut] or [Node.Outage]. It returns when checks and writes work again.
func (n *Node) Restore() {
	n.t.Helper()
	n.clock.setAhead(0)
	n.network.restore()
	if err := n.awaitFresh(); err != nil {
		n.t.Fatalf("revokdtest: %v", err)
	}
}

// awaitFresh waits until the client is connected and has a recent view of the node.
func (n *Node) awaitFresh() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		return err
	}
	began := n.clock.Mono()
	return await("the client does not catch up", func() bool {
		s := n.Status()
		return s.Node != "" && s.QuorumAge <= n.clock.Mono()-began+time.Second
	})
}

func await(failure string, ok func() bool) error {
	for timeout := time.After(patience); !ok(); {
		select {
		case <-timeout:
			return fmt.Errorf("%s within %s", failure, patience)
		case <-time.After(200 * time.Microsecond):
		}
	}
	return nil
}
