package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// When the current node freezes, a write goes to another node. The replication session moves too, because the write
// returns only once the replica has it.
func TestWriteLeavesFrozenNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
		first := c.Status().Node

		n.Frozen.Store(first, true)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Revoke(ctx, Match{"iss": "i", "sub": "alice"}); err != nil {
			t.Fatalf("Revoke with a frozen node = %v, want success; status: %+v", err, c.Status())
		}
		if c.Status().Node == first {
			t.Fatalf("the client still follows the frozen node, want another one; status: %+v", c.Status())
		}
		WantStatus(t, c, "t", revocation.Revoked)
	})
}

// The client surveys all nodes for their staleness from time to time. A silent address holds up such a survey, so the
// other nodes' answers are old when it ends. They must not lead the client back to a node that has frozen since.
func TestSurveyDoesNotUndoFailover(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
		order := c.rankedAddresses()
		locked := func(f func() bool) func() bool {
			return func() bool {
				c.mu.Lock()
				defer c.mu.Unlock()
				return f()
			}
		}

		// Start a periodic survey, which the frozen last node holds up.
		n.Frozen.Store(order[2], true)
		WaitFor(t, c, "a survey", locked(func() bool {
			c.failover.balanceAt = 0 // makes the survey due
			return c.failover.surveying
		}))

		// The first nine writes give the current node the time to answer the survey. Then it freezes, and the last
		// write makes the client fail over.
		for i := range 10 {
			if i == 9 {
				n.Frozen.Store(order[0], true)
			}
			if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": fmt.Sprint("user", i)}); err != nil {
				t.Fatalf("Revoke: %v", err)
			}
		}

		WaitFor(t, c, "the end of the survey", locked(func() bool { return !c.failover.surveying }))
		if locked(func() bool { return c.target == order[0] || c.attempt != nil && c.attempt.addr == order[0] })() {
			t.Error("the client has returned to the frozen node, want it to stay away")
		}
	})
}

// A stale replica cancels a running periodic survey of the nodes' health, so that the survey cannot delay its failover.
func TestStalenessAbandonsPeriodicSurvey(t *testing.T) {
	c, _, _, _ := clientOnLeastPreferredNode(t)
	survey, stop := context.WithCancel(t.Context())
	defer stop()
	c.failover.surveying = true
	c.failover.stopSurvey, c.failover.periodic = stop, true

	c.planSurvey(0) // the client has never synced, so it is stale
	if survey.Err() == nil {
		t.Error("planSurvey on a stale replica leaves the periodic survey running, want it cancelled")
	}
}

// A client that waits for a write switches to the node that took it. If it then has no session, it switches again: that
// node may have stopped, and the next address may be silent.
func TestAwaitWriteSwitchesAgainWithoutSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, _, writer, _ := clientOnLeastPreferredNode(t)
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer cancel()

		missing := Receipt{positions: []*revokdv1.Position{{Origin: 1, Number: 1}}}
		waiting.Go(func() { _ = c.awaitWrite(ctx, missing, writer) }) // no node delivers it

		// The client runs no session, so each switch only sets c.target. Clear it to see the next one.
		for _, what := range []string{"the first switch", "the second switch"} {
			WaitFor(t, c, what, func() bool {
				c.mu.Lock()
				defer c.mu.Unlock()
				switched := c.target == writer
				c.target = ""
				return switched
			})
		}
	})
}

// A node that reaches no other node still answers, but cannot make a replica fresh. The client answers Unknown, and
// moves to a healthy node as soon as it can reach one.
func TestClientLeavesPartitionedNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		// A cluster node that is given no peers reaches no other node.
		partitioned := rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Cluster: &node.ClusterConfig{}})
		healthy := rig.NewServer(t, rig.AnyPort)
		healthy.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)

		// At first only the partitioned node can be reached.
		var reachable atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == healthy.Addr && !reachable.Load() {
				return nil, errors.New("connection refused")
			}
			return rig.Dial(ctx, network, addr)
		}
		addrs := []string{partitioned.Addr, healthy.Addr}
		c, err := OpenClient(t.Context(), Config{Addrs: addrs, Dial: dial, MaxStaleness: time.Second})
		if err != nil {
			t.Fatalf("Open: %v", err)
		}
		defer c.Close()
		WaitFor(t, c, "a session with the partitioned node", func() bool { return c.Status().Node == partitioned.Addr })
		WantStatus(t, c, "old0", revocation.Unknown)

		reachable.Store(true)
		WaitFor(t, c, "the healthy node", func() bool { return c.Status().Node == healthy.Addr && c.canAnswer() })
		WantStatus(t, c, "old0", revocation.Revoked)
	})
}

