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

// awaitOwnAddr waits for the names of --join to tell the node its address, and guesses only if it has a good hint. In
// all cases the node is m1, the cluster is on 10.77.0.0/24, and m1 may have a second interface with the default route.
func TestAwaitAddr(t *testing.T) {
	t.Parallel()
	const (
		own, other = "10.77.0.1", "10.1.0.15"
		both       = other + " " + own
		peers      = "10.77.0.2:7956 m2\n10.77.0.3:7956 m3\n"
		stopped    = time.Hour + time.Second/2 // when the test cancels a call that still waits
	)
	type state struct{ names, addrs string } // the names that resolve, and the machine's addresses
	for name, c := range map[string]struct {
		join, peers   string // default join: m1 m2 m3
		before, after state
		change        time.Duration // from before to after; 0: never
		impatient     bool
		expect        int           // --bootstrap-expect
		want          string        // empty: no address
		took          time.Duration // how long awaitOwnAddr must wait
	}{
		"all names":         {before: state{"m1 m2 m3", both}, want: own},
		"only its own name": {before: state{"m1", both}, want: own},
		"a machine is gone": {before: state{"m1 m2", both}, want: own},
		"only another name": {before: state{"m3", both}, want: own},
		"not listed":        {join: "m2 m3", before: state{"m2 m3", both}, want: own},
		"late names": {
			before: state{"", both}, after: state{"m2", both},
			change: 5 * time.Second, want: own, took: 5 * time.Second,
		},
		"very late names": {
			before: state{"", both}, after: state{"m2", both},
			change: time.Minute, want: own, took: time.Minute,
		},
		"late lookup": {
			join: "dns+m2", before: state{"", both}, after: state{"m2", both},
			change: time.Minute, want: own, took: time.Minute,
		},
		"late interface too": {
			peers: peers, before: state{"", other}, after: state{"m2", both},
			change: 5 * time.Second, want: own, took: 5 * time.Second,
		},
		"no network yet": {
			join: "10.77.0.2", after: state{"", both},
			change: time.Minute, want: own, took: time.Minute,
		},
		"own on loopback": {
			join: "127.0.1.1 m2", before: state{"", both}, after: state{"m2", both},
			change: time.Minute, want: own, took: time.Minute,
		},
		"DNS stays down":     {peers: peers, before: state{"", both}, want: own, took: maxDNSWait},
		"a pod":              {before: state{"", own + " fd00::1"}, want: own, took: maxDNSWait},
		"embedded in a pod":  {impatient: true, before: state{"", own}, want: own},
		"embedded, no guess": {impatient: true, before: state{"", both}, took: stopped},
		"a first node alone": {expect: 1, before: state{"", both}, want: other, took: maxDNSWait},
		"no guess":           {before: state{"", both}, took: stopped},
		"nothing to resolve": {join: "dnssrv+x", before: state{"", both}, want: other},
		"nor an address":     {join: "dnssrv+x"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, logged := time.Now(), new(logtest.Buffer)
				now := func() state {
					if c.change > 0 && time.Since(began) >= c.change {
						return c.after
					}
					return c.before
				}

				a := &agent{dir: t.TempDir(), cfg: AgentConfig{
					ClusterSecretFile: "secret", Impatient: c.impatient,
					Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
				}}
				a.cfg.Cluster.Gossip.Seeds = strings.Fields(cmp.Or(c.join, "m1 m2 m3"))
				a.cfg.Cluster.BootstrapExpect = c.expect
				a.cfg.setSecretDefaults()
				writeFile(t, filepath.Join(a.dir, peersFile), c.peers)

				ctx, cancel := context.WithTimeout(t.Context(), stopped)
				defer cancel()
				got := a.awaitOwnAddr(ctx, networkLookups{
					resolve: func(_ context.Context, _, host string) ([]netip.Addr, error) {
						if !strings.Contains(now().names, host) {
							return nil, errors.New("no such host")
						}
						return parseIPs("10.77.0." + host[1:]), nil
					},
					addrs: func() []netip.Addr { return parseIPs("127.0.0.1 " + now().addrs) },
					route: func(netip.Addr) netip.Addr {
						ip, _ := netip.ParseAddr(now().addrs)
						if strings.Contains(now().addrs, own) {
							return netip.MustParseAddr(own)
						}
						return ip
					},
				})

				if want, _ := netip.ParseAddr(c.want); got != want || time.Since(began) != c.took {
					t.Errorf("awaitAddr() = %s after %s, want %s after %s", got, time.Since(began), want, c.took)
				}
				if n := strings.Count(logged.String(), waitingForDNSMessage); n != int(min(c.took, 1)) {
					t.Errorf("the log has %d warnings about the wait, want %d:\n%s", n, min(c.took, 1), logged)
				}
			})
		})
	}
}

// A node must find its own address only if no flag names one.
func TestMustFindAddr(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		api, bind, advertise string
		want                 bool
	}{
		{":7950", "", "", true},
		{"0.0.0.0:7950", "[::]:7956", "", true},
		{"10.0.0.1:7950", "", "", false},
		{"m1:7950", "0.0.0.0:7956", "", false},
		{"0.0.0.0:7950", "[10.0.0.1]:7956", "", false}, // the manifests for Kubernetes
		{":7950", "", "10.0.0.1:7956", false},
	} {
		cfg := AgentConfig{ClusterSecretFile: "secret", APIAddr: c.api}
		g := &cfg.Cluster.Gossip
		g.Seeds = []string{"m1:7956"}
		g.Bind = c.bind
		g.Advertise = c.advertise
		if got := cfg.mustDiscoverOwnAddr(); got != c.want {
			t.Errorf("mustFindAddr() with %+v = %v, want %v", c, got, c.want)
		}
	}
}
