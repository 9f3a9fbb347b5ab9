//go:build !race

package client_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// releaseWithoutQuorum returns a start whose slow copy goes on only after the cluster has lost its quorum, so that
// both the replica and its remote fallback are stale.
func releaseWithoutQuorum(t *testing.T) *heldStart {
	cluster := rig.NewCluster(t, node.Config{})
	h := &heldStart{server: cluster.Servers[cluster.Addrs[0]], released: make(chan struct{}), copied: 4 << 10}
	h.network, h.copyDelay = &rig.Network{To: h.server.Addr}, 20*time.Millisecond
	h.server.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
	h.open(t, Config{})
	WantStatus(t, h.Client, "good", revocation.Active)

	cluster.Isolate(cluster.Addrs...)
	time.Sleep(12 * time.Second) // both get stale enough to look for another node, but can still answer
	h.wantStarting(t)
	h.release()
	return h
}

// Without a quorum the replica cannot get fresh. It takes over all the same, but only once it has the writes that its
// node has taken during the copy, which the remote fallback has already shown to checks.
func TestStaleReplicaTakesOverFromStaleFallback(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := releaseWithoutQuorum(t)

		const lag = 40 // writes: 400 ms, a few round trips of the slow link
		n := 0
		for left := lag; left > 0; n++ {
			if n == 1000 {
				t.Fatalf("the replica has not taken over after %d writes; status: %+v", n, h.Status())
			}
			write := rig.DenyOldTokens(t, largeTable+n, 1)
			if _, _, err := h.server.Node.Write(t.Context(), write, node.WriteOptions{Ack: node.AckLocal}); err != nil {
				t.Fatalf("Write: %v", err)
			}
			time.Sleep(10 * time.Millisecond) // the rate of the writes
			WantStatus(t, h.Client, fmt.Sprint("old", largeTable+n-lag), revocation.Revoked)
			if h.Status().Ready {
				left--
			}
		}
		if n < 3*lag {
			t.Errorf("the copy has lasted for only %d writes, too few for the test to prove anything", n-lag)
		}

		WantStatus(t, h.Client, "good", revocation.Active)
		time.Sleep(20 * time.Second) // past MaxStaleness, which counts from the loss of the quorum
		if v := h.Check(rig.AliceClaims(t, "good")); v.Cause != revocation.CauseStale {
			t.Errorf("Check(good token) = %s (%s), want Unknown for staleness", v.Status, v.Cause)
		}
	})
}

// If the node is lost just as that copy is complete, the replica does not wait for more: it alone can answer now.
func TestStaleReplicaTakesOverInOutage(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := releaseWithoutQuorum(t)
		WaitFor(t, h.Client, "the whole copy", func() bool { return h.Status().Records == largeTable })
		h.wantStarting(t)

		h.stopNode()
		WaitWithin(t, h.Client, 2*time.Second, "the takeover", func() bool { return h.Status().Ready })
		WantStatus(t, h.Client, "old7999", revocation.Revoked)
	})
}
