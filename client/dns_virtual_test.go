//go:build !race

package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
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
type names struct{ ips atomic.Pointer[[]netip.Addr] }

// set replaces the addresses by 127.0.0.N for each N of hosts. It returns them as the client dials them.
func (ns *names) set(hosts ...byte) (addrs []string) {
	var ips []netip.Addr
	for _, host := range hosts {
		ip := netip.AddrFrom4([4]byte{127, 0, 0, host})
		ips, addrs = append(ips, ip), append(addrs, netip.AddrPortFrom(ip, 7950).String())
	}
	ns.ips.Store(&ips)
	return addrs
}

// serve answers the queries of one connection.
func (ns *names) serve(c net.Conn) {
	defer c.Close()
	var size uint16
	for binary.Read(c, binary.BigEndian, &size) == nil {
		query := make([]byte, size)
		if _, err := io.ReadFull(c, query); err != nil {
			return
		}

		end := 12 + bytes.IndexByte(query[12:], 0) + 5 // of the question: its name, type and class
		answer := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[12:end]...)
		if query[end-3] == 1 { // the type A
			for _, ip := range *ns.ips.Load() {
				answer = append(append(answer, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4), ip.AsSlice()...)
				answer[7]++
			}
		}
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
	}
}

// withNames runs test in virtual time, with a name server for the clients that it opens with hooks. It replaces the
// resolver of the process, so the test must not be parallel.
func withNames(t *testing.T, test func(t *testing.T, ns *names, hooks replica.Hooks)) {
	ns := new(names)
	ns.set()
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go ns.serve(far)
		return near, nil
	}}

	// The first lookup makes channels for the whole process, which must not belong to a bubble.
	_, _ = net.DefaultResolver.LookupHost(t.Context(), "revokd.example.")
	rig.InVirtualTime(t, func(t *testing.T) { test(t, ns, replica.Hooks{}) })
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
