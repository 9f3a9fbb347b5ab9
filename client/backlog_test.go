package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// A busy process takes longer to leave a node that has failed, but does so before it would refuse good tokens.
func TestBusyProcessLeavesFailedNodeInTime(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(c *Client, n *network, addr string){
		"frozen": func(_ *Client, n *network, addr string) { n.frozen.Store(addr, true) },
		"down": func(c *Client, n *network, addr string) {
			n.down.Store(addr, true)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.attempt.cancel()
		},
	} {
		for _, limit := range []time.Duration{2 * time.Second, 12 * time.Second, 30 * time.Second} {
			t.Run(name+" "+limit.String(), func(t *testing.T) {
				t.Parallel()
				inVirtualTime(t, func(t *testing.T) {
					s := newServer(t, anyPort)
					n := &network{to: s.addr}
					c := openReady(t, Config{Addrs: threeNodes, Dial: n.dial, MaxStaleness: limit, backlog: time.Hour})

					fail(c, n, c.Status().Node)
					s.revoke(t, denyOldTokens(t, 0, 1)...)
					waitFor(t, c, "the revocation", func() bool {
						wantStatus(t, c, "good", revocation.Active)
						return c.Check(aliceClaims(t, "old0")).Status == revocation.Revoked
					})
				})
			})
		}
	}
}

// A backlog does not explain a node's own word that it is stale.
func TestBusyProcessSuspectsPartitionedNode(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		suspects := func(c *Client) bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			mono := c.cfg.clock.Mono()
			return c.responsive(mono) && c.suspectsNode(mono)
		}
		if suspects(openReady(t, Config{Addrs: []string{newServer(t, anyPort).addr}})) {
			t.Error("the client suspects a healthy node")
		}

		partitioned := newServerWith(t, anyPort, node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
		c, err := openClient(t.Context(), Config{Addrs: []string{partitioned.addr}, MaxStaleness: time.Second})
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()
		waitFor(t, c, "a suspicion", func() bool { return suspects(c) })
	})
}

// A busy process does not look for a nearer node, and without a session it dials only to get one.
func TestBusyProcessSkipsSurveys(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n := &network{to: newServer(t, anyPort).addr}
		var dials atomic.Int64
		c := openReady(t, Config{
			Addrs: threeNodes, firstBalanceInterval: 20 * time.Millisecond, backlog: time.Second,
			Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				return n.dial(ctx, network, addr)
			},
		})

		before := dials.Load()
		time.Sleep(time.Second) // fifty times the interval
		if got := dials.Load() - before; got != 0 {
			t.Errorf("%d dials while the replica is fresh, want none", got)
		}

		for _, addr := range threeNodes {
			n.down.Store(addr, true)
		}
		c.mu.Lock()
		c.attempt.cancel()
		c.mu.Unlock()
		began, before := time.Now(), dials.Load()
		time.Sleep(12 * time.Second) // the outage, in which an idle process would survey several times

		attempts := int64(time.Since(began) / (c.cfg.MaxStaleness / 8)) // the shortest pause
		if got := dials.Load() - before; got > 2*attempts {             // each tries the upgrade, and then gRPC
			t.Errorf("%d dials without a session, want at most %d", got, 2*attempts)
		}
	})
}