// A client finds the only healthy node of three, although it is its last choice.
func TestClientFindsOnlyHealthyNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, MaxStaleness: 300 * time.Millisecond})

		// The client's first choice freezes, and its second choice is down.
		order := c.rankedAddresses()
		n.Down.Store(order[1], true)
		n.Frozen.Store(order[0], true)
		WaitFor(t, c, "the healthy node", func() bool { return c.Status().Node == order[2] && c.canAnswer() })
	})
}

// Clients that have all started on one node do not all stay there when the other nodes are back.
func TestClientsSpreadOutWhenNodesReturn(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}

		// Twenty clients start while only the last address is up. They look for a better node after about 20 ms.
		n.Down.Store(rig.ThreeNodes[0], true)
		n.Down.Store(rig.ThreeNodes[1], true)
		var all []*Client
		for range 20 {
			cfg := Config{Addrs: rig.ThreeNodes, Dial: n.Dial, firstBalanceInterval: 20 * time.Millisecond}
			all = append(all, OpenReady(t, cfg))
		}

		n.Down.Clear()
		WaitFor(t, all[0], "a client on another node", func() bool {
			for _, c := range all {
				if node := c.Status().Node; node != "" && node != rig.ThreeNodes[2] {
					return true
				}
			}
			return false
		})
	})
}

// clientOnLeastPreferredNode returns a client that runs nothing, has three addresses, and believes that it is
// connecting to current. It prefers best to second, and second to current.
func clientOnLeastPreferredNode(t *testing.T) (c *Client, current, best, second string) {
	c = unopenedClient(t, Config{})
	c.cfg.Addrs = rig.ThreeNodes
	order := c.rankedAddresses()
	c.attempt = &connAttempt{addr: order[2], cancel: func() {}}
	if err := c.initPlaceholder(); err != nil {
		t.Fatalf("initPlaceholder: %v", err)
	}
	return c, order[2], order[0], order[1]
}

// A stale client moves to its most preferred healthy node, or else to a node that is much fresher than its own. It
// stays if its own node is healthy, or if no other is clearly better.
func TestFailOverPicksFresherNode(t *testing.T) {
	const s, silent = time.Second, view.Oldest // a node that does not answer has the highest possible staleness
	const stay, toBest, toSecond = 0, 1, 2
	for _, test := range []struct {
		name string
		ages [3]time.Duration // the staleness of the current node, the most preferred one and the second choice
		want int
	}{
		{"the current node is partitioned", [3]time.Duration{4 * s, 2 * s, 0}, toBest},
		{"the current node is silent", [3]time.Duration{silent, s, s}, toBest},
		{"only the second choice is healthy", [3]time.Duration{4 * s, 4 * s, s}, toSecond},
		{"the current node is fresh enough", [3]time.Duration{2 * s, 0, 0}, stay},
		{"no majority anywhere", [3]time.Duration{20 * s, 19 * s, 21 * s}, stay},
		{"nothing answers", [3]time.Duration{silent, silent, silent}, stay},
		{"a stale node is better than none", [3]time.Duration{silent, silent, 20 * s}, toSecond},
	} {
		c, current, best, second := clientOnLeastPreferredNode(t)
		c.failOver([]surveyReport{
			{addr: current, age: test.ages[0]}, {addr: best, age: test.ages[1]}, {addr: second, age: test.ages[2]},
		}, 0)
		if want := []string{stay: "", toBest: best, toSecond: second}[test.want]; c.target != want {
			t.Errorf("%s: failOver switches to %q, want %q", test.name, c.target, want)
		}
	}
}

// A healthy client moves to its most preferred node among those that are healthy and near, by round-trip time.
func TestRebalancePicksPreferredNearNode(t *testing.T) {
	const ms = time.Millisecond
	const stay, toBest, toSecond = 0, 1, 2
	for _, test := range []struct {
		name        string
		rtts        [3]time.Duration // of the current node, the most preferred one and the second choice
		bestIsStale bool
		want        int
	}{
		{"all are near", [3]time.Duration{ms / 10, 2 * ms, ms}, false, toBest},
		{"only the current node is near", [3]time.Duration{ms, 30 * ms, 80 * ms}, false, stay},
		{"only the second choice is near", [3]time.Duration{80 * ms, 30 * ms, ms}, false, toSecond},
		{"all far away", [3]time.Duration{80 * ms, 100 * ms, 90 * ms}, false, toBest},
		{"the near node is stale", [3]time.Duration{30 * ms, ms, 80 * ms}, true, stay},
	} {
		c, current, best, second := clientOnLeastPreferredNode(t)
		reports := []surveyReport{
			{addr: current, rtt: test.rtts[0]}, {addr: best, rtt: test.rtts[1]}, {addr: second, rtt: test.rtts[2]},
		}
		if test.bestIsStale {
			reports[1].age = time.Minute
		}

		c.rebalance(reports)
		if want := []string{stay: "", toBest: best, toSecond: second}[test.want]; c.target != want {
			t.Errorf("%s: rebalance switches to %q, want %q", test.name, c.target, want)
		}
	}
}

