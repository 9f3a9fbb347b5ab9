package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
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

// A client that waits for a write switches to the node that took it. If it then has no session, it switches again: that
// node may have stopped, and the next address may be silent.
func TestAwaitWriteSwitchesAgainWithoutSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		current, writer := rig.NewServer(t, rig.AnyPort), rig.NewServer(t, rig.AnyPort)
		var writing, refused atomic.Bool
		disturb := func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			switch atWriter := r.URL.Host == writer.Addr; {
			case atWriter && !writing.Load(), !atWriter && calls(r, "Revoke"):
				return nil, errBlocked
			case atWriter && rig.IsSession(r) && !refused.Load():
				refused.Store(!isUpgrade(r)) // an attempt tries gRPC after the upgrade
				return nil, errBlocked
			case !atWriter && rig.IsSession(r) && writing.Load():
				return hang(r)
			}
			return next.RoundTrip(r)
		}
		c := openIntercepted(t, Config{Addrs: []string{current.Addr, writer.Addr}}, disturb)

		writing.Store(true)
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}); err != nil || !refused.Load() {
			t.Fatalf("Revoke = %v, want success after a refused session; status: %+v", err, c.Status())
		}
		WantStatus(t, c, "t", revocation.Revoked)
	})
}

// A node that reaches no other node still answers, but cannot make a replica fresh. The client answers Unknown, and
// moves to a healthy node as soon as it can reach one.
func TestClientLeavesPartitionedNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		partitioned := newLoneNode(t)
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
		WaitFor(t, c, "the healthy node", func() bool { return c.Status().Node == healthy.Addr && accepts(t, c) })
		WantStatus(t, c, "old0", revocation.Revoked)
	})
}

// A client finds the only healthy node of three, although it may be its last choice.
func TestClientFindsOnlyHealthyNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		for range 6 { // each client ranks the nodes at random
			n := &rig.Network{To: s.Addr}
			c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial, MaxStaleness: 300 * time.Millisecond})
			first := c.Status().Node
			others := othersThan(first, rig.ThreeNodes)

			n.Down.Store(others[0], true)
			n.Frozen.Store(first, true)
			WaitFor(t, c, "the healthy node", func() bool { return c.Status().Node == others[1] && accepts(t, c) })
		}
	})
}

// Each client ranks the nodes at random, so clients spread evenly without any coordination.
func TestClientsPreferNodesEvenly(t *testing.T) {
	count := map[string]int{}
	for range 900 {
		ctx, cancel := context.WithCancel(t.Context())
		first := make(chan string, len(rig.ThreeNodes))
		dial := func(_ context.Context, _, addr string) (net.Conn, error) {
			first <- addr
			cancel()
			return nil, errBlocked
		}
		if _, err := OpenClient(ctx, Config{Addrs: rig.ThreeNodes, Dial: dial}); err == nil {
			t.Fatal("Open without a node = nil, want an error")
		}
		count[<-first]++
	}
	for _, addr := range rig.ThreeNodes {
		if count[addr] < 200 { // 300 are expected
			t.Errorf("%d of 900 clients prefer %s, want at least 200; all counts: %v", count[addr], addr, count)
		}
	}
}

// An outage is logged once when checks become Unknown, with its cause, and once when they recover.
func TestOutageIsLoggedOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		var log logtest.Buffer
		clk := &rig.ShiftedWallClock{Clock: rig.Clock()}
		cfg := Config{Addrs: []string{s.Addr}, MaxBackoff: 10 * time.Millisecond, Logger: rig.LoggerTo(&log)}
		cfg.MinBackoff = cfg.MaxBackoff
		c := OpenReadyWith(t, cfg, replica.Hooks{Clock: clk})

		// Stop the node, and move the clock past MaxStaleness.
		s.Stop()
		WaitFor(t, c, "the end of the session", func() bool { return c.Status().Node == "" })
		clk.Offset.Store(int64(time.Minute))
		const unknown, again = "checks are answered Unknown", "real answers again"
		WaitFor(t, c, "the outage in the log", func() bool { return log.Count(unknown) > 0 })
		time.Sleep(1500 * time.Millisecond) // time in which the line could be repeated

		rig.NewServer(t, s.Addr)
		WaitFor(t, c, "the recovery in the log", func() bool { return log.Count(again) > 0 })
		time.Sleep(1500 * time.Millisecond) // time in which the line could be repeated

		for _, text := range []string{unknown, again, fmt.Sprint("no node can be reached: ", s.Addr)} {
			if n := log.Count(text); n != 1 {
				t.Errorf("the log has %q %d times, want once:\n%s", text, n, &log)
			}
		}
	})
}
