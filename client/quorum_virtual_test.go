//go:build !race

package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// One node without a quorum is no outage. A replica that starts on it accepts no revoked token while it looks for a
// healthy node, or copies that node's records.
func TestStartOnNodeWithoutQuorumDoesNotFailOpen(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				healthy, addrs := rig.NewServer(t, rig.AnyPort), rig.ThreeNodes[:2]
				healthy.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
				n := &rig.Network{To: healthy.Addr}
				n.Routes.Store(addrs[0], newLoneNode(t).Addr)
				n.Delays.Store(addrs[1], delay)

				// The healthy node is down only until the first attempt at a session.
				n.Down.Store(addrs[1], true)
				cfg := Config{Addrs: addrs, Dial: n.Dial, OnUnknown: Allow()}
				c := OpenWithoutWaiting(t, cfg, beforeSessions(func(context.Context) error {
					n.Down.Clear()
					return nil
				}))

				revoked := rig.AliceClaims(t, fmt.Sprint("old", largeTable-1))
				for began := time.Now(); time.Since(began) < 10*time.Second; {
					if v := c.Check(revoked); c.Decide(v) == nil {
						t.Fatalf("a revoked token is accepted after %s: %s (%s)", time.Since(began), v.Status, v.Cause)
					}
					time.Sleep(10 * time.Millisecond) // the rate of the checks
				}
				if !accepts(t, c) {
					t.Errorf("a good token is refused in the end; status: %+v", c.Status())
				}
			})
		})
	}
}

// A replica that starts on a partitioned node moves before its first check, and so answers that rightly.
func TestStartOnPartitionedNodeMovesAtOnce(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		cluster, n := clusterNetwork(t)
		for _, addr := range cluster.Addrs {
			n.Delays.Store(addr, time.Millisecond)
		}
		cluster.Isolate(cluster.Addrs[2])
		time.Sleep(time.Minute) // that node becomes too stale to answer
		cluster.Servers[cluster.Addrs[0]].Revoke(t, rig.DenyOldTokens(t, 0, 1)...)

		for range 30 { // each start chooses its node at random
			cfg := Config{Addrs: cluster.Addrs, Dial: n.Dial, OnUnknown: Allow(), Mode: mode}
			WantStatus(t, OpenWithoutWaiting(t, cfg, replica.Hooks{}), "old0", revocation.Revoked)
		}
	})
}

// Without a quorum the remote fallback cannot answer, so a large copy does not wait for it. A service that fails open
// then still rejects what was revoked before the outage.
func TestLargeCopyGoesOnWithoutQuorum(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		const records = 60_000
		cluster, n := clusterNetwork(t)
		cluster.Servers[cluster.Addrs[0]].Revoke(t, rig.DenyOldTokens(t, 0, records)...)
		time.Sleep(5 * time.Second) // all nodes get them
		cluster.Isolate(cluster.Addrs...)
		time.Sleep(time.Minute) // and become too stale to answer
		for _, addr := range cluster.Addrs {
			n.Delays.Store(addr, 20*time.Microsecond)
		}

		c := OpenWithoutWaiting(t, Config{Addrs: cluster.Addrs, Dial: n.Dial, OnUnknown: Allow()}, replica.Hooks{})
		for i := 0; i < records; i += 1000 {
			WantStatus(t, c, fmt.Sprint("old", i), revocation.Revoked)
		}
	})
}

// If the other nodes are silent, a service that fails open does not wait for them to be given up: a request with a
// short deadline passes as in any outage.
func TestStartWithoutQuorumFailsOpenBesideSilentNodes(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, n := clusterNetwork(t)
		cluster.Isolate(cluster.Addrs...)
		time.Sleep(time.Minute) // all become too stale to answer
		n.Frozen.Store(cluster.Addrs[1], true)

		c := OpenWithoutWaiting(t, Config{Addrs: cluster.Addrs[:2], Dial: n.Dial, OnUnknown: Allow()}, replica.Hooks{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := c.AllowContext(ctx, rig.AliceClaims(t, "good")); err != nil {
			t.Errorf("AllowContext(good token) = %v, want nil; status: %+v", err, c.Status())
		}
	})
}
