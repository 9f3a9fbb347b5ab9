//go:build !race

package client_test

import (
	"context"
	"fmt"
	"io"
	stdlog "log"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

const lambdaVariable = "AWS_LAMBDA_FUNCTION_NAME"

// networkTo returns a new network to the nodes of a cluster, whose faults no other client has.
func networkTo(cluster *rig.Cluster) *rig.Network {
	n := new(rig.Network)
	for _, addr := range cluster.Addrs {
		n.Routes.Store(addr, addr)
	}
	return n
}

func takeDown(n *rig.Network, addrs ...string) {
	for _, addr := range addrs {
		n.Down.Store(addr, true)
	}
	n.Cut(addrs...)
}

// faults are the ways in which a node can fail for the clients of one network.
var faults = map[string]func(n *rig.Network, addr string){
	"frozen": func(n *rig.Network, addr string) { n.Frozen.Store(addr, true) },
	"killed": func(n *rig.Network, addr string) { takeDown(n, addr) },
}

// crashReplica starts a replica, and lets it vanish after a while without a word.
func crashReplica(t *testing.T, cluster *rig.Cluster) {
	n := networkTo(cluster)
	c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
	time.Sleep(3 * time.Second) // it is not new any more
	takeDown(n, cluster.Addrs...)
	_ = c.Close()
}

func wantLease(t *testing.T, c *Client, lease, limit string) {
	t.Helper()
	if st := c.Status(); st.Lease != lease || st.LeaseLimit != limit {
		t.Fatalf("Status() has the lease %q with the limit %q, want %q with %q", st.Lease, st.LeaseLimit, lease, limit)
	}
}

// lateConn holds back what the client sends until the next multiple of late, unless that is 0. Write does not wait,
// because virtual time stands still while another goroutine wants the lock of its caller.
type lateConn struct {
	net.Conn
	late *atomic.Int64

	mu   sync.Mutex
	held []byte
}

func (c *lateConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.held) == 0 {
		late := c.late.Load()
		if late == 0 {
			return c.Conn.Write(b)
		}
		time.AfterFunc(time.Duration(late-time.Now().UnixNano()%late), c.flush)
	}
	c.held = append(c.held, b...)
	return len(b), nil
}

func (c *lateConn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _ = c.Conn.Write(c.held) // the reader sees a failure too
	c.held = nil
}

// openLate opens a client that is late until its lease is withheld. It stays so for over 20 s.
func openLate(t *testing.T, cfg Config) *Client {
	t.Helper()
	var own atomic.Pointer[string] // the only node that it may use, until its lease is withheld
	late, dial := new(atomic.Int64), cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if only := own.Load(); only != nil && addr != *only { // another node would know nothing of its delays
			return nil, net.ErrClosed
		}
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &lateConn{Conn: conn, late: late}, nil
	}
	c := OpenReady(t, cfg)
	own.Store(new(c.Status().Node))
	defer own.Store(nil)
	late.Store(int64(1700 * time.Millisecond))
	time.Sleep(20 * time.Second) // its debt grows
	late.Store(0)
	time.Sleep(3 * time.Second) // the last delayed message arrives
	WantStatus(t, c, "good", revocation.Active)
	wantLease(t, c, "none", "late")
	return c
}

