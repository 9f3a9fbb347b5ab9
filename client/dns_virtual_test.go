//go:build !race

package client_test

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// nodesName is the address of a client that finds its nodes in DNS.
const nodesName = "dns+revokd.example.:7950"

// names is a name server at which every name has the same addresses.
type names struct{ ips atomic.Pointer[[]string] }

// set replaces the addresses by 127.0.0.N for each N of hosts. It returns them as the client dials them.
func (ns *names) set(hosts ...byte) (addrs []string) {
	var ips []string
	for _, host := range hosts {
		ip := netip.AddrFrom4([4]byte{127, 0, 0, host})
		ips, addrs = append(ips, ip.String()), append(addrs, netip.AddrPortFrom(ip, 7950).String())
	}
	ns.ips.Store(&ips)
	return addrs
}

// withNames runs test in virtual time, with a name server for the clients that it opens with hooks.
func withNames(t *testing.T, test func(t *testing.T, ns *names, hooks replica.Hooks)) {
	t.Parallel()
	ns := new(names)
	ns.set()
	lookup := func(context.Context, string) ([]string, error) { return *ns.ips.Load(), nil }
	rig.InVirtualTime(t, func(t *testing.T) { test(t, ns, replica.Hooks{LookupHost: lookup}) })
}

// A replica whose addresses have all fallen silent resolves their name again, although it keeps its session.
func TestKeptSessionDoesNotHideNewAddresses(t *testing.T) {
	withNames(t, func(t *testing.T, ns *names, hooks replica.Hooks) {
		s := rig.NewServer(t, rig.AnyPort)
		n, old := &rig.Network{To: s.Addr}, ns.set(1, 2)
		c := OpenReadyWith(t, Config{Addrs: []string{nodesName}, Dial: n.Dial, MaxStaleness: 25 * time.Second}, hooks)

		for _, addr := range old {
			n.Frozen.Store(addr, true)
		}
		WaitFor(t, c, "a session that has timed out", func() bool { return c.Status().Node == "" })
		ns.set(3, 4)

		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		WaitFor(t, c, "the revocation", func() bool {
			WantStatus(t, c, "good", revocation.Active)
			return c.Check(rig.AliceClaims(t, "old0")).Status == revocation.Revoked
		})
	})
}

// While the name of the nodes does not resolve, Status says so. Once it has, the client keeps its last addresses.
func TestClientOutlastsNameWithoutAddresses(t *testing.T) {
	withNames(t, func(t *testing.T, ns *names, hooks replica.Hooks) {
		n := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}
		c := OpenWithoutWaiting(t, Config{Addrs: []string{nodesName}, Dial: n.Dial, OnUnknown: Allow()}, hooks)
		if err := c.Status().LastError; !errors.Is(err, ErrUnavailable) {
			t.Errorf("Status().LastError = %v, want ErrUnavailable", err)
		}
		_, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"})
		if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "do not resolve") {
			t.Errorf("Revoke = %v, want ErrUnavailable, and that the names do not resolve", err)
		}

		addrs := ns.set(1, 2)
		WaitFor(t, c, "an Active verdict", func() bool { return accepts(t, c) })

		ns.set()
		n.Cut(addrs...)
		keepsAccepting(t, c, 70*time.Second) // beyond MaxStaleness, and the next request for the policy
	})
}

// Before maintenance an operator takes a healthy node out of the name, and waits for its replicas to leave. They do at
// their next look for a better node, even if they had settled on it.
func TestClientLeavesNodeThatNameNoLongerHas(t *testing.T) {
	// A replica looks 10 to 20 s after its start, and again 20 to 40 s later.
	for name, age := range map[string]time.Duration{"new replicas": 0, "settled replicas": 24 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withNames(t, func(t *testing.T, ns *names, hooks replica.Hooks) {
				n, hosts := &rig.Network{To: rig.NewServer(t, rig.AnyPort).Addr}, []byte{1, 2, 3}
				addrs := ns.set(hosts...)
				c := OpenReadyWith(t, Config{Addrs: []string{nodesName}, Dial: n.Dial}, hooks)
				time.Sleep(age) // the replica runs

				removed := c.Status().Node
				i := slices.Index(addrs, removed)
				left := ns.set(slices.Delete(hosts, i, i+1)...)
				keepsAccepting(t, c, 50*time.Second)
				if st := c.Status(); !slices.Contains(left, st.Node) {
					t.Errorf("Status() 50 s after %s has left the name = %+v, want one of %v", removed, st, left)
				}
			})
		})
	}
}
