package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// A client sees its own revocation of a token or of a user as soon as the call returns.
func TestClientSeesOwnRevocationsAtOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		a := OpenReady(t, Config{Addrs: []string{s.Addr}})
		WantStatus(t, a, "t1", revocation.Active)

		receipt, err := a.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"},
			Because(revocation.ReasonLogout), ExpiresAt(time.Now().Add(time.Hour)))
		if err != nil || receipt.Outcome != "revoked" {
			t.Fatalf("Revoke(t1) = %+v, %v, want the outcome revoked", receipt, err)
		}
		WantStatus(t, a, "t1", revocation.Revoked)

		// Revoking the user covers her other tokens too.
		if _, err := a.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}
		WantStatus(t, a, "t2", revocation.Revoked)
	})
}

// A client that is ready has the revocations that were made before it was opened.
func TestNewClientSeesEarlierRevocations(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		_, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "t1"}, ExpiresAt(time.Now().Add(time.Hour)))
		if err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		later := OpenReady(t, Config{Addrs: []string{s.Addr}})
		WantStatus(t, later, "t1", revocation.Revoked)
	})
}

// A replica that has not finished its first sync answers Unknown instead of Active, at every freshness level. A full
// replica still answers Revoked for the records that it already has.
func TestIncompleteReplicaNeverAnswersActive(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				c, _, _ := openIncomplete(t, Config{Mode: mode, AskTimeout: 10 * time.Second})
				for _, f := range []Freshness{Quorum, All, Any} {
					v := c.CheckFresh(rig.AliceClaims(t, "alive"), CheckOptions{Freshness: f})
					if v.Status != revocation.Unknown || v.Cause != revocation.CauseNotReady {
						t.Errorf("CheckFresh(freshness %d) = %+v, want Unknown with CauseNotReady", f, v)
					}
				}

				counts := map[revocation.Status]int{}
				for i := 0; i < largeTable && mode == Full; i++ {
					counts[c.Check(rig.AliceClaims(t, fmt.Sprint("old", i))).Status]++
				}
				if mode == Full && (counts[revocation.Revoked] == 0 || counts[revocation.Active] > 0) {
					t.Errorf("the verdicts for the revoked tokens are %v, want some Revoked and none Active", counts)
				}
			})
		})
	}
}

// When its node is down, a replica answers Unknown once it is staler than MaxStaleness. It answers Active again when
// the node is back.
func TestReplicaIsStaleUntilNodeReturns(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{
			Addrs: []string{s.Addr}, MaxStaleness: 300 * time.Millisecond, MaxBackoff: 100 * time.Millisecond,
		})
		WantStatus(t, c, "t1", revocation.Active)

		s.Stop()
		deadline := time.Now().Add(10 * time.Second) // for both waits together
		WaitWithin(t, c, time.Until(deadline), "a verdict with CauseStale", func() bool {
			return c.Check(rig.AliceClaims(t, "t1")).Cause == revocation.CauseStale
		})

		// A new node starts at the same address.
		rig.NewServer(t, s.Addr)
		WaitWithin(t, c, time.Until(deadline), "an Active verdict", func() bool {
			return c.Check(rig.AliceClaims(t, "t1")).Status == revocation.Active
		})
	})
}

// While a virtual machine is paused, its wall clock advances and its monotonic clock does not. The pause must count
// toward staleness, but must not make records expire.
func TestPausedMachineMakesReplicaStale(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		blockFor(t, s, "blocked", 20*time.Second)
		clk := &rig.ShiftedWallClock{Clock: rig.Clock()}
		c := OpenReadyWith(t, Config{Addrs: []string{s.Addr}}, replica.Hooks{Clock: clk})
		WantStatus(t, c, "t1", revocation.Active)

		s.Stop()
		WantStatus(t, c, "t1", revocation.Active) // still within MaxStaleness

		// Jump past the default MaxStaleness of 30 s. The client reads the wall clock only once a millisecond, so poll.
		clk.Offset.Store(int64(31 * time.Second))
		WaitWithin(t, c, 10*time.Second, "CauseStale with an age above 30 s", func() bool {
			v := c.Check(rig.AliceClaims(t, "t1"))
			return v.Cause == revocation.CauseStale && v.Age > 30*time.Second
		})

		time.Sleep(300 * time.Millisecond) // the client updates the time by which records expire
		WantStatus(t, c, "blocked", revocation.Revoked)
		if st := c.Status(); st.QuorumAge < 30*time.Second {
			t.Errorf("Status().QuorumAge = %s, want at least 30 s", st.QuorumAge)
		}
	})
}

