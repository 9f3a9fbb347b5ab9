//go:build !race

package client_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// settledCluster is clusterNetwork, once the voters approve writes again after their last change.
func settledCluster(t *testing.T) (*rig.Cluster, *rig.Network) {
	cluster, n := clusterNetwork(t)
	time.Sleep(replication.LeaseWait) // the leases of the former voters run out
	return cluster, n
}

// timedWrite returns how long a node takes for a request.
func timedWrite(t *testing.T, s *rig.Server, r revocation.Request) time.Duration {
	t.Helper()
	began := time.Now()
	s.Revoke(t, r)
	return time.Since(began)
}

// wantSeen writes at a node, and checks in every way that c sees each write as soon as it has returned.
func wantSeen(t *testing.T, c *Client, s *rig.Server, jti string) {
	t.Helper()
	for name, check := range everyCheck(t.Context(), t.Context(), c) {
		claims, match := rig.AliceClaims(t, jti+name), rig.ParseMatch(t, "iss=i,jti="+jti+name)
		for _, step := range []struct {
			action revocation.Action
			want   revocation.Status
		}{{revocation.Block, revocation.Revoked}, {revocation.Unblock, revocation.Active}} {
			took := timedWrite(t, s, revocation.Request{Match: match, Action: step.action})
			if v := check(claims); v.Status != step.want || took > 3*time.Second {
				t.Fatalf("%s after a write of %s = %s (%s), want %s after at most 3 s; status: %+v",
					name, took, v.Status, v.Cause, step.want, c.Status())
			}
		}
	}
}

// A check that begins after a write has returned sees it, whatever has happened to the replica's node.
func TestCheckSeesWriteThatHasReturned(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(c *rig.Cluster, n *rig.Network, addr string){
		"distant":     func(_ *rig.Cluster, n *rig.Network, addr string) { n.Delays.Store(addr, 40*time.Millisecond) },
		"unreachable": func(_ *rig.Cluster, n *rig.Network, addr string) { n.Frozen.Store(addr, true) },
		"partitioned": func(c *rig.Cluster, _ *rig.Network, addr string) { c.Isolate(addr) },
		"frozen": func(c *rig.Cluster, n *rig.Network, addr string) {
			n.Frozen.Store(addr, true)
			c.Isolate(addr)
		},
		"killed": func(c *rig.Cluster, n *rig.Network, addr string) {
			c.Isolate(addr)
			n.Down.Store(addr, true)
			n.Cut(addr)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				for phase := time.Duration(0); phase < time.Second; phase += 210 * time.Millisecond {
					cluster, n := settledCluster(t)
					c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial, Mode: mode})
					time.Sleep(time.Second + phase) // the fault comes at any time between two renewals
					own := c.Status().Node
					fault(cluster, n, own)
					wantSeen(t, c, cluster.Servers[othersThan(own, cluster.Addrs)[0]], "a")
					_ = c.Close()
				}
			})
		})
	}
}

// Behind one address, a replica tries new sessions until the balancer picks a node with a quorum.
func TestCheckSeesWriteBehindBalancer(t *testing.T) {
	t.Parallel()
	for name, frozen := range map[string]bool{"frozen": true, "partitioned": false} {
		t.Run(name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				cluster, n := settledCluster(t)
				// The balancer picks the bad node until it has failed, and some more times.
				var left atomic.Int32
				left.Store(1 << 20)
				dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
					if left.Add(-1) >= 0 {
						return n.Dial(ctx, network, cluster.Addrs[0])
					}
					return n.Dial(ctx, network, cluster.Addrs[1])
				}
				c := OpenReady(t, Config{Addrs: rig.OneAddress, Dial: dial, Mode: mode})
				time.Sleep(time.Second) // it has a lease

				left.Store(7) // a partitioned node answers, so the replica need not wait for its next attempt
				cluster.Isolate(cluster.Addrs[0])
				if frozen {
					left.Store(1)
					n.Frozen.Store(cluster.Addrs[0], true)
				}
				wantSeen(t, c, cluster.Servers[cluster.Addrs[2]], "a")
			})
		})
	}
}

