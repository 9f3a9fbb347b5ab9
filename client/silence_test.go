package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// When all nodes pause for 10 s, a crowd of replicas keeps its sessions and dials seldom. So the nodes recover, and no
// good token is refused.
func TestCrowdCalmsDownAfterPause(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		acceptAll time.Duration // the time that the nodes need to accept one connection from each replica
		maxDials  int           // of each replica, on average
	}{
		{"fast nodes", 0, 5},
		// The dials prolong the pause, to about 20 s. Each of the three addresses is dialed after 4 s, and then every
		// 5 to 10 s.
		{"slow nodes", time.Second, 12},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				size := sweep.Size(t, 10, 2000)
				dials := pauseBesideCrowd(t, size, test.acceptAll/time.Duration(size))
				t.Logf("%d replicas have dialed %d times", size, dials)
				if dials > test.maxDials*size {
					t.Errorf("want at most %d dials of each replica", test.maxDials)
				}
			})
		})
	}
}

// pauseBesideCrowd pauses the nodes of size replicas, and checks a good token at all of them until they have a
// revocation from that pause. It returns how often they have dialed meanwhile.
func pauseBesideCrowd(t *testing.T, size int, dialCost time.Duration) (dials int) {
	s := rig.NewServer(t, rig.AnyPort)
	n := &rig.Network{To: s.Addr, DialCost: dialCost}
	crowd := make([]*Client, size)
	for i := range crowd { // the periodic survey is off, because its dials are not the result of the pause
		crowd[i] = OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, firstBalanceInterval: time.Hour})
	}

	before := n.Dials()
	n.Pause(10 * time.Second)
	s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
	good, revoked := rig.AliceClaims(t, "good"), rig.AliceClaims(t, "old0")
	for waiting := true; waiting; { // a replica that never recovers refuses the good token after MaxStaleness
		time.Sleep(time.Second) // the rate of the checks
		waiting = n.PauseLeft() > 0
		for _, c := range crowd {
			if v := c.Check(good); v.Status != revocation.Active {
				t.Fatalf("Check = %s (%s), want active; status: %+v", v.Status, v.Cause, c.Status())
			}
			waiting = waiting || c.needsFailover() || c.Check(revoked).Status != revocation.Revoked
		}
	}
	return n.Dials() - before
}

// A replica that keeps a session while all nodes are silent leaves it for another node that comes back alone.
func TestKeptSessionGivesWayToNodeThatAnswers(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		n := &rig.Network{To: s.Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
		first := c.Status().Node

		for _, addr := range rig.ThreeNodes {
			n.Frozen.Store(addr, true)
		}
		WaitFor(t, c, "a kept session", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.stream != nil && c.stream.keptUntil != 0
		})
		for _, addr := range rig.ThreeNodes {
			if addr != first {
				n.Frozen.Delete(addr)
			}
		}

		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		WaitCaughtUp(t, c, s)
		if got := c.Status().Node; got == first {
			t.Errorf("Status().Node = %s, which is still silent", got)
		}
	})
}

// Behind a proxy, dials succeed during an outage, and the connections stay dead after it. However seldom the replica
// dials, it is back before it would refuse good tokens.
func TestPatienceEndsBeforeChecksFail(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		var proxy atomic.Pointer[rig.Network]
		proxy.Store(&rig.Network{To: s.Addr})
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			return proxy.Load().Dial(ctx, network, addr)
		}
		c := OpenReady(t, Config{
			Addrs: rig.ThreeNodes, Dial: dial, MaxBackoff: time.Minute, MaxStaleness: 20 * time.Second,
		})

		for _, addr := range rig.ThreeNodes {
			proxy.Load().Frozen.Store(addr, true)
		}
		time.Sleep(10 * time.Second) // the outage
		proxy.Store(&rig.Network{To: s.Addr})

		WaitFor(t, c, "a fresh replica", func() bool {
			WantStatus(t, c, "good", revocation.Active)
			return !c.needsFailover()
		})
	})
}

// A replica whose addresses have all fallen silent resolves their name again, although it keeps its session. The test
// runs in real time, because it uses the system's resolver.
func TestKeptSessionDoesNotHideNewAddresses(t *testing.T) {
	t.Parallel()
	const name = "dns+localhost:1"
	s := rig.NewServer(t, rig.AnyPort)
	before, after := &rig.Network{To: s.Addr}, &rig.Network{To: s.Addr}
	var moved atomic.Bool
	c := OpenReady(t, Config{
		Addrs: []string{name}, MaxStaleness: 25 * time.Second,
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if moved.Load() {
				return after.Dial(ctx, network, addr)
			}
			return before.Dial(ctx, network, addr)
		},
	})

	// The session dies, and the client knows only addresses that DNS has given up.
	old := rig.ThreeNodes[1:]
	for _, addr := range old {
		after.Frozen.Store(addr, true)
	}
	moved.Store(true)
	before.Frozen.Store(c.Status().Node, true)
	c.mu.Lock()
	c.nodes.resolved[name] = old
	c.mu.Unlock()

	s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
	WaitFor(t, c, "the revocation", func() bool {
		WantStatus(t, c, "good", revocation.Active)
		return c.Check(rig.AliceClaims(t, "old0")).Status == revocation.Revoked
	})
}
