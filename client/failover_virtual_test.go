//go:build !race

package client_test

import (
	"context"
	"slices"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// Clients that have all started on one node do not all stay there when the other nodes are back.
func TestClientsSpreadOutWhenNodesReturn(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}

		// Twenty clients start while only the last address is up.
		n.Down.Store(rig.ThreeNodes[0], true)
		n.Down.Store(rig.ThreeNodes[1], true)
		var all []*Client
		for range 20 {
			cfg := Config{Addrs: rig.ThreeNodes, Dial: n.Dial}
			all = append(all, OpenReady(t, cfg))
		}

		n.Down.Clear()
		time.Sleep(21 * time.Second) // each client looks for a better node within 20 s
		count := map[string]int{}
		for _, c := range all {
			count[c.Status().Node]++
		}
		if count[""] > 0 || count[rig.ThreeNodes[2]] > 17 { // a third is expected to stay
			t.Errorf("the clients follow %v, want them spread over the nodes", count)
		}
	})
}

// keepsAccepting checks a good token ten times a second for d, and ends the test if it is refused.
func keepsAccepting(t *testing.T, c *Client, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // the rate of checks
		WantStatus(t, c, "good", revocation.Active)
	}
}

// clusterNetwork returns a new cluster, and a network that leads to its nodes at their own addresses.
func clusterNetwork(t *testing.T) (*rig.Cluster, *rig.Network) {
	n := new(rig.Network)
	cluster := rig.NewCluster(t, node.Config{Clock: n.NodeClock()})
	for _, addr := range cluster.Addrs {
		n.Routes.Store(addr, addr)
	}
	return cluster, n
}

// duringPeriodicHealthCheck returns a client whose periodic health check has the answers of two nodes, and is held up
// by the third, which is frozen. spare is the healthy node that the client does not follow.
func duringPeriodicHealthCheck(t *testing.T, maxStaleness time.Duration) (c *Client, n *rig.Network, spare string) {
	n = &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
	c = OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, MaxStaleness: maxStaleness})
	others := othersThan(c.Status().Node, rig.ThreeNodes)
	n.Frozen.Store(others[0], true)

	before := n.Dials()
	WaitFor(t, c, "a health check", func() bool { return n.Dials() > before })
	time.Sleep(10 * time.Millisecond) // the healthy nodes answer
	return c, n, others[1]
}

// A silent address holds up a periodic health check, so the other nodes' answers are old when it ends. They must not
// lead the client back to a node that has frozen since.
func TestHealthCheckDoesNotUndoFailover(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, n, spare := duringPeriodicHealthCheck(t, 0)
		n.Frozen.Store(c.Status().Node, true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // ends before the health check does
		defer cancel()
		if _, err := c.Revoke(ctx, Match{"iss": "i", "sub": "bob"}, Acknowledged(AckLocal, 0)); err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		time.Sleep(4 * time.Second) // the health check ends
		if st := c.Status(); st.Node != spare || st.Sessions != 2 {
			t.Errorf("Status() = %+v, want the second session, with %s", st, spare)
		}
	})
}

// A periodic health check that is held up does not delay a failover.
func TestHealthCheckDoesNotDelayFailover(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, n, _ := duringPeriodicHealthCheck(t, 2*time.Second)
		n.Frozen.Store(c.Status().Node, true)
		keepsAccepting(t, c, 5*time.Second)
	})
}

// However its node fails, a replica is fresh again within seconds, by one move, and refuses no good token meanwhile.
func TestFailoverRefusesNoGoodToken(t *testing.T) {
	for name, tt := range map[string]struct {
		fail   func(cluster *rig.Cluster, n *rig.Network, addr string)
		within time.Duration
	}{
		"dies": {func(_ *rig.Cluster, n *rig.Network, addr string) {
			n.Down.Store(addr, true)
			n.Cut(addr)
		}, time.Second},
		"freezes": {func(_ *rig.Cluster, n *rig.Network, addr string) { n.Frozen.Store(addr, true) }, 5 * time.Second},

		"is partitioned": {func(c *rig.Cluster, _ *rig.Network, addr string) { c.Isolate(addr) }, 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				cluster, n := clusterNetwork(t)
				c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial, Mode: mode})
				first := c.Status().Node

				tt.fail(cluster, n, first)
				cluster.Servers[othersThan(first, cluster.Addrs)[0]].Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
				keepsAccepting(t, c, tt.within)
				WantStatus(t, c, "old0", revocation.Revoked)

				keepsAccepting(t, c, 40*time.Second) // beyond MaxStaleness, and the next periodic health check
				if st := c.Status(); st.Node == first || st.Sessions != 2 || !isFresh(c) {
					t.Errorf("Status() = %+v, want a fresh replica in its second session, at another node", st)
				}
			})
		})
	}
}

// A stale client moves to the only healthy node, whichever it prefers.
func TestFailoverSkipsStaleNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster := rig.NewCluster(t, node.Config{})
		stale, healthy := cluster.Addrs[0], cluster.Addrs[1]
		want := make(map[*Client]string)
		for range 8 { // each client ranks the nodes at random
			n := &rig.Network{To: stale}
			c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
			want[c] = othersThan(c.Status().Node, rig.ThreeNodes)[0]
			n.Routes.Store(want[c], healthy)
		}

		cluster.Isolate(stale)
		time.Sleep(8 * time.Second) // the clients notice, and move
		for c, addr := range want {
			if st := c.Status(); st.Node != addr || st.Sessions != 2 {
				t.Errorf("Status() = %+v, want the second session, with %s", st, addr)
			}
		}
	})
}