// countingDialer counts the connections that it makes.
type countingDialer struct {
	open, opened atomic.Int64  // connections that are open now, and all so far
	latency      time.Duration // delays the first read of each connection
}

func (d *countingDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := rig.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	d.opened.Add(1)
	return &countedConn{Conn: c, open: &d.open, readable: time.Now().Add(d.latency)}, nil
}

// countedConn is a connection of a countingDialer.
type countedConn struct {
	net.Conn
	once     sync.Once
	open     *atomic.Int64
	readable time.Time // reads block until this time
}

func (c *countedConn) Read(p []byte) (int, error) {
	time.Sleep(time.Until(c.readable)) // simulates countingDialer.latency
	return c.Conn.Read(p)
}

func (c *countedConn) Close() error {
	c.once.Do(func() { c.open.Add(-1) })
	return c.Conn.Close()
}

// No connection is left open after Close or after a failed Open, at whichever point the start was interrupted.
//
// The test runs in real time, because in virtual time no timeout could interrupt a start.
func TestCloseLeavesNoConnection(t *testing.T) {
	s := rig.NewServer(t, rig.AnyPort)
	var d countingDialer
	cfg := Config{Addrs: []string{s.Addr}, ProbeEvery: 10 * time.Millisecond, Dial: d.dial}

	// Each round gives the client a little more time before its context ends.
	for i := 0; i < 300; i += sweep.Size(t, 3, 1) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*20*time.Microsecond)
		c, err := OpenClient(ctx, cfg)
		if err == nil {
			_ = c.Ready(ctx) // may fail: Close must work at any stage
			if err := c.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
		}
		cancel()
		if n := d.open.Load(); n != 0 {
			t.Fatalf("%d connections are open after client %d (Open: %v), want 0", n, i, err)
		}
	}

	if n := d.opened.Load(); n < 10 {
		t.Fatalf("%d connections were opened, want at least 10 for the test to prove anything", n)
	}
}

// A client that makes no calls keeps only the connection of its replication stream, also after it has moved to another
// node.
//
// The test is not parallel: in real time, other tests can delay the client, which then rightly dials again.
func TestClientKeepsOneConnection(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		addrs := []string{rig.NewServer(t, rig.AnyPort).Addr, rig.NewServer(t, rig.AnyPort).Addr}

		// A Full client dials once for its first contact and once for its stream. In Filter mode they share a
		// connection.
		for mode, each := range map[Mode]struct{ dialed, kept int64 }{
			Full:   {dialed: 2, kept: 1},
			Filter: {dialed: 1, kept: 1},
		} {
			// net/http pools a new HTTP/2 connection only after handing it to the first call. Without latency that call
			// can end first, and the next one dials again.
			d := countingDialer{latency: 50 * time.Millisecond}
			cfg := Config{Addrs: addrs, Mode: mode, Dial: d.dial}
			cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, time.Millisecond

			// Open eight clients, and count how often each one dials.
			var c *Client
			var sessions *rig.Sessions
			for i := range int64(8) {
				sessions = new(rig.Sessions)
				c = OpenWrapped(t, cfg, sessions.Wrap)
				if n := d.opened.Load(); n != (i+1)*each.dialed {
					t.Fatalf("mode %d: %d clients have dialed %d times, want %d", mode, i+1, n, (i+1)*each.dialed)
				}
			}

			// End the session of the last client again and again, until it has changed its node three times.
			for moves := 0; moves < 3; {
				before := c.Status()
				sessions.Cut()

				var now Status
				WaitWithin(t, c, 20*time.Second, "a new session, and one connection for each client", func() bool {
					now = c.Status()
					return now.Sessions > before.Sessions && now.Node != "" && d.open.Load() == 8*each.kept
				})
				if now.Node != before.Node {
					moves++
				}
			}
		}
	})
}

