package client

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// limitedNetwork is a network whose node has a limited capacity: for each new connection it stands still for cost.
type limitedNetwork struct {
	network
	cost time.Duration

	mu    sync.Mutex
	dials int
}

func (n *limitedNetwork) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	n.dials++
	var backlog time.Duration
	if until := n.pausedUntil.Load(); until != nil {
		backlog = max(time.Until(*until), 0)
	}
	n.pause(backlog + n.cost)
	n.mu.Unlock()
	return n.network.dial(ctx, network, addr)
}

func (n *limitedNetwork) dialCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials
}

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
			inVirtualTime(t, func(t *testing.T) {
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
	s := newServer(t, anyPort)
	n := &limitedNetwork{network: network{to: s.addr}, cost: dialCost}
	crowd := make([]*Client, size)
	for i := range crowd { // the periodic survey is off, because its dials are not the result of the pause
		crowd[i] = openReady(t, Config{Addrs: threeNodes, Dial: n.dial, firstBalanceInterval: time.Hour})
	}

	before := n.dialCount()
	n.pause(10 * time.Second)
	s.revoke(t, denyOldTokens(t, 0, 1)...)
	good, revoked := aliceClaims(t, "good"), aliceClaims(t, "old0")
	for waiting := true; waiting; { // a replica that never recovers refuses the good token after MaxStaleness
		time.Sleep(time.Second) // the rate of the checks
		waiting = time.Now().Before(*n.pausedUntil.Load())
		for _, c := range crowd {
			if v := c.Check(good); v.Status != revocation.Active {
				t.Fatalf("Check = %s (%s), want active; status: %+v", v.Status, v.Cause, c.Status())
			}
			waiting = waiting || c.needsFailover() || c.Check(revoked).Status != revocation.Revoked
		}
	}
	return n.dialCount() - before
}

// A replica that keeps a session while all nodes are silent leaves it for another node that comes back alone.
func TestKeptSessionGivesWayToNodeThatAnswers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort)
		n := &network{to: s.addr}
		c := openReady(t, Config{Addrs: threeNodes, Dial: n.dial})
		first := c.Status().Node

		for _, addr := range threeNodes {
			n.frozen.Store(addr, true)
		}
		waitFor(t, c, "a kept session", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.stream != nil && c.stream.keptUntil != 0
		})
		for _, addr := range threeNodes {
			if addr != first {
				n.frozen.Delete(addr)
			}
		}

		s.revoke(t, denyOldTokens(t, 0, 1)...)
		waitCaughtUp(t, c, s)
		if got := c.Status().Node; got == first {
			t.Errorf("Status().Node = %s, which is still silent", got)
		}
	})
}

// Behind a proxy, dials succeed during an outage, and the connections stay dead after it. However seldom the replica
// dials, it is back before it would refuse good tokens.
func TestPatienceEndsBeforeChecksFail(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort)
		var proxy atomic.Pointer[network]
		proxy.Store(&network{to: s.addr})
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			return proxy.Load().dial(ctx, network, addr)
		}
		c := openReady(t, Config{
			Addrs: threeNodes, Dial: dial, MaxBackoff: time.Minute, MaxStaleness: 20 * time.Second,
		})

		for _, addr := range threeNodes {
			proxy.Load().frozen.Store(addr, true)
		}
		time.Sleep(10 * time.Second) // the outage
		proxy.Store(&network{to: s.addr})

		waitFor(t, c, "a fresh replica", func() bool {
			wantStatus(t, c, "good", revocation.Active)
			return !c.needsFailover()
		})
	})
}

// A replica whose addresses have all fallen silent resolves their name again, although it keeps its session. The test
// runs in real time, because it uses the system's resolver.
func TestKeptSessionDoesNotHideNewAddresses(t *testing.T) {
	t.Parallel()
	const name = "dns+localhost:1"
	s := newServer(t, anyPort)
	before, after := &network{to: s.addr}, &network{to: s.addr}
	var moved atomic.Bool
	c := openReady(t, Config{
		Addrs: []string{name}, MaxStaleness: 25 * time.Second,
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if moved.Load() {
				return after.dial(ctx, network, addr)
			}
			return before.dial(ctx, network, addr)
		},
	})

	// The session dies, and the client knows only addresses that DNS has given up.
	old := threeNodes[1:]
	for _, addr := range old {
		after.frozen.Store(addr, true)
	}
	moved.Store(true)
	before.frozen.Store(c.Status().Node, true)
	c.mu.Lock()
	c.nodes.resolved[name] = old
	c.mu.Unlock()

	s.revoke(t, denyOldTokens(t, 0, 1)...)
	waitFor(t, c, "the revocation", func() bool {
		wantStatus(t, c, "good", revocation.Active)
		return c.Check(aliceClaims(t, "old0")).Status == revocation.Revoked
	})
}