// A replica that has stood still for longer than its lease reads before it answers, also if its node has failed since.
func TestCheckAfterPauseReadsFirst(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{3 * time.Second, 20 * time.Second} {
		rig.InVirtualTime(t, func(t *testing.T) {
			cluster, n := settledCluster(t)
			clock := &rig.ShiftedMonoClock{Clock: rig.Clock()}
			c := OpenReadyWith(t, Config{Addrs: cluster.Addrs, Dial: n.Dial}, replica.Hooks{Clock: clock})
			time.Sleep(time.Second) // it has a lease

			own := c.Status().Node
			n.Frozen.Store(own, true)
			_, _, err := cluster.Servers[own].Node.Write(t.Context(), rig.DenyOldTokens(t, 0, 1),
				node.WriteOptions{Ack: node.AckLocal})
			if err != nil {
				t.Fatalf("Write: %v", err)
			}
			clock.Offset.Store(int64(pause))
			WantStatus(t, c, "old0", revocation.Revoked)
		})
	}
}

// A replica that reaches no quorum goes on from memory. Its checks wait once, for less than a second, and never beyond
// half of their deadline.
func TestOutageHardlyDelaysChecks(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*rig.Cluster, *rig.Network){
		"partitioned": func(c *rig.Cluster, _ *rig.Network) { c.Isolate(c.Addrs...) },
		"frozen":      func(_ *rig.Cluster, n *rig.Network) { n.Pause(time.Hour) },
		"killed": func(c *rig.Cluster, n *rig.Network) {
			for _, addr := range c.Addrs {
				n.Down.Store(addr, true)
			}
			n.Cut(c.Addrs...)
		},
	} {
		for _, timeout := range []time.Duration{time.Minute, 200 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", timeout), func(t *testing.T) {
				forEachMode(t, func(t *testing.T, mode Mode) {
					cluster, n := settledCluster(t)
					c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial, Mode: mode})
					time.Sleep(2 * time.Second) // it has renewed its lease
					fault(cluster, n)

					var waited time.Duration
					for range 200 {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						began := time.Now()
						v := c.CheckContext(ctx, rig.AliceClaims(t, "good"))
						if v.Status != revocation.Active || ctx.Err() != nil {
							t.Fatalf("CheckContext = %+v after %s, want active", v, time.Since(began))
						}
						cancel()
						waited += time.Since(began)
						time.Sleep(100 * time.Millisecond) // the rate of the checks
					}
					if waited >= time.Second {
						t.Errorf("the checks have waited for %s in all, want less than a second", waited)
					}
				})
			})
		}
	}
}

// A write waits out the lease of a replica that is gone without a word, and of no other.
func TestOnlyLostReplicaDelaysWrite(t *testing.T) {
	t.Parallel()
	lose := func(cluster *rig.Cluster, n *rig.Network, _ *Client) {
		for _, addr := range cluster.Addrs {
			n.Down.Store(addr, true)
		}
		n.Cut(cluster.Addrs...)
	}
	for name, test := range map[string]struct {
		freshness Freshness
		event     func(*rig.Cluster, *rig.Network, *Client)
		waits     bool
	}{
		"lost":                  {event: lose, waits: true},
		"lost, with no lease":   {event: lose, freshness: Any},
		"closed":                {event: func(_ *rig.Cluster, _ *rig.Network, c *Client) { _ = c.Close() }},
		"its connection is cut": {event: func(_ *rig.Cluster, n *rig.Network, c *Client) { n.Cut(c.Status().Node) }},
		"its node resigns": {event: func(cluster *rig.Cluster, _ *rig.Network, c *Client) {
			own := c.Status().Node
			cluster.Servers[own].Node.Resign(context.Background())
			cluster.Isolate(own)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				cluster, n := settledCluster(t)
				c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial, Mode: mode, Freshness: test.freshness})
				time.Sleep(time.Second) // it has a lease
				writer := cluster.Servers[othersThan(c.Status().Node, cluster.Addrs)[0]]

				test.event(cluster, n, c)
				took := timedWrite(t, writer, rig.DenyOldTokens(t, 0, 1)[0])
				if took > time.Second != test.waits || took > replication.LeaseWait+50*time.Millisecond {
					t.Errorf("the write takes %s; want it to wait for the lease: %t", took, test.waits)
				}
			})
		})
	}
}

