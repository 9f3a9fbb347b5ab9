package app

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/testkit/logtest"
)

func parseIPs(text string) (list []netip.Addr) {
	for word := range strings.FieldsSeq(text) {
		list = append(list, netip.MustParseAddr(word))
	}
	return list
}

// awaitOwnAddr finds the address that a node should advertise from the host names in --join. While none resolves, it
// waits. After maxDNSWait it guesses, but only if it remembers former peers, has a single interface, or forms a cluster
// alone.
//
// In all cases the node is m1, and the name mN resolves to 10.77.0.N. The machine may also have the address "other",
// on an unrelated network.
func TestAwaitOwnAddrWaitsForDNSBeforeGuessing(t *testing.T) {
	t.Parallel()
	const (
		own, other = "10.77.0.1", "10.1.0.15"
		both       = other + " " + own
		peers      = "10.77.0.2:7956 m2\n10.77.0.3:7956 m3\n"
		canceledAt = time.Hour + time.Second/2 // when the test cancels a call that still waits
	)
	type state struct{ names, addrs string } // the names that resolve, and the machine's addresses
	for name, c := range map[string]struct {
		join            string // --join; the default is "m1 m2 m3"
		peers           string // the content of the file in which an earlier run has recorded its peers
		before, after   state
		changeAt        time.Duration // when the state changes from before to after, or 0 if it never does
		impatient       bool          // AgentConfig.Impatient, which skips the wait before a guess
		bootstrapExpect int           // --bootstrap-expect
		want            string        // empty: no address
		wantWait        time.Duration // how long awaitOwnAddr must wait
	}{
		"all names resolve":       {before: state{names: "m1 m2 m3", addrs: both}, want: own},
		"its own name is enough":  {before: state{names: "m1", addrs: both}, want: own},
		"one name may be missing": {before: state{names: "m1 m2", addrs: both}, want: own},
		"another name is enough":  {before: state{names: "m3", addrs: both}, want: own},
		"need not be in --join":   {join: "m2 m3", before: state{names: "m2 m3", addrs: both}, want: own},
		"waits for a name": {
			before: state{addrs: both}, after: state{names: "m2", addrs: both},
			changeAt: 5 * time.Second, want: own, wantWait: 5 * time.Second,
		},
		"waits for a name beyond maxDNSWait": {
			before: state{addrs: both}, after: state{names: "m2", addrs: both},
			changeAt: time.Minute, want: own, wantWait: time.Minute,
		},
		"waits for a DNS lookup": {
			join: "dns+m2", before: state{addrs: both}, after: state{names: "m2", addrs: both},
			changeAt: time.Minute, want: own, wantWait: time.Minute,
		},
		"does not guess while its interface is coming up": {
			peers: peers, before: state{addrs: other}, after: state{names: "m2", addrs: both},
			changeAt: 5 * time.Second, want: own, wantWait: 5 * time.Second,
		},
		"waits for a route": {
			join: "10.77.0.2", after: state{addrs: both},
			changeAt: time.Minute, want: own, wantWait: time.Minute,
		},
		"ignores its own name on loopback": {
			join: "127.0.1.1 m2", before: state{addrs: both}, after: state{names: "m2", addrs: both},
			changeAt: time.Minute, want: own, wantWait: time.Minute,
		},
		"guesses from former peers":  {peers: peers, before: state{addrs: both}, want: own, wantWait: maxDNSWait},
		"guesses its only IPv4":      {before: state{addrs: own + " fd00::1"}, want: own, wantWait: maxDNSWait},
		"impatient guesses at once":  {impatient: true, before: state{addrs: own}, want: own},
		"impatient needs a hint too": {impatient: true, before: state{addrs: both}, wantWait: canceledAt},
		"a sole voter guesses its first interface": {
			bootstrapExpect: 1, before: state{addrs: both}, want: other,
			wantWait: maxDNSWait,
		},
		"never guesses without a hint": {before: state{addrs: both}, wantWait: canceledAt},
		"does not wait for SRV":        {join: "dnssrv+x", before: state{addrs: both}, want: other},
		"gives up without an address":  {join: "dnssrv+x"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, logged := time.Now(), new(logtest.Buffer)
				currentState := func() state {
					if c.changeAt > 0 && time.Since(began) >= c.changeAt {
						return c.after
					}
					return c.before
				}

				a := &agent{dir: t.TempDir(), cfg: AgentConfig{
					ClusterSecretFile: "secret", Impatient: c.impatient,
					Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
				}}
				a.cfg.Cluster.Gossip.Seeds = strings.Fields(cmp.Or(c.join, "m1 m2 m3"))
				a.cfg.Cluster.BootstrapExpect = c.bootstrapExpect
				a.cfg.setSecretDefaults()
				writeFile(t, filepath.Join(a.dir, peersFile), c.peers)

				ctx, cancel := context.WithTimeout(t.Context(), canceledAt)
				defer cancel()
				got := a.awaitOwnAddr(ctx, networkLookups{
					resolve: func(_ context.Context, _, host string) ([]netip.Addr, error) {
						if !strings.Contains(currentState().names, host) {
							return nil, errors.New("no such host")
						}
						return parseIPs("10.77.0." + host[1:]), nil
					},
					addrs: func() []netip.Addr { return parseIPs("127.0.0.1 " + currentState().addrs) },
					route: func(netip.Addr) netip.Addr {
						ip, _ := netip.ParseAddr(currentState().addrs)
						if strings.Contains(currentState().addrs, own) {
							return netip.MustParseAddr(own)
						}
						return ip
					},
				})

				if want, _ := netip.ParseAddr(c.want); got != want || time.Since(began) != c.wantWait {
					t.Errorf("awaitOwnAddr() = %s after %s, want %s after %s",
						got, time.Since(began), want, c.wantWait)
				}
				// A call that waits must warn exactly once, and any other call not at all.
				wantWarnings := 0
				if c.wantWait > 0 {
					wantWarnings = 1
				}
				if n := strings.Count(logged.String(), waitingForDNSMessage); n != wantWarnings {
					t.Errorf("the log has %d warnings about the wait, want %d:\n%s", n, wantWarnings, logged)
				}
			})
		})
	}
}

// A node must find its own address only if no flag names one.
func TestOwnAddrIsDiscoveredOnlyIfNoFlagNamesIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		api, bind, advertise string
		want                 bool
	}{
		{api: ":7950", want: true},
		{api: "0.0.0.0:7950", bind: "[::]:7956", want: true},
		{api: "10.0.0.1:7950", want: false},
		{api: "m1:7950", bind: "0.0.0.0:7956", want: false},
		{api: "0.0.0.0:7950", bind: "[10.0.0.1]:7956", want: false}, // the manifests for Kubernetes
		{api: ":7950", advertise: "10.0.0.1:7956", want: false},
	} {
		cfg := AgentConfig{ClusterSecretFile: "secret", APIAddr: c.api}
		g := &cfg.Cluster.Gossip
		g.Seeds = []string{"m1:7956"}
		g.Bind = c.bind
		g.Advertise = c.advertise
		if got := cfg.needsAddrDiscovery(); got != c.want {
			t.Errorf("mustDiscoverOwnAddr() with %+v = %v, want %v", c, got, c.want)
		}
	}
}
