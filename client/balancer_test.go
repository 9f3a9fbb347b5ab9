package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// balancer simulates a load balancer. It numbers its connections from 1, and each one can be frozen separately, as if
// it led to a node of its own.
type balancer struct {
	rig.Network
	dialed atomic.Int32
	stream atomic.Int32 // the number of the connection that has the latest replication stream
}

func (b *balancer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	number := b.dialed.Add(1)
	conn, err := b.Network.Dial(ctx, network, fmt.Sprint(number))
	if err != nil {
		return nil, err
	}
	return balancedConn{conn, b, number}, nil
}

// balancedConn tells its balancer when it becomes a replication stream.
type balancedConn struct {
	net.Conn
	balancer *balancer
	number   int32
}

func (c balancedConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("Upgrade: revokd-exchange")) {
		c.balancer.stream.Store(c.number)
	}
	return c.Conn.Write(b)
}

// freeze makes all existing connections drop their data, except the one with the number except.
func (b *balancer) freeze(except int32) {
	for i := range b.dialed.Load() + 1 {
		if i != except {
			b.Frozen.Store(fmt.Sprint(i), true)
		}
	}
}

// With only one address, a write whose connection has gone silent is repeated on a new connection. A replication stream
// that still works is not interrupted for that.
func TestWriteReplacesDeadConnection(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		mode     Mode
		lives    bool          // the replication stream does not freeze
		deadline time.Duration // of the write; 0: none
	}{
		{"the stream lives", Full, true, 0},
		{"the stream lives, with a deadline", Full, true, 4 * time.Second},
		{"all are dead", Full, false, 4 * time.Second},
		{"all are dead, in Filter mode, which shares one HTTP/2 connection", Filter, false, 4 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				b := &balancer{Network: rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}}
				c := OpenReady(t, Config{Addrs: rig.OneAddress, Dial: b.dial, Mode: test.mode})

				// The first write leaves a connection in the pool, which then freezes.
				if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"}); err != nil {
					t.Fatalf("Revoke: %v", err)
				}
				var working int32 // no connection has the number 0
				if test.lives {
					working = b.stream.Load()
				}
				b.freeze(working)

				ctx := t.Context()
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}
				if _, err := c.Revoke(ctx, Match{"iss": "i", "sub": "alice"}); err != nil {
					t.Fatalf("Revoke after the freeze = %v, want success", err)
				}
				WantStatus(t, c, "t", revocation.Revoked)
				if sessions := c.Status().Sessions; test.lives && sessions != 1 {
					t.Errorf("Status().Sessions = %d, want 1: the working stream must be kept", sessions)
				}
			})
		})
	}
}

// A load balancer may pick a silent node several times in a row. The client keeps starting further calls to the same
// address, without waiting for the earlier ones, until one gets through.
func TestWriteRetriesPastSilentNodesBehindBalancer(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		// The first four calls get no answer.
		var writes atomic.Int32
		silence := func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			if calls(r, "Revoke") && writes.Add(1) <= 4 {
				return hang(r)
			}
			return next.RoundTrip(r)
		}
		c := openIntercepted(t, Config{Addrs: rig.NewCluster(t, node.Config{}).Addrs[:1]}, silence)

		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		if _, err := c.Revoke(ctx, Match{"iss": "i", "sub": "alice"}); err != nil || writes.Load() < 5 {
			t.Errorf("Revoke = %v after %d calls, want success of the fifth", err, writes.Load())
		}
	})
}

// A load balancer may pick a node with a full disk several times in a row. The node ends each of these connections, and
// the client goes on until it reaches another node.
func TestWriteRetriesPastFullDiskBehindBalancer(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		disk := &apitest.FaultyFS{FS: journal.OS()}
		full := rig.NewServerWith(t, rig.AnyPort,
			node.Config{Key: rig.Key, Durability: node.DurabilityDisk, Dir: t.TempDir(), FS: disk})
		healthy := &balancer{Network: rig.Network{To: rig.NewCluster(t, node.Config{}).Addrs[0]}}

		const maxAttempts = 5 // of a write that has no reason to try harder
		var redialed atomic.Int32
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if disk.On.Load() && redialed.Add(1) <= maxAttempts {
				return rig.Dial(ctx, network, full.Addr)
			}
			return healthy.dial(ctx, network, addr)
		}
		c := OpenReady(t, Config{Addrs: rig.OneAddress, Dial: dial, MinBackoff: time.Millisecond})
		apitest.Eventually(t, "the node with the disk is ready", func() bool { return len(full.Node.Ready()) == 0 })

		disk.On.Store(true)
		defer disk.On.Store(false)
		// The write must not get through on a connection from the pool.
		healthy.freeze(healthy.stream.Load())
		_, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"})
		if err != nil || redialed.Load() <= maxAttempts {
			t.Errorf("Revoke = %v after %d connections, want success at the healthy node", err, redialed.Load())
		}
	})
}