// Requests are still running when a service shuts down. Checks during Close must neither crash nor accept a revoked
// token, and checks after Close answer Unknown.
//
// The test runs in real time, because its handlers never wait, so virtual time would stand still.
func TestChecksDuringCloseNeverAcceptRevokedToken(t *testing.T) {
	s := rig.NewServer(t, rig.AnyPort)
	for _, mode := range []Mode{Full, Filter} {
		expires := time.Now().Add(time.Hour).UnixMilli()
		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti=gone"), ExpiresAt: expires})
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, Freshness: Any})
		WantStatus(t, c, "gone", revocation.Revoked)
		gone, other := rig.AliceClaims(t, "gone"), rig.AliceClaims(t, "other")

		// Four request handlers check the revoked token in a loop.
		var handlers sync.WaitGroup
		stop := make(chan struct{})
		for range 4 {
			handlers.Go(func() {
				for {
					if v := c.Check(gone); v.Status == revocation.Active {
						t.Errorf("mode %d: Check(revoked token) during Close = Active, want Revoked or Unknown", mode)
						return
					}
					c.Status() // must not crash either
					select {
					case <-stop:
						return
					default:
					}
				}
			})
		}

		// Close the client under them, and collect garbage so that the table's memory is unmapped.
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		for range 3 {
			runtime.GC()
			time.Sleep(time.Millisecond) // cleanups run in another goroutine
		}
		close(stop)
		handlers.Wait()

		for _, claims := range []*revocation.Claims{gone, other} {
			if v := c.Check(claims); v.Status != revocation.Unknown {
				t.Errorf("mode %d: Check after Close = %s, want Unknown", mode, v.Status)
			}
		}
		if err := c.Allow(gone); !errors.Is(err, ErrUnknown) {
			t.Errorf("mode %d: Allow after Close = %v, want ErrUnknown", mode, err)
		}

		// A registration after Close is never called, and can still be stopped.
		unregister := c.OnRevoked(gone, func(revocation.Verdict) {
			t.Errorf("mode %d: OnRevoked has called back after Close, want no callback", mode)
		})
		unregister()
	}
}

// A token without exp that is older than the maximum lifetime gives ErrExpired, and so status 401. ErrUnknown would
// give 503 for ever, and the user would never be sent to the login.
func TestOldTokenWithoutExpIsExpired(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)

		// This first client only waits until the node is ready for SetPolicy.
		if err := OpenReady(t, Config{Addrs: []string{s.Addr}}).Ready(t.Context()); err != nil {
			t.Fatalf("Ready: %v", err)
		}

		// Together lets the token do without iss. AgesOut ends a token without exp after MaxTokenLifetime.
		aging := revocation.Policy{
			Together: true, Default: revocation.Settings{AgesOut: true, MaxTokenLifetime: time.Hour},
		}
		if err := s.Node.SetPolicy(t.Context(), aging); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		if err := c.Ready(t.Context()); err != nil {
			t.Fatalf("Ready: %v", err)
		}

		claims := new(revocation.Claims)
		claims.SetIssuedAt(time.Now().Add(-2 * time.Hour).UnixMilli())
		err := c.Allow(claims)
		if !errors.Is(err, ErrExpired) || !errors.Is(err, ErrRevoked) || errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(token of 2 h without exp) = %v, want ErrExpired and ErrRevoked, and not ErrUnknown", err)
		}
	})
}
