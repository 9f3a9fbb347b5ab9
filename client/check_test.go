package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/revocation"
)

// mixedTokens returns 36 tokens, and revokes some of them on s. The first has no claims, so it is Unknown. Of the 35
// others, which span three prefetch batches, every third is revoked and 23 stay active.
func mixedTokens(t *testing.T, s *server) []*revocation.Claims {
	t.Helper()
	tokens := []*revocation.Claims{new(revocation.Claims)}
	for i := range 2*prefetchBatch + 3 {
		id := "token-id-" + strconv.Itoa(i)
		tokens = append(tokens, aliceClaims(t, id))
		if i%3 == 0 {
			expires := time.Now().Add(time.Hour).UnixMilli()
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti="+id), ExpiresAt: expires})
		}
	}
	return tokens
}

// CheckBatch gives each token the verdict that Check gives it, before and after Close.
func TestCheckBatchAgreesWithCheck(t *testing.T) {
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newServer(t, anyPort)

				tokens := mixedTokens(t, s)
				c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
				waitCaughtUp(t, c, s)

				// agree compares both calls for all tokens, and checks how many are active.
				agree := func(wantActive int) {
					t.Helper()
					got := c.CheckBatch(make([]revocation.Verdict, 1), tokens)[1:] // it must append to dst
					if len(got) != len(tokens) {
						t.Fatalf("CheckBatch returned %d verdicts, want %d", len(got), len(tokens))
					}
					active := 0
					for i, v := range got {
						one := c.Check(tokens[i])
						if v.Status != one.Status || v.Cause != one.Cause || v.Rule.ExpiresAt != one.Rule.ExpiresAt {
							t.Errorf("CheckBatch()[%d] = %+v, want %+v as from Check", i, v, one)
						}
						if v.Status == revocation.Active {
							active++
						}
					}
					if active != wantActive {
						t.Errorf("%d tokens are active, want %d", active, wantActive)
					}
				}
				agree(23) // all but the first token and the 12 revoked ones

				if err := c.Close(); err != nil {
					t.Fatalf("Close: %v", err)
				}
				agree(0) // a closed client accepts no token
			})
		})
	}
}

// In Full mode CheckBatch does not allocate if its result slice has room. The test is not parallel, because it counts
// the allocations of the whole process.
func TestCheckBatchDoesNotAllocate(t *testing.T) {
	s := newServer(t, anyPort)
	tokens := mixedTokens(t, s)
	c := openReady(t, Config{Addrs: []string{s.addr}})
	waitCaughtUp(t, c, s)

	// The client compares its records with the node's in the background (anti-entropy). Wait for the end of
	// the first round, whose allocations would be counted too.
	waitFor(t, c, "the end of the first anti-entropy round", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		stats := c.core.Stats()
		return stats.AuditsEqual+stats.AuditDifferences > 0
	})
	room := make([]revocation.Verdict, 0, len(tokens))
	if n := testing.AllocsPerRun(1000, func() { c.CheckBatch(room, tokens) }); n != 0 {
		t.Errorf("CheckBatch makes %v allocations, want 0", n)
	}
}

// pausableDialer makes connections whose outgoing data can be held back and delivered later.
type pausableDialer struct {
	mu   sync.Mutex
	held map[net.Conn][]byte // the data that is held back; nil while not paused
}

// pausableConn is a connection of a pausableDialer.
type pausableConn struct {
	net.Conn
	dialer *pausableDialer
}

func (s *pausableDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := dialServer(ctx, network, addr)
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

// setPaused delivers the data that was held back, and sets whether further data is held back.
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

// After a long first sync the replica is as stale as the sync was long, until the node answers the next probe. Ready
// must wait for that answer, or the first checks would be Unknown. The test simulates the long sync with a clock that
// jumps while the probes are held back.
func TestReadyWaitsForFreshnessAfterLongSync(t *testing.T) {
	for _, test := range []struct {
		name         string
		clients      int
		syncTime     time.Duration // how long the sync seems to take; MaxStaleness is 30 s
		noBetterNode bool          // the last survey of the nodes has found none to move to
	}{
		{"the replica is too stale", 1, 40 * time.Second, false},
		{"the replica is almost too stale", 1, 28 * time.Second, false},
		{"many clients, whose surveys the busy node has not answered", 10, 40 * time.Second, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newServer(t, anyPort)
				s.revoke(t, denyOldTokens(t, 0, 1)...)
				clk := &shiftedWallClock{Clock: testClock()}
				dialers := make(map[*Client]*pausableDialer)
				for range test.clients {
					dialer := new(pausableDialer)
					c := openReady(t, Config{Addrs: []string{s.addr}, Dial: dialer.dial, clock: clk})
					dialers[c] = dialer
					c.mu.Lock()
					c.failover.surveying = true // prevents real surveys: the test sets their result
					c.mu.Unlock()
				}

				// Hold back the probes, and let the time of the sync pass.
				for _, dialer := range dialers {
					dialer.setPaused(true)
				}
				clk.offset.Store(int64(test.syncTime))

				// With a context that has ended, Ready succeeds only if it has nothing to wait for.
				ended, end := context.WithCancel(t.Context())
				end()
				for c, dialer := range dialers {
					waitFor(t, c, "a stale replica", c.needsFailover)
					c.mu.Lock()
					c.failover.noBetterNode = test.noBetterNode
					c.mu.Unlock()
					if c.Ready(ended) == nil {
						t.Fatalf("Ready = nil at a staleness of %s, want it to wait; status: %+v",
							c.Status().QuorumAge, c.Status())
					}
					dialer.setPaused(false)
				}

				// Now the probes are answered.
				limit, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				for c := range dialers {
					if err := c.Ready(limit); err != nil {
						t.Fatalf("Ready: %v", err)
					}
					wantStatus(t, c, "alive", revocation.Active)
					wantStatus(t, c, "old0", revocation.Revoked)
				}
			})
		})
	}
}

// A token without iat and exp stays Unknown however often it is checked. The error therefore also matches ErrRefused,
// and one warning in the log says what would help.
func TestPermanentUnknownMatchesErrRefused(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s, log := newServer(t, anyPort), new(logtest.Buffer)
		c := openReady(t, Config{Addrs: []string{s.addr}, Slog: slog.New(slog.NewTextHandler(log, nil))})
		token, err := revocation.ParseClaims([]byte(`{"iss":"i","sub":"canary"}`)) // "canary" must not reach the log
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}

		for range 2 {
			if err := c.Allow(token); !errors.Is(err, ErrUnknown) || !errors.Is(err, ErrRefused) {
				t.Errorf("Allow of a token without times = %v, want ErrUnknown and ErrRefused", err)
			}
		}
		text := log.String()
		if strings.Count(text, "tokens cannot be checked") != 1 || !strings.Contains(text, "iat") ||
			strings.Contains(text, "canary") {
			t.Errorf("the log is %q, want one warning that names iat and no value", text)
		}
	})
}

// A stale replica may recover, so its error matches ErrUnknown but not ErrRefused.
func TestStaleVerdictDoesNotMatchErrRefused(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort)
		c := openReady(t, Config{Addrs: []string{s.addr}})

		stale := c.Decide(revocation.Verdict{Status: revocation.Unknown, Cause: revocation.CauseStale})
		if !errors.Is(stale, ErrUnknown) || errors.Is(stale, ErrRefused) {
			t.Errorf("Decide of a stale verdict = %v, want only ErrUnknown", stale)
		}
	})
}
