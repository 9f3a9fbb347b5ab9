package client_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A replica that keeps a session while all nodes are silent leaves it for another node that comes back alone.
func TestKeptSessionGivesWayToNodeThatAnswers(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		n := &rig.Network{To: s.Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial})
		first := c.Status().Node

		freezeAll(n)
		WaitFor(t, c, "a session that has timed out", func() bool { return c.Status().Node == "" })
		if st := c.Status(); !strings.Contains(fmt.Sprint(st.LastError), "no answer") {
			t.Fatalf("Status() = %+v, want a session that is kept without an answer", st)
		}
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
func TestDialIntervalEndsBeforeChecksFail(t *testing.T) {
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

		freezeAll(proxy.Load())
		time.Sleep(10 * time.Second) // the outage
		proxy.Store(&rig.Network{To: s.Addr})

		WaitFor(t, c, "a fresh replica", func() bool {
			WantStatus(t, c, "good", revocation.Active)
			return isFresh(c)
		})
	})
}