// If all nodes are about equally stale, no move would help, and the client stays. But a stale node is better than a
// silent one.
func TestClientStaysWithoutFresherNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, n := clusterNetwork(t)
		c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
		first := c.Status().Node

		cluster.Isolate(cluster.Addrs...)
		keepsAccepting(t, c, 20*time.Second)
		if st := c.Status(); st.Node != first || st.Sessions != 1 {
			t.Errorf("Status() without a majority anywhere = %+v, want the first session", st)
		}

		others := othersThan(first, cluster.Addrs)
		n.Frozen.Store(first, true)
		n.Frozen.Store(others[0], true)
		WaitWithin(t, c, 10*time.Second, "the node that answers", func() bool { return c.Status().Node == others[1] })
	})
}

// A healthy client moves to its most preferred node among those that are healthy and near, by round-trip time.
func TestClientMovesToPreferredNearNode(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, tt := range []struct {
		name      string
		rtts      [3]time.Duration // of the preferred node, which the client follows, and of the two others
		lastStale bool
		moves     bool // to the last node
	}{
		{"all are near", [3]time.Duration{2 * ms, ms, ms / 10}, false, false},
		{"only the current node is near", [3]time.Duration{ms, 30 * ms, 80 * ms}, false, false},
		{"only another node is near", [3]time.Duration{30 * ms, 80 * ms, ms}, false, true},
		{"all are far away", [3]time.Duration{100 * ms, 90 * ms, 80 * ms}, false, false},
		{"the near node is stale", [3]time.Duration{30 * ms, 80 * ms, ms}, true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				cluster, n := clusterNetwork(t)
				c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
				want := c.Status()
				order := append([]string{want.Node}, othersThan(want.Node, cluster.Addrs)...)
				for i, addr := range order {
					n.Delays.Store(addr, tt.rtts[i])
				}
				if tt.lastStale {
					cluster.Isolate(order[2])
				}
				if tt.moves {
					want.Node, want.Sessions = order[2], 2
				}

				keepsAccepting(t, c, 25*time.Second) // the client looks for a better node within 20 s
				if st := c.Status(); st.Node != want.Node || st.Sessions != want.Sessions {
					t.Errorf("Status() = %+v, want session %d, with %s", st, want.Sessions, want.Node)
				}
			})
		})
	}
}

// A client returns to its preferred node when that is back, and is left with one connection.
func TestClientReturnsToPreferredNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
		first := c.Status().Node

		n.Down.Store(first, true)
		n.Cut(first)
		WaitFor(t, c, "a second session", func() bool { return c.Status().Sessions == 2 })
		n.Down.Clear()
		keepsAccepting(t, c, 25*time.Second) // the client looks for a better node within 20 s
		if st := c.Status(); st.Node != first || st.Sessions != 3 || n.Open() != 1 {
			t.Errorf("Status() = %+v with %d connections, want the third session, with %s, and 1", st, n.Open(), first)
		}
	})
}

// A cluster that is restored from a backup has an older voter list than the client. The client follows it nevertheless,
// logs that once, and keeps the revocations that the cluster has lost. But it needs a majority of its voters, or of its
// addresses: a minority may be leftover nodes that lack acknowledged writes.
func TestClientFollowsRestoredCluster(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		addresses int
		restored  []string // the names of the nodes that have an older list; the client's voters are n1 to n3
		follows   bool
	}{
		{"one of three voters", 3, []string{"n1"}, false},
		{"two of three voters", 5, []string{"n1", "n2"}, true},
		{"nodes that are no voters", 5, []string{"m1", "m2"}, false},
		{"two of three addresses, with new names", 3, []string{"m1", "m2"}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				var log logtest.Buffer
				n := &rig.Network{To: rig.NewCluster(t, node.Config{}).Addrs[0]}
				addrs := append(slices.Clone(rig.ThreeNodes), "127.0.0.1:4", "127.0.0.1:5")[:tt.addresses]
				c := OpenReady(t, Config{Addrs: addrs, Dial: n.Dial, Logger: rig.LoggerTo(&log)})
				if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "lost"}); err != nil {
					t.Fatalf("Revoke: %v", err)
				}

				// Empty nodes stand for the restored cluster.
				for i, name := range tt.restored {
					s := rig.NewServerWith(t, rig.AnyPort, node.Config{Name: name, Key: rig.Key})
					n.Routes.Store(addrs[i], s.Addr)
				}
				for _, addr := range addrs[len(tt.restored):] {
					n.Down.Store(addr, true)
				}
				n.Cut(addrs...)

				time.Sleep(40 * time.Second) // beyond MaxStaleness
				lines := log.Count("begun again")
				if got := accepts(t, c); got != tt.follows || (lines == 1) != tt.follows || lines > 1 {
					t.Errorf("the client accepts tokens: %t, want %t; log:\n%s", got, tt.follows, &log)
				}
				WantStatus(t, c, "lost", revocation.Revoked)
			})
		})
	}
}