// forEachLimit runs a test in virtual time for each limit but those in except. open returns a client with that limit.
func forEachLimit(
	t *testing.T, test func(t *testing.T, c *rig.Cluster, n *rig.Network, open func(Config) *Client), except ...string,
) {
	for limit, open := range map[string]func(*testing.T, *rig.Cluster, Config) *Client{
		"expired": func(t *testing.T, cluster *rig.Cluster, cfg Config) *Client {
			c := OpenReady(t, cfg)
			crashReplica(t, cluster)
			time.Sleep(5 * time.Second) // its lease runs out
			wantLease(t, c, "short", "expired")
			return c
		},
		"late": func(t *testing.T, _ *rig.Cluster, cfg Config) *Client {
			cfg.Logger = rig.LoggerTo(new(logtest.Buffer)) // for its warning
			return openLate(t, cfg)
		},
		"frozen": func(t *testing.T, _ *rig.Cluster, cfg Config) *Client {
			c := OpenReady(t, cfg)
			time.Sleep(2 * time.Second) // it would have a lease
			wantLease(t, c, "none", "frozen")
			return c
		},
	} {
		if slices.Contains(except, limit) {
			continue
		}
		t.Run(limit, func(t *testing.T) {
			if limit == "frozen" {
				t.Setenv(lambdaVariable, "f")
			}
			rig.InVirtualTime(t, func(t *testing.T) {
				cluster, n := settledCluster(t)
				test(t, cluster, n, func(cfg Config) *Client { return open(t, cluster, cfg) })
			})
		})
	}
}

// slowestCheck checks a good token every 10 ms for a while, and returns the longest wait and the sum of all.
func slowestCheck(t *testing.T, c *Client, d time.Duration) (slowest, sum time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		WantStatus(t, c, "good", revocation.Active)
		slowest, sum = max(slowest, time.Since(began)), sum+time.Since(began)
	}
	return slowest, sum
}

// Of many replicas that crash, only the first makes a write wait for a full lease. A healthy one keeps a short lease,
// also while it is idle, and says so once.
func TestCrashLoopCostsOneLongWait(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, _ := settledCluster(t)
		log := new(logtest.Buffer)
		healthy := OpenReady(t, Config{Addrs: cluster.Addrs, Name: "healthy", Logger: rig.LoggerTo(log)})
		time.Sleep(time.Second) // it has a lease
		wantLease(t, healthy, "full", "")

		for i := range 4 {
			n := networkTo(cluster)
			OpenReady(t, Config{Addrs: cluster.Addrs, Dial: n.Dial})
			time.Sleep(3 * time.Second) // it is not new any more
			takeDown(n, cluster.Addrs...)
			took := timedWrite(t, cluster.Servers[cluster.Addrs[i%3]], rig.DenyOldTokens(t, i, 1)[0])
			if took > time.Second != (i == 0) {
				t.Errorf("the write after crash %d takes %s, want over a second only after the first", i, took)
			}
		}

		for range 500 {
			wantLease(t, healthy, "short", "expired")
			time.Sleep(13 * time.Millisecond) // the rate of the samples
		}
		text := log.String()
		if strings.Count(text, "the lease is short") != 1 || !strings.Contains(text, "name=healthy limit=expired") ||
			healthy.Status().Name != "healthy" {
			t.Errorf("log = %s\nwant one line for the short lease, with name and limit", text)
		}
	})
}

// Without a full lease, checks hardly wait beside a node that has frozen or died, and see each write that returns.
func TestLimitedLeaseBesideFailedNode(t *testing.T) {
	for name, fault := range faults {
		for _, mode := range []Mode{Full, Filter} {
			t.Run(fmt.Sprint(name, "/", mode), func(t *testing.T) {
				forEachLimit(t, func(t *testing.T, cluster *rig.Cluster, n *rig.Network, open func(Config) *Client) {
					c := open(Config{Addrs: cluster.Addrs, Dial: n.Dial, Mode: mode})
					own, limit := c.Status().Node, 450*time.Millisecond
					if c.Status().Lease == "short" {
						limit = 0
					}

					fault(n, own) // the node goes on approving writes, so that they wait only for the replica
					seen := make(chan struct{})
					go func() {
						defer close(seen)
						wantSeen(t, c, cluster.Servers[othersThan(own, cluster.Addrs)[0]], "a")
					}()
					if slowest, _ := slowestCheck(t, c, 4*time.Second); slowest > limit {
						t.Errorf("a check has waited for %s, want at most %s", slowest, limit)
					}
					<-seen
				})
			})
		}
	}
}

