package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// mixedTokens returns 36 tokens, and revokes some of them on s. The first has no claims, so it is Unknown. Of the 35
// others, which span three prefetch batches, every third is revoked and 23 stay active.
func mixedTokens(t *testing.T, s *rig.Server) []*revocation.Claims {
	t.Helper()
	tokens := []*revocation.Claims{new(revocation.Claims)}
	for i := range 35 {
		id := "token-id-" + strconv.Itoa(i)
		tokens = append(tokens, rig.AliceClaims(t, id))
		if i%3 == 0 {
			expires := time.Now().Add(time.Hour).UnixMilli()
			s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti="+id), ExpiresAt: expires})
		}
	}
	return tokens
}

// CheckBatch gives each token the verdict that Check gives it, before and after Close.
func TestCheckBatchAgreesWithCheck(t *testing.T) {
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)

				tokens := mixedTokens(t, s)
				c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second})
				WaitCaughtUp(t, c, s)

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
	s := rig.NewServer(t, rig.AnyPort)
	tokens := mixedTokens(t, s)
	c := OpenReady(t, Config{Addrs: []string{s.Addr}})
	WaitCaughtUp(t, c, s)

	// With so many runs, what the client allocates in the background is rounded away.
	room := make([]revocation.Verdict, 0, len(tokens))
	if n := testing.AllocsPerRun(10_000, func() { c.CheckBatch(room, tokens) }); n != 0 {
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
	c, err := rig.Dial(ctx, network, addr)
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
		noBetterNode bool          // health checks fail, so the client has no node to move to
	}{
		{"the replica is too stale", 1, 40 * time.Second, false},
		{"the replica is almost too stale", 1, 28 * time.Second, false},
		{"many clients, whose health checks the busy node has not answered", 10, 40 * time.Second, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
				clk := &rig.ShiftedWallClock{Clock: rig.Clock()}
				healthChecks := interceptor(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
					switch {
					case !isHealthCheck(r):
						return next.RoundTrip(r)
					case test.noBetterNode:
						return nil, errBlocked
					}
					return hang(r)
				})
				hooks := replica.Hooks{Clock: clk, Transport: healthChecks.wrap}
				dialers := make(map[*Client]*pausableDialer)
				for range test.clients {
					dialer := new(pausableDialer)
					dialers[OpenReadyWith(t, Config{Addrs: []string{s.Addr}, Dial: dialer.dial}, hooks)] = dialer
				}

				// Hold back the probes, and let the time of the sync pass.
				for _, dialer := range dialers {
					dialer.setPaused(true)
				}
				clk.Offset.Store(int64(test.syncTime))
				time.Sleep(1500 * time.Millisecond) // the clients notice, and make a health check

				// With a context that has ended, Ready succeeds only if it has nothing to wait for.
				ended, end := context.WithCancel(t.Context())
				end()
				for c, dialer := range dialers {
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
					WantStatus(t, c, "alive", revocation.Active)
					WantStatus(t, c, "old0", revocation.Revoked)
				}
			})
		})
	}
}

// A token without iat and exp stays Unknown however often it is checked. The error therefore also matches ErrRefused,
// and one warning in the log says what would help.
func TestPermanentUnknownMatchesErrRefused(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, log := rig.NewServer(t, rig.AnyPort), new(logtest.Buffer)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Slog: slog.New(slog.NewTextHandler(log, nil))})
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
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		stale := c.Decide(revocation.Verdict{Status: revocation.Unknown, Cause: revocation.CauseStale})
		if !errors.Is(stale, ErrUnknown) || errors.Is(stale, ErrRefused) {
			t.Errorf("Decide of a stale verdict = %v, want only ErrUnknown", stale)
		}
	})
}

// replicaChecks returns, by name, each way to get a verdict with the staleness limits of the Config of c. after is a
// consistency token of a write that c has.
func replicaChecks(t *testing.T, c *Client, after string) map[string]func(*revocation.Claims) revocation.Verdict {
	type claimSet = *revocation.Claims
	ctx, in, o := t.Context(), replica.Of(c), CheckOptions{}
	if f := in.Options(); f.Freshness == view.All {
		o.Freshness = All
	} else if f.Freshness == view.Any {
		o.Freshness = Any
	}

	checks := everyCheck(ctx, WithAfter(ctx, after), c)
	delete(checks, "CheckNow")
	checks["CheckFresh"] = func(k claimSet) revocation.Verdict { return c.CheckFresh(k, o) }
	checks["the end of a long CheckBatch"] = func(k claimSet) revocation.Verdict {
		return c.CheckBatch(nil, slices.Repeat([]claimSet{k}, 18))[17] // beyond the first prefetch batch
	}
	checks["Clears, or else Check"] = func(k claimSet) revocation.Verdict { // as a verifier with a cache does
		if v := clears(c, k, in.Options()); v.Status == revocation.Active {
			return v
		}
		return c.Check(k)
	}

	if c.Status().Filter == nil { // as in every sidecar
		checks["CheckAfter"] = func(k claimSet) revocation.Verdict { return in.CheckAfter(ctx, k, in.Options(), nil) }
		checks["CheckAfter with a consistency token"] = func(k claimSet) revocation.Verdict {
			return in.CheckAfter(ctx, k, in.Options(), []string{after})
		}
		checks["Explain"] = func(k claimSet) revocation.Verdict {
			v, _ := in.Explain(k)
			return v
		}
	}
	return checks
}

