package client

import (
	"context"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/revocation"
)

func TestCheckBatch(t *testing.T) {
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, "127.0.0.1:0")
			tokens := []*revocation.Claims{new(revocation.Claims)} // cannot be judged
			for i := range 2*prefetchBatch + 3 {
				id := "token-id-" + strconv.Itoa(i)
				tokens = append(tokens, aliceClaims(t, id))
				if i%3 == 0 {
					s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti="+id), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
				}
			}
			c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
			waitCaughtUp(t, c, s)
			agree := func(wantActive int) {
				t.Helper()
				got := c.CheckBatch(make([]revocation.Verdict, 1), tokens)[1:]
				if len(got) != len(tokens) {
					t.Fatalf("%d verdicts for %d tokens", len(got), len(tokens))
				}
				active := 0
				for i, v := range got {
					if one := c.Check(tokens[i]); v.Status != one.Status || v.Cause != one.Cause || v.Rule.ExpiresAt != one.Rule.ExpiresAt {
						t.Errorf("token %d: %+v, and alone %+v", i, v, one)
					}
					if v.Status == revocation.Active {
						active++
					}
				}
				if active != wantActive {
					t.Errorf("%d tokens are active, want %d", active, wantActive)
				}
			}
			agree(23)
			if mode == Full {
				waitFor(t, c, "the first comparison is over", func() bool { // its allocations would be counted
					c.mu.Lock()
					defer c.mu.Unlock()
					stats := c.core.Stats()
					return stats.AuditsEqual+stats.AuditDifferences > 0
				})
				room := make([]revocation.Verdict, 0, len(tokens))
				if n := testing.AllocsPerRun(1000, func() { c.CheckBatch(room, tokens) }); n != 0 {
					t.Errorf("%v allocations", n)
				}
			}
			if err := c.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
			agree(0)
		})
	}
}

// pausableDialer can hold back what a client sends on its connections.
type pausableDialer struct {
	mu   sync.Mutex
	held map[net.Conn][]byte // nil while nothing is held back
}

type pausableConn struct {
	net.Conn
	dialer *pausableDialer
}

func (s *pausableDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	return pausableConn{c, s}, err
}

func (c pausableConn) Write(b []byte) (int, error) {
	c.dialer.mu.Lock()
	defer c.dialer.mu.Unlock()
	if held := c.dialer.held; held != nil {
		held[c.Conn] = append(held[c.Conn], b...)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (s *pausableDialer) setPaused(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, b := range s.held {
		_, _ = c.Write(b) // a failure shows in the client
	}
	s.held = nil
	if on {
		s.held = make(map[net.Conn][]byte)
	}
}

// After a long copy the view is as old as the first question. Ready must wait for the answer to a later one, or the
// first checks are Unknown. The test makes that state with a clock that jumps while the questions are held back.
func TestReadyAfterLongCopy(t *testing.T) {
	s := newServer(t, "127.0.0.1:0")
	s.revoke(t, denyOldTokens(t, 0, 1)...)
	for _, test := range []struct {
		name     string
		clients  int
		took     time.Duration
		hopeless bool
	}{
		{"the view is too old", 1, 40 * time.Second, false},
		{"the view is about to be too old", 1, 28 * time.Second, false},
		{"a crowd, whose surveys the busy node has not answered", 10, 40 * time.Second, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			clk := &shiftedWallClock{Clock: clock.System()}
			lines := make(map[*Client]*pausableDialer)
			for range test.clients {
				line := new(pausableDialer)
				c := openReady(t, Config{Addrs: []string{s.addr}, Dial: line.dial, clock: clk})
				lines[c] = line
				c.mu.Lock()
				c.failover.surveying = true // the test gives the result of the survey
				c.mu.Unlock()
			}
			for _, line := range lines {
				line.setPaused(true)
			}
			clk.offset.Store(int64(test.took))
			ended, end := context.WithCancel(t.Context())
			end()
			for c, line := range lines {
				waitFor(t, c, "the time has passed", c.needsFailover)
				c.mu.Lock()
				c.failover.noBetterNode = test.hopeless
				c.mu.Unlock()
				if c.Ready(ended) == nil {
					t.Fatalf("ready with a view that is %s old: %+v", c.Status().QuorumAge, c.Status())
				}
				line.setPaused(false)
			}
			limit, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			for c := range lines {
				if err := c.Ready(limit); err != nil {
					t.Fatalf("Ready: %v", err)
				}
				wantStatus(t, c, "alive", revocation.Active)
				wantStatus(t, c, "old0", revocation.Revoked)
			}
		})
	}
}