// A load balancer may pick a node that lacks a write for several sessions in a row. A client that waits for the write
// keeps reconnecting until it reaches a node that has it.
func TestAwaitWriteReconnectsUntilNodeHasWrite(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		has := rig.NewServerWith(t, rig.AnyPort, node.Config{Name: "other", Key: rig.Key})

		// The write and the ninth session lead to a node whose records never reach the cluster.
		var sessions atomic.Int32
		balance := func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			if calls(r, "Revoke") || rig.IsSession(r) && sessions.Add(1) > 8 {
				r = sentTo(has.Addr, r)
			}
			return next.RoundTrip(r)
		}
		c := openIntercepted(t, Config{Addrs: rig.NewCluster(t, node.Config{}).Addrs[:1]}, balance)

		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}); err != nil {
			t.Errorf("Revoke = %v after %d sessions, want success", err, sessions.Load())
		}
		WantStatus(t, c, "t", revocation.Revoked)
	})
}

// A load balancer may first send a client to a node that reaches no other node. The client keeps reconnecting, and so
// gets to a healthy node once the balancer has noticed.
func TestClientLeavesPartitionedNodeBehindBalancer(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		partitioned := newLoneNode(t)
		healthy := rig.NewServer(t, rig.AnyPort)
		healthy.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)

		var to atomic.Pointer[string]
		to.Store(&partitioned.Addr)
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return rig.Dial(ctx, network, *to.Load())
		}

		c, err := OpenClient(t.Context(), Config{Addrs: rig.OneAddress, Dial: dial})
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()
		WaitFor(t, c, "a session with the partitioned node", func() bool { return c.Status().Node != "" })

		to.Store(&healthy.Addr)
		WaitFor(t, c, "a session with the healthy node", func() bool { return accepts(t, c) })
		WantStatus(t, c, "old0", revocation.Revoked)
	})
}

// announceAlone makes a test node tell its callers that it runs without a cluster.
func announceAlone(c *edge.Config) { c.Alone = c.Node.Alone }

// A stray node runs alone although the other addresses lead to a cluster. Clients neither follow it nor write to it,
// even when the cluster is down, because it lacks the cluster's revocations.
func TestClientAvoidsStrayNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		stray, member := rig.NewServer(t, rig.AnyPort, announceAlone), rig.NewServer(t, rig.AnyPort)
		member.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)

		// Each client ranks the nodes at random, so open several.
		var c *Client
		for range 10 {
			c = OpenReady(t, Config{Addrs: []string{stray.Addr, member.Addr}, MinBackoff: time.Millisecond})
			WantStatus(t, c, "old0", revocation.Revoked)
		}

		member.Stop()
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}); !errors.Is(err, transport.ErrAlone) {
			t.Errorf("Revoke while only the stray node is up = %v, want ErrAlone", err)
		}
		if n := len(stray.Node.Followers()); n > 0 {
			t.Errorf("%d clients follow the stray node, want 0", n)
		}
	})
}

// A URL may list nodes that do not run yet. If they later form a cluster without the node that the client follows, the
// client moves to the cluster.
func TestClientLeavesSingleNodeForCluster(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		first, member := rig.NewServer(t, rig.AnyPort, announceAlone), rig.NewServer(t, rig.AnyPort)
		member.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)

		// At first only the single node can be reached, and it takes writes.
		var up atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == member.Addr && !up.Load() {
				return nil, platform.ErrConnRefused
			}
			return rig.Dial(ctx, network, addr)
		}
		// Health checks fail, so the search for a nearer node cannot be what moves the client.
		noHealthChecks := func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			if isHealthCheck(r) {
				return nil, errBlocked
			}
			return next.RoundTrip(r)
		}
		c := openIntercepted(t, Config{Addrs: []string{first.Addr, member.Addr}, Dial: dial}, noHealthChecks)
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		up.Store(true)
		WaitFor(t, c, "the cluster's revocation", func() bool {
			return c.Check(rig.AliceClaims(t, "old0")).Status == revocation.Revoked
		})
	})
}