// Behind a balancer, such a replica tries a new session about three times a second.
func TestLimitedLeaseBehindBalancer(t *testing.T) {
	forEachLimit(t, func(t *testing.T, cluster *rig.Cluster, n *rig.Network, open func(Config) *Client) {
		var left atomic.Int32 // of the dials that lead to the bad node
		left.Store(1 << 20)
		c := open(Config{Addrs: rig.OneAddress, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			if left.Add(-1) >= 0 {
				return n.Dial(ctx, network, cluster.Addrs[0])
			}
			return n.Dial(ctx, network, cluster.Addrs[1])
		}})

		left.Store(1)
		n.Frozen.Store(cluster.Addrs[0], true)
		began := time.Now()
		wantSeen(t, c, cluster.Servers[cluster.Addrs[2]], "a")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the checks and writes have taken %s, want at most a second", took)
		}
	}, "late") // openLate needs its session to last
}

// Writes return sooner without a full lease, but checks take a fault for an outage no sooner. They then go on from
// memory.
func TestLimitedLeaseInOutage(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			forEachLimit(t, func(t *testing.T, cluster *rig.Cluster, n *rig.Network, open func(Config) *Client) {
				c := open(Config{Addrs: cluster.Addrs, Dial: n.Dial})
				WaitFor(t, c, "a renewal", func() bool { return c.Status().QuorumAge < 300*time.Millisecond })
				heardAt := time.Now().Add(-c.Status().QuorumAge)
				for _, addr := range cluster.Addrs {
					fault(n, addr)
				}

				timedWrite(t, cluster.Servers[cluster.Addrs[0]], rig.DenyOldTokens(t, 0, 1)[0])
				for accepted := false; !accepted && time.Since(heardAt) < time.Minute; {
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					accepted = c.CheckContext(ctx, rig.AliceClaims(t, "old0")).Status == revocation.Active
					cancel()
				}
				if got := time.Since(heardAt) - replication.LeaseTime; got.Abs() > replication.RenewEvery {
					t.Errorf("memory answers %s after a full lease would have ended, want about then", got)
				}
				if _, sum := slowestCheck(t, c, 10*time.Second); sum > time.Second {
					t.Errorf("later checks have waited for %s in all, want at most a second", sum)
				}
			})
		})
	}
}

// When its only node stops in good order, the holder of a short lease goes on from memory at once.
func TestShortLeaseIsRecalled(t *testing.T) {
	forEachLimit(t, func(t *testing.T, cluster *rig.Cluster, n *rig.Network, open func(Config) *Client) {
		own := cluster.Addrs[0]
		c := open(Config{Addrs: []string{own}, Dial: n.Dial})
		cluster.Servers[own].Node.Resign(t.Context())
		takeDown(n, own)
		if _, sum := slowestCheck(t, c, 3*time.Second); sum > 200*time.Millisecond {
			t.Errorf("the checks have waited for %s, want at most the pause before a dial", sum)
		}
	}, "late", "frozen")
}

// A replica that keeps being late warns once, even without a logger, and has its lease back when it has been prompt.
func TestLateReplicaSaysSo(t *testing.T) {
	defer func(l *slog.Logger, w io.Writer, flags int) {
		slog.SetDefault(l)
		stdlog.SetOutput(w) // SetDefault has changed these too
		stdlog.SetFlags(flags)
	}(slog.Default(), stdlog.Writer(), stdlog.Flags())

	lines := map[bool]string{true: "^(short ){1,2}withheld (short ){1,3}full$", false: "^withheld$"}
	for hasLogger, want := range lines {
		rig.InVirtualTime(t, func(t *testing.T) {
			log := new(logtest.Buffer)
			cfg := Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}, Dial: rig.Dial}
			if logger := slog.New(slog.NewTextHandler(log, nil)); hasLogger {
				cfg.Slog = logger
			} else {
				slog.SetDefault(logger)
			}
			c := openLate(t, cfg)
			time.Sleep(time.Minute) // it is prompt
			wantLease(t, c, "short", "late")
			if hasLogger {
				time.Sleep(10 * time.Minute) // all is forgotten
				wantLease(t, c, "full", "")
			}

			var got []string
			for _, line := range regexp.MustCompile(`the lease is (\w+)`).FindAllStringSubmatch(log.String(), -1) {
				got = append(got, line[1])
			}
			matches := regexp.MustCompile(want).MatchString(strings.Join(got, " "))
			if !matches || strings.Count(log.String(), "WARN") != 1 {
				t.Errorf("log = %s\nwant the lines %q, and one warning", log, want)
			}
		})
	}
}