// revokeHosts notes the host of each revocation.
type revokeHosts struct {
	next  http.RoundTripper
	hosts chan<- string
}

func (h revokeHosts) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/Revoke") {
		h.hosts <- r.URL.Host
	}
	return h.next.RoundTrip(r)
}

// A write that waits for a lease is not repeated at another node, which would choose a later cutoff.
func TestWriteThatWaitsForLeaseIsNotHedged(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, n := settledCluster(t)
		hosts := make(chan string, 100)
		note := func(next http.RoundTripper) http.RoundTripper { return revokeHosts{next, hosts} }
		writer := OpenWrapped(t, Config{Addrs: cluster.Addrs}, note)
		OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
		time.Sleep(1100 * time.Millisecond) // both have just renewed their leases
		for _, addr := range cluster.Addrs {
			n.Frozen.Store(addr, true)
		}

		began := time.Now()
		if _, err := writer.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}
		close(hosts)
		for host := range hosts {
			if took := time.Since(began); host != writer.Status().Node || took < 2*time.Second {
				t.Errorf("a write of %s has called %s, want over 2 s and only the own node", took, host)
			}
		}
	})
}

// Beside a frozen node, the logout at the next one waits for that node's lease. A third attempt that was never sent
// must not make the caller wait for its cutoff.
func TestLogoutBesideFrozenNodeWaitsOnlyForItsLease(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for phase := time.Duration(0); phase < time.Second; phase += 210 * time.Millisecond {
			cluster, n := settledCluster(t)
			c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
			time.Sleep(time.Second + phase) // the fault comes at any time between two renewals
			n.Frozen.Store(c.Status().Node, true)
			cluster.Isolate(c.Status().Node)

			began := time.Now()
			_, err := c.Logout(t.Context(), rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"jti": "j"}))
			if took := time.Since(began); err != nil || took > 3*time.Second {
				t.Errorf("Logout = %v after %s, want nil within 3 s", err, took)
			}
			_ = c.Close()
		}
	})
}

// cloggedConn takes no more bytes once clogged is set, like a socket whose buffer is full.
type cloggedConn struct {
	net.Conn
	clogged *atomic.Bool
	closed  context.Context
	close   context.CancelFunc
}

func (c cloggedConn) Write(b []byte) (int, error) {
	if c.clogged.Load() {
		<-c.closed.Done()
	}
	return c.Conn.Write(b)
}

func (c cloggedConn) Close() error {
	c.close()
	return c.Conn.Close()
}

// A replica that cannot send its confirmations goes on reading, and then moves to another node.
func TestCheckSeesWritesThatItCannotConfirm(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		cluster, n := settledCluster(t)
		clogged := map[string]*atomic.Bool{}
		for _, addr := range cluster.Addrs {
			clogged[addr] = new(atomic.Bool)
		}
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := n.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			closed, cancel := context.WithCancel(t.Context())
			return cloggedConn{conn, clogged[addr], closed, cancel}, nil
		}
		c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: dial, Mode: mode})
		time.Sleep(1300 * time.Millisecond) // it has a lease, and its next probe is not due

		own := c.Status().Node
		other := cluster.Servers[othersThan(own, cluster.Addrs)[0]]
		clogged[own].Store(true)
		var writes sync.WaitGroup
		for _, jti := range []string{"a", "b"} {
			writes.Go(func() { other.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti="+jti)}) })
			time.Sleep(100 * time.Millisecond) // the record arrives, but the write waits
			if v := c.Check(rig.AliceClaims(t, jti)); v.Status != revocation.Revoked {
				t.Errorf("Check of %s = %s (%s), want revoked", jti, v.Status, v.Cause)
			}
		}
		writes.Wait()
		wantSeen(t, c, other, "c")
	})
}