// A partitioned replica misses revocations. Beyond MaxStaleness no kind of check accepts a token, and the revocations
// that the replica has still count.
func TestEveryCheckRefusesOnPartitionedReplica(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s, clk := rig.NewServer(t, rig.AnyPort), &rig.ShiftedWallClock{Clock: rig.Clock()}
		n := &rig.Network{To: s.Addr}
		c := OpenReadyWith(t, Config{Addrs: rig.OneAddress, Dial: n.Dial, Mode: mode}, replica.Hooks{Clock: clk})
		checks := replicaChecks(t, c, s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...))
		WaitCaughtUp(t, c, s)
		known, missed := rig.AliceClaims(t, "old0"), rig.AliceClaims(t, "old1")

		n.Frozen.Store(rig.OneAddress[0], true)
		s.Revoke(t, rig.DenyOldTokens(t, 1, 1)...)
		clk.Offset.Store(int64(time.Minute))
		WaitFor(t, c, "a stale replica", func() bool { return c.Status().QuorumAge > 30*time.Second })

		ended, end := context.WithCancel(t.Context()) // spares the wait for a fresh read
		end()
		checks["CheckNow"] = func(k *revocation.Claims) revocation.Verdict { return c.CheckNow(ended, k) }
		for call, check := range checks {
			if v := check(missed); v.Status != revocation.Unknown || v.Cause != revocation.CauseStale {
				t.Errorf("%s(revoked in the partition) = %s (%s), want Unknown (stale)", call, v.Status, v.Cause)
			}
			if v := check(known); v.Status != revocation.Revoked {
				t.Errorf("%s(revoked before it) = %s (%s), want Revoked", call, v.Status, v.Cause)
			}
		}
		for call, err := range map[string]error{
			"Allow":        c.Allow(missed),
			"AllowContext": c.AllowContext(t.Context(), missed),
			"AllowNow":     c.AllowNow(ended, missed),
		} {
			if !errors.Is(err, ErrUnknown) {
				t.Errorf("%s(revoked in the partition) = %v, want ErrUnknown", call, err)
			}
		}
	})
}

// logOutBob revokes the tokens that bob got more than a minute ago. His later ones are valid, but hit a filter.
func logOutBob(t *testing.T, s *rig.Server) (after string) {
	t.Helper()
	cutoff := time.Now().Add(-time.Minute).UnixMilli()
	return s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=bob"), IssuedBefore: cutoff})
}

// A replica that lacks a part of its first copy accepts no token by any kind of check, even if any staleness will do.
func TestEveryCheckRefusesOnIncompleteReplica(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		c, _, after := openIncomplete(t, Config{Mode: mode, Freshness: Any})

		for call, check := range replicaChecks(t, c, after) {
			if v := check(rig.AliceClaims(t, "good")); v.Cause != revocation.CauseNotReady {
				t.Errorf("%s = %s (%s), want Unknown (not_ready)", call, v.Status, v.Cause)
			}
		}
	})
}

// A policy that fails open accepts only verdicts of a stale or incomplete replica, and DenyAfter only for its time.
func TestDecideFailsOpenOnlyWithinPolicy(t *testing.T) {
	s := rig.NewServer(t, rig.AnyPort)
	const limit, extra = time.Minute, time.Hour
	for _, tt := range []struct {
		policy Policy
		cause  revocation.Cause
		age    time.Duration
		want   error
	}{
		{Deny(), revocation.CauseStale, limit + 1, ErrUnknown},
		{Deny(), revocation.CauseStale, limit / 2, ErrUnknown}, // from a check with a stricter limit
		{Deny(), revocation.CauseNotReady, 0, ErrUnknown},
		{Allow(), revocation.CauseStale, view.Oldest, nil},
		{Allow(), revocation.CauseNotReady, 0, nil},
		{Allow(), revocation.CauseUnanswered, limit + 1, ErrUnknown},
		{Allow(), revocation.CauseAfter, limit + 1, ErrUnknown},
		{Allow(), revocation.CauseLifetime, 0, ErrUnknown},
		{DenyAfter(extra), revocation.CauseStale, limit + extra, nil},
		{DenyAfter(extra), revocation.CauseStale, limit + extra + 1, ErrUnknown},
		{DenyAfter(extra), revocation.CauseNotReady, 0, ErrUnknown},
		{DenyAfter(extra), revocation.CauseUnanswered, limit + 1, ErrUnknown},
	} {
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, MaxStaleness: limit, OnUnknown: tt.policy})
		if err := c.Decide(revocation.Verdict{Cause: tt.cause, Age: tt.age}); !errors.Is(err, tt.want) {
			t.Errorf("policy %+v: Decide(%s at the age %s) = %v, want %v", tt.policy, tt.cause, tt.age, err, tt.want)
		}
	}
}

// Nil claims stand for a request without a token. Every check refuses them, and a batch goes on after them.
func TestEveryCheckTreatsNilClaimsAsRevoked(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s := rig.NewServer(t, rig.AnyPort)
		after := WithAfter(t.Context(), logOutBob(t, s))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode})

		for call, check := range everyCheck(t.Context(), after, c) {
			if v := check(nil); v.Status != revocation.Revoked {
				t.Errorf("%s(nil) = %s (%s), want Revoked", call, v.Status, v.Cause)
			}
		}

		good := rig.AliceClaims(t, "good")
		var got []revocation.Status
		for _, v := range c.CheckBatch(nil, []*revocation.Claims{good, nil, good}) {
			got = append(got, v.Status)
		}
		want := []revocation.Status{revocation.Active, revocation.Revoked, revocation.Active}
		if !slices.Equal(got, want) {
			t.Errorf("CheckBatch(good, nil, good) = %v, want %v", got, want)
		}
	})
}

// If the only node has no quorum, Ready does not hold up the service's start. Checks still accept no token.
func TestReadyReturnsWithoutBetterNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{newLoneNode(t).Addr}})
		WantStatus(t, c, "good", revocation.Unknown)
	})
}
