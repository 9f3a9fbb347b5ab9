package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// oneAddress stands for the address of a load balancer. The tests' dialers decide where it leads.
var oneAddress = []string{"127.0.0.1:1"}

// balancer simulates a load balancer. It numbers its connections from 1, and each one can be frozen separately, as if
// it led to a node of its own.
type balancer struct {
	network
	dialed atomic.Int32
	stream atomic.Int32 // the number of the connection that has the latest replication stream
}

func (b *balancer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	number := b.dialed.Add(1)
	conn, err := b.network.dial(ctx, network, fmt.Sprint(number))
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
			b.frozen.Store(fmt.Sprint(i), true)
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
			inVirtualTime(t, func(t *testing.T) {
				b := &balancer{network: network{to: newServer(t, anyPort).addr}}
				c := openReady(t, Config{Addrs: oneAddress, Dial: b.dial, Mode: test.mode})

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
				wantStatus(t, c, "t", revocation.Revoked)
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
	inVirtualTime(t, func(t *testing.T) {
		c := openReady(t, Config{Addrs: []string{newServer(t, anyPort).addr}, assumeBalancer: true})
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()

		// The first four calls get no answer.
		var calls atomic.Int32
		o := callNodes(ctx, c, writeRetries, func(ctx context.Context, _ string, _ func()) (any, error) {
			if calls.Add(1) <= 4 {
				<-ctx.Done()
			}
			return nil, ctx.Err()
		})
		if o.err != nil {
			t.Errorf("callNodes = %v after %d calls, want success", o.err, calls.Load())
		}
	})
}

// A load balancer may pick a node with a full disk several times in a row. The node ends each of these connections, and
// the client goes on until it reaches another node.
func TestWriteRetriesPastFullDiskBehindBalancer(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		disk := &apitest.FaultyFS{FS: journal.OS()}
		full := newServerWith(t, anyPort,
			node.Config{Key: testKey, Durability: node.DurabilityDisk, Dir: t.TempDir(), FS: disk})
		healthy := &balancer{network: network{to: newServer(t, anyPort).addr}}

		var redialed atomic.Int32
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if disk.On.Load() && redialed.Add(1) <= maxAttempts {
				return dialServer(ctx, network, full.addr)
			}
			return healthy.dial(ctx, network, addr)
		}
		c := openReady(t, Config{Addrs: oneAddress, Dial: dial, MinBackoff: time.Millisecond, assumeBalancer: true})
		apitest.Eventually(t, "the node with the disk is ready", func() bool { return len(full.node.Ready()) == 0 })

		disk.On.Store(true)
		defer disk.On.Store(false)
		c.conn.Reconnect()
		// Reconnect spares a connection that a background call is using, and the write could reuse it.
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
	inVirtualTime(t, func(t *testing.T) {
		lacks, has := newServer(t, anyPort), newServer(t, anyPort)
		r, err := openReady(t, Config{Addrs: []string{has.addr}}).Revoke(t.Context(), Match{"iss": "i", "sub": "alice"})
		if err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		// The first eight connections lead to the node without the write.
		var dialed atomic.Int32
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			if dialed.Add(1) <= 8 {
				return dialServer(ctx, network, lacks.addr)
			}
			return dialServer(ctx, network, has.addr)
		}
		c := openReady(t, Config{Addrs: oneAddress, Dial: dial, assumeBalancer: true})

		r.Confirmed = nil // both nodes have the same name, so the list cannot tell them apart
		if err := c.awaitWrite(t.Context(), r, oneAddress[0]); err != nil {
			t.Errorf("awaitWrite = %v after %d connections, want success", err, dialed.Load())
		}
	})
}

// A load balancer may first send a client to a node that reaches no other node. The client keeps reconnecting, and so
// gets to a healthy node once the balancer has noticed.
func TestClientLeavesPartitionedNodeBehindBalancer(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		// A cluster node that is given no peers reaches no other node.
		partitioned := newServerWith(t, anyPort, node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
		healthy := newServer(t, anyPort)
		healthy.revoke(t, denyOldTokens(t, 0, 1)...)

		var to atomic.Pointer[string]
		to.Store(&partitioned.addr)
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialServer(ctx, network, *to.Load())
		}

		c, err := openClient(t.Context(), Config{Addrs: oneAddress, Dial: dial})
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()
		waitFor(t, c, "a session with the partitioned node", func() bool { return c.Status().Node != "" })

		to.Store(&healthy.addr)
		waitFor(t, c, "a session with the healthy node", c.canAnswer)
		wantStatus(t, c, "old0", revocation.Revoked)
	})
}

// announceAlone makes a test node tell its callers that it runs without a cluster.
func announceAlone(c *edge.Config) { c.Alone = c.Node.Alone }

// A stray node runs alone although the other addresses lead to a cluster. Clients neither follow it nor write to it,
// even when the cluster is down, because it lacks the cluster's revocations.
func TestClientAvoidsStrayNode(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		stray, member := newServer(t, anyPort, announceAlone), newServer(t, anyPort)
		member.revoke(t, denyOldTokens(t, 0, 1)...)

		// Each client ranks the nodes at random, so open several.
		var c *Client
		for range 10 {
			c = openReady(t, Config{Addrs: []string{stray.addr, member.addr}, MinBackoff: time.Millisecond})
			wantStatus(t, c, "old0", revocation.Revoked)
		}

		member.stop()
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}); !errors.Is(err, transport.ErrAlone) {
			t.Errorf("Revoke while only the stray node is up = %v, want ErrAlone", err)
		}
		if n := len(stray.node.Followers()); n > 0 {
			t.Errorf("%d clients follow the stray node, want 0", n)
		}
	})
}

// A URL may list nodes that do not run yet. If they later form a cluster without the node that the client follows, the
// client moves to the cluster.
func TestClientLeavesSingleNodeForCluster(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		first, member := newServer(t, anyPort, announceAlone), newServer(t, anyPort)
		member.revoke(t, denyOldTokens(t, 0, 1)...)

		// At first only the single node can be reached, and it takes writes.
		var up atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == member.addr && !up.Load() {
				return nil, platform.ErrConnRefused
			}
			return dialServer(ctx, network, addr)
		}
		// The periodic rebalancing is an hour away, so it cannot be what moves the client.
		c := openReady(t, Config{Addrs: []string{first.addr, member.addr}, Dial: dial, firstBalanceInterval: time.Hour})
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		up.Store(true)
		waitFor(t, c, "the cluster's revocation", func() bool {
			return c.Check(aliceClaims(t, "old0")).Status == revocation.Revoked
		})
	})
}