// Each client ranks the nodes at random, so clients spread evenly without any coordination.
func TestClientsPreferNodesEvenly(t *testing.T) {
	count := map[string]int{}
	for range 900 {
		_, _, preferred, _ := clientOnLeastPreferredNode(t)
		count[preferred]++
	}
	for _, addr := range rig.ThreeNodes {
		if count[addr] < 200 { // 300 are expected
			t.Errorf("%d of 900 clients prefer %s, want at least 200; all counts: %v", count[addr], addr, count)
		}
	}
}

// A client believes that the cluster was restored with an older voter list only if a majority of its voters, or of its
// addresses, has such a list. A minority may be leftover nodes that lack acknowledged writes.
func TestClusterRecoveredNeedsMajority(t *testing.T) {
	for _, test := range []struct {
		name     string
		voters   []string // the list that the client follows
		outdated []string // the names of the nodes that have an older list
		want     bool
	}{
		{"one of three voters", []string{"n1", "n2", "n3"}, []string{"n1"}, false},
		{"two of three voters", []string{"n1", "n2", "n3"}, []string{"n1", "n2"}, true},
		{"the only voter", []string{"n1"}, []string{"n1"}, true},
		{"a node that is no voter", []string{"n1"}, []string{"n2"}, false},
		{"two of three addresses, with new names", []string{"n1", "n2", "n3"}, []string{"m1", "m2"}, true},
	} {
		c, _, _, _ := clientOnLeastPreferredNode(t)
		c.core.Step(c.clockNow(), replication.SetVoters{
			Voters: replication.Voters{Number: 9, Hash: 9, Names: test.voters},
		})
		for i, name := range test.outdated {
			c.failover.outdated[rig.ThreeNodes[i]] = outdatedNode{name: name}
		}
		if got := c.clusterRecovered(len(rig.ThreeNodes)); got != test.want {
			t.Errorf("%s: clusterRecovered = %t, want %t", test.name, got, test.want)
		}
	}
}

// A cluster that is restored from a backup has an older voter list than the client. The client follows it nevertheless,
// logs that once, and keeps the revocations that the cluster has lost.
func TestClientFollowsRestoredCluster(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		var log logtest.Buffer

		// All three addresses lead to s at first, and later to an empty node that stands for the restored cluster.
		var isRestored atomic.Bool
		original := &rig.Network{To: s.Addr}
		restored := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if isRestored.Load() {
				return restored.Dial(ctx, network, addr)
			}
			return original.Dial(ctx, network, addr)
		}
		c := OpenReady(t, Config{
			Addrs: rig.ThreeNodes, Dial: dial, MaxStaleness: 300 * time.Millisecond, Logger: rig.LoggerTo(&log),
		})
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "lost"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		// Replace the cluster, and give the client a newer voter list than the restored node has.
		isRestored.Store(true)
		s.Stop()
		c.mu.Lock()
		later := replication.Voters{Number: 1 << 40, Hash: 99, Names: []string{"n1", "n2", "n3"}}
		_ = c.step(replication.SetVoters{Voters: later})
		c.mu.Unlock()

		WaitFor(t, c, "a log line and an Active verdict", func() bool {
			return log.Count("begun again") == 1 && c.Check(rig.AliceClaims(t, "good")).Status == revocation.Active
		})
		WantStatus(t, c, "lost", revocation.Revoked)
	})
}

// An outage is logged once when checks become Unknown, with its cause, and once when they recover. The extra calls of
// logStatus must add no lines.
func TestOutageIsLoggedOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		var log logtest.Buffer
		clk := &rig.ShiftedWallClock{Clock: rig.Clock()}
		c := OpenReadyWith(t, Config{
			Addrs: []string{s.Addr}, MaxBackoff: time.Millisecond, MinBackoff: time.Millisecond,
			Logger: rig.LoggerTo(&log),
		}, clientapi.Hooks{Clock: clk})

		// Stop the node, and move the clock past MaxStaleness.
		s.Stop()
		WaitFor(t, c, "the end of the session", func() bool { return c.Status().Node == "" })
		c.logStatus()
		clk.Offset.Store(int64(time.Minute))
		const unknown, again = "checks are answered Unknown", "real answers again"
		WaitFor(t, c, "the outage in the log", func() bool { return log.Count(unknown) > 0 })
		c.logStatus()

		rig.NewServer(t, s.Addr)
		WaitFor(t, c, "the recovery in the log", func() bool { return log.Count(again) > 0 })
		c.logStatus()

		for _, text := range []string{unknown, again, fmt.Sprint("no node can be reached: ", s.Addr)} {
			if n := log.Count(text); n != 1 {
				t.Errorf("the log has %q %d times, want once:\n%s", text, n, &log)
			}
		}
	})
}