// On Lambda no write waits for the replica, and its first check after a freeze of any length is right, whatever has
// become of its connection.
func TestLambdaTakesNoLease(t *testing.T) {
	t.Setenv(lambdaVariable, "f")
	for _, addrs := range []int{1, 3} {
		for _, mode := range []Mode{Full, Filter} {
			rig.InVirtualTime(t, func(t *testing.T) {
				cluster, _ := settledCluster(t)
				var conns atomic.Pointer[rig.Network]
				conns.Store(networkTo(cluster))
				dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
					return conns.Load().Dial(ctx, network, addr)
				}
				clock, log := &rig.ShiftedMonoClock{Clock: rig.Clock()}, new(logtest.Buffer)
				cfg := Config{Addrs: cluster.Addrs[:addrs], Dial: dial, Mode: mode, Logger: rig.LoggerTo(log)}
				c := OpenReadyWith(t, cfg, replica.Hooks{Clock: clock})

				written := 0
				for _, freeze := range []time.Duration{0, time.Second, 3 * time.Second, 10 * time.Second, time.Hour} {
					for _, fate := range []string{"open", "closed", "lost"} {
						time.Sleep(300 * time.Millisecond) // it runs
						if fate != "open" {
							old := conns.Swap(networkTo(cluster))
							for _, addr := range cluster.Addrs {
								old.Frozen.Store(addr, true)
							}
							if fate == "closed" {
								old.Cut(cluster.Addrs...)
							}
						}
						took := timedWrite(t, cluster.Servers[cluster.Addrs[1]], rig.DenyOldTokens(t, written, 1)[0])
						clock.Offset.Add(int64(freeze))

						began := time.Now()
						good := c.Check(rig.AliceClaims(t, "good"))
						revoked := c.Check(rig.AliceClaims(t, fmt.Sprint("old", written)))
						if good.Status != revocation.Active || revoked.Status != revocation.Revoked ||
							took > replication.SlowConfirmation || time.Since(began) > time.Second {
							t.Errorf("%d addresses, mode %d, %s, %s: write of %s, then %+v and %+v in %s; "+
								"want no wait, active and revoked", addrs, mode, freeze, fate, took, good, revoked,
								time.Since(began))
						}
						written++
					}
				}
				wantLease(t, c, "none", "frozen")
				if text := log.String(); strings.Contains(text, "withheld") || !strings.Contains(text, "limit=frozen") {
					t.Errorf("log = %s\nwant the limit, and no warning of it", text)
				}
			})
		}
	}
}

// An idle sidecar runs its timers in time. Otherwise it would blame itself for the silence of a library.
func TestIdleSidecarNoticesLostLibrary(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		for phase := time.Duration(0); phase < time.Second; phase += 70 * time.Millisecond {
			c := OpenReady(t, Config{Addrs: []string{s.Addr}})
			granter := replica.Of(c).Feed().Granter()
			poll := func(l view.Library) view.Grant {
				granter.Poll(l, 0)
				return granter.Grant(l, 0)
			}
			time.Sleep(20*time.Second + phase) // it is idle
			credential := fmt.Sprint(phase)
			poll(view.Library{ID: 1, Credential: credential})
			time.Sleep(replication.LeaseWait + 2*replication.SlowConfirmation) // that lease runs out

			if got := poll(view.Library{ID: 2, Credential: credential}); got.Term.Limit != replication.LimitNew {
				t.Errorf("phase %s: the next library gets %+v, want the limit new", phase, got)
			}
			_ = c.Close()
		}
	})
}
