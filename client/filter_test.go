package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// filterClient returns a client in Filter mode whose Bloom filter holds the revoked token ids old0 to old2999. In its
// Status().Filter, Doubts counts the filter hits and Asks the lookups.
func filterClient(t *testing.T) *Client {
	t.Helper()
	s := rig.NewServer(t, rig.AnyPort)
	s.Revoke(t, rig.DenyOldTokens(t, 0, 3000)...)

	c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second})
	st := c.Status().Filter
	if st.Filtered != 3000 || st.Recent != 0 {
		t.Fatalf("Status().Filter = %+v, want 3000 records in the filter and no recent ones", st)
	}
	return c
}

// In Filter mode a token that hits the Bloom filter takes one lookup at a node, however often it is checked.
func TestFilterHitIsLookedUpOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := filterClient(t)

		WantStatus(t, c, "old1", revocation.Revoked)
		st := c.Status().Filter
		if st.Asks != 1 {
			t.Errorf("%d lookups after the first check of a token in the filter, want 1", st.Asks)
		}
		WantStatus(t, c, "old1", revocation.Revoked)
		st = c.Status().Filter
		if st.Asks != 1 || st.Doubts != 2 {
			t.Errorf("Status().Filter after the second check = %+v, want 2 filter hits and still 1 lookup", st)
		}
	})
}

// Valid tokens hit the Bloom filter only by chance, so fewer than 1% of them take a lookup.
func TestFilterDecidesMostValidTokensFromMemory(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := filterClient(t)

		for i := range 2000 {
			WantStatus(t, c, fmt.Sprintf("valid%d", i), revocation.Active)
		}
		if st := c.Status().Filter; st.Asks >= 20 {
			t.Errorf("%d of 2000 valid tokens took a lookup, want fewer than 20", st.Asks)
		}
	})
}

// A revocation that is made after the filter was built arrives by replication, and is decided from memory.
func TestRevocationNewerThanFilterNeedsNoLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := filterClient(t)

		_, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "new"}, ExpiresAt(time.Now().Add(time.Hour)))
		if err != nil {
			t.Fatalf("Revoke: %v", err)
		}
		before := c.Status().Filter.Asks
		WantStatus(t, c, "new", revocation.Revoked)
		st := c.Status().Filter
		if st.Asks != before || st.Recent != 1 {
			t.Errorf("Status().Filter = %+v, want 1 recent record and still %d lookups", st, before)
		}
	})
}

// In Filter mode the check of a valid token does not allocate. The test is not parallel, because it counts the
// allocations of the whole process.
func TestFilterCheckDoesNotAllocate(t *testing.T) {
	c := filterClient(t)

	// A client in use also has cached answers and records that are newer than the filter. Add one of each.
	WantStatus(t, c, "old1", revocation.Revoked) // looks the token up, and caches the answer
	_, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "new"}, ExpiresAt(time.Now().Add(time.Hour)))
	if err != nil {
		t.Fatalf("Revoke(a new token) = %v, want nil", err)
	}
	WantStatus(t, c, "new", revocation.Revoked)
	if st := c.Status().Filter; st.Asks == 0 || st.Recent != 1 {
		t.Fatalf("Status().Filter = %+v, want a lookup and 1 recent record", st)
	}

	if n := testing.AllocsPerRun(100, func() { c.Check(validClaims) }); n != 0 {
		t.Errorf("Check(valid token) makes %v allocations, want 0", n)
	}
}

// validClaims are the claims of a token that no test revokes.
var validClaims = func() *revocation.Claims {
	c := new(revocation.Claims)
	_ = c.Set("iss", revocation.String("i"))
	_ = c.Set("sub", revocation.String("alice"))
	_ = c.Set("jti", revocation.String("valid"))
	c.SetIssuedAt(time.Now().UnixMilli() - 1000)
	c.SetExpiresAt(time.Now().UnixMilli() + 3_600_000)
	return c
}()

// A record that arrives by replication counts at once, although a node's earlier answer for its fingerprint is cached.
func TestNewRecordOverridesCachedLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		user := rig.ParseMatch(t, "iss=i,sub=alice")
		expires := time.Now().Add(time.Hour).UnixMilli()
		s.Revoke(t, revocation.Request{Action: revocation.Block, Match: user, ExpiresAt: expires})
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second})
		WantStatus(t, c, "t", revocation.Revoked) // looks the block up, and caches the answer

		for range 5 {
			if _, err := c.Unblock(t.Context(), Match{"iss": "i", "sub": "alice"}); err != nil {
				t.Fatalf("Unblock: %v", err)
			}
			WantStatus(t, c, "t", revocation.Active)
			until := ExpiresAt(time.Now().Add(time.Hour))
			if _, err := c.Block(t.Context(), Match{"iss": "i", "sub": "alice"}, until); err != nil {
				t.Fatalf("Block: %v", err)
			}
			WantStatus(t, c, "t", revocation.Revoked)
		}
	})
}

// While no node answers lookups, a token that hits the filter is Unknown, and other tokens are still decided from
// memory. Lookups resume when the node answers again.
func TestUnansweredFilterHitIsUnknown(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var dropLookups atomic.Bool
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 100)...)
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 200 * time.Millisecond},
			func(next http.RoundTripper) http.RoundTripper { return lookupBlackhole{next, &dropLookups} })

		dropLookups.Store(true)
		v := c.Check(rig.AliceClaims(t, "old1"))
		if v.Cause != revocation.CauseUnanswered || v.Status != revocation.Unknown {
			t.Errorf("Check(token in the filter) = %s (%s), want Unknown with CauseUnanswered", v.Status, v.Cause)
		}
		WantStatus(t, c, "valid", revocation.Active)

		dropLookups.Store(false)
		WaitWithin(t, c, 10*time.Second, "a Revoked verdict", func() bool { // lookups pause for lookupBackoff
			return c.Check(rig.AliceClaims(t, "old1")).Status == revocation.Revoked
		})
	})
}

// lookupBlackhole is a transport that lets lookups hang until they time out, while it is enabled.
type lookupBlackhole struct {
	http.RoundTripper
	enabled *atomic.Bool
}

func (d lookupBlackhole) RoundTrip(r *http.Request) (*http.Response, error) {
	if d.enabled.Load() && r.URL.Path == "/revokd.v1.ReplicationService/Lookup" {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return d.RoundTripper.RoundTrip(r)
}

func (d lookupBlackhole) CloseIdleConnections() {
	d.RoundTripper.(interface{ CloseIdleConnections() }).CloseIdleConnections()
}

// A client in Filter mode gives the same verdicts as one in Full mode, for random writes of all kinds and random
// tokens, while its filter is replaced again and again. So does a stand-in, which has no filter.
func TestFilterModeAgreesWithFullMode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort, func(*edge.Config) {})

		// draw returns a random write for one of 30 users or token ids.
		random := rand.New(rand.NewPCG(1, 2))
		draw := func() revocation.Request {
			expires := time.Now().Add(time.Hour).UnixMilli()
			name := func(claim string) string { return fmt.Sprintf("iss=i,%s=%d", claim, random.IntN(30)) }
			switch random.IntN(6) {
			case 0:
				return revocation.Request{Match: rig.ParseMatch(t, name("jti")), ExpiresAt: expires}
			case 1:
				return revocation.Request{
					Match:        rig.ParseMatch(t, name("sub")),
					IssuedBefore: time.Now().UnixMilli() - random.Int64N(100_000),
				}
			case 2:
				return revocation.Request{
					Action: revocation.Block, Match: rig.ParseMatch(t, name("sub")), ExpiresAt: expires,
				}
			case 3:
				return revocation.Request{Action: revocation.Unblock, Match: rig.ParseMatch(t, name("sub"))}
			case 4:
				return revocation.Request{
					Match: rig.ParseMatch(t, name("sub")), Keep: []revocation.Match{rig.ParseMatch(t, name("jti"))},
				}
			}
			return revocation.Request{
				Match: rig.ParseMatch(t, name("sub")), Below: &revocation.Below{Claim: "ver", Value: random.Int64N(5)},
			}
		}
		write := func() {
			s.Revoke(t, draw())
			if rig.InBubble() {
				time.Sleep(time.Millisecond) // so that the next write or filter is newer in virtual time too
			}
		}

		for range 60 {
			write()
		}
		full := OpenReady(t, Config{Addrs: []string{s.Addr}})
		filtered := OpenReady(t, Config{
			Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second, refreshInterval: time.Hour,
		})
		standIn := full.newStandIn()
		standIn.cfg.AskTimeout = 10 * time.Second
		if err := standIn.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		standIn.startGoroutines(t.Context())
		defer standIn.Close()
		if err := standIn.Ready(t.Context()); err != nil {
			t.Fatalf("Ready: %v", err)
		}

		counts := map[revocation.Status]int{}
		for round := range 40 {
			for range 1 + random.IntN(4) {
				write()
			}

			// Replace the filter in every fifth round. A node hands out its last filter for ten times as long as
			// building it took, so poll until there is a new one. Guarded is the jump-filtered time at which it was
			// built.
			if round%5 == 4 {
				f, err := filtered.fetchFilterFrom(t.Context(), s.Addr, time.Nanosecond)
				for began := time.Now().UnixMilli(); err == nil && f.Guarded < began; {
					time.Sleep(time.Millisecond) // between polls
					f, err = filtered.fetchFilterFrom(t.Context(), s.Addr, time.Nanosecond)
				}
				if err != nil {
					t.Fatalf("fetchFilterFrom: %v", err)
				}
				if err := filtered.replaceFilter(f); err != nil {
					t.Fatalf("replaceFilter: %v", err)
				}
			}

			WaitCaughtUp(t, full, s)
			WaitCaughtUp(t, filtered, s)
			WaitCaughtUp(t, standIn, s)
			for range 40 {
				now := time.Now().Unix()
				const format = `{"iss":"i","sub":"%d","jti":"%d","ver":%d,"iat":%d,"exp":%d}`
				token, err := revocation.ParseClaims(fmt.Appendf(nil, format,
					random.IntN(60), random.IntN(60), random.IntN(8), now-random.Int64N(150), now+3600))
				if err != nil {
					t.Fatalf("revocation.ParseClaims: %v", err)
				}
				want, got := full.Check(token), filtered.Check(token)
				if got.Status != want.Status || got.Cause != want.Cause {
					t.Fatalf("round %d: Check in Filter mode = %s (%s), want %s (%s) as in Full mode; filter: %+v",
						round, got.Status, got.Cause, want.Status, want.Cause, filtered.Status().Filter)
				}
				if got := standIn.Check(token); got.Status != want.Status || got.Cause != want.Cause {
					t.Fatalf("round %d: Check on a stand-in = %s (%s), want %s (%s) as in Full mode",
						round, got.Status, got.Cause, want.Status, want.Cause)
				}
				counts[want.Status]++
			}
		}

		if counts[revocation.Active] < 100 || counts[revocation.Revoked] < 100 {
			t.Errorf("the verdicts were %v, want at least 100 Active and 100 Revoked for a meaningful test", counts)
		}
		if st := filtered.Status().Filter; st.Refreshed != 8 || st.Recent > 20 {
			t.Errorf("Status().Filter = %+v, want 8 refreshes and at most 20 recent records", st)
		}
	})
}

// The client fetches a new filter by itself when enough records have arrived, and loses no record in the switch.
func TestFilterRefreshLosesNoRecord(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 500)...)
		c := OpenReady(t, Config{
			Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second,
			refreshInterval: 20 * time.Millisecond, refreshThreshold: 100,
		})

		// Keep revoking until the filter has been replaced twice. The pause between writes lets new filters keep up.
		n := 500
		err := wait.Poll(30*time.Second, 50*time.Millisecond, func() error {
			st := c.Status().Filter
			if st.Refreshed >= 2 {
				return nil
			}
			s.Revoke(t, rig.DenyOldTokens(t, n, 50)...)
			n += 50
			return fmt.Errorf("Status().Filter = %+v", st)
		})
		if err != nil {
			t.Fatalf("%v after 30 s, want 2 refreshes", err)
		}

		WaitCaughtUp(t, c, s)
		for i := range n {
			WantStatus(t, c, fmt.Sprintf("old%d", i), revocation.Revoked)
		}
	})
}

// Concurrent checks that need the same fingerprint share one lookup.
func TestConcurrentChecksShareOneLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
		var gate atomic.Bool
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second},
			func(next http.RoundTripper) http.RoundTripper { return lookupGate{next, &gate} })

		// Hold the lookup back until all 20 checks have hit the filter.
		gate.Store(true)
		token := rig.AliceClaims(t, "old1")
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if v := c.Check(token); v.Status != revocation.Revoked {
					t.Errorf("Check = %s (%s), want Revoked", v.Status, v.Cause)
				}
			})
		}
		WaitFor(t, c, "20 filter hits", func() bool { return c.filterHits.Load() >= 20 })
		gate.Store(false)
		wg.Wait()

		// A check may miss the cache just before another check's answer arrives. It must then use that answer too.
		late := &filterQuery{filtered: c.data.Load().filtered, known: map[revocation.Fingerprint]answer{}}
		for f := range late.filtered.answers {
			late.missing = append(late.missing, f)
		}
		if len(late.missing) != 1 {
			t.Fatalf("%d answers are cached, want 1", len(late.missing))
		}
		if ok := c.lookUpMissing(late); !ok || len(late.known) != 1 {
			t.Errorf("lookUpMissing = %t with %d answers, want true with 1", ok, len(late.known))
		}

		if st := c.Status().Filter; st.Asks != 1 {
			t.Errorf("%d lookups for one fingerprint, want 1", st.Asks)
		}
	})
}

// lookupGate is a transport that holds lookups back while closed is set.
type lookupGate struct {
	http.RoundTripper
	closed *atomic.Bool
}

func (d lookupGate) RoundTrip(r *http.Request) (*http.Response, error) {
	for d.closed.Load() && r.URL.Path == "/revokd.v1.ReplicationService/Lookup" {
		time.Sleep(time.Millisecond) // between polls
	}
	return d.RoundTripper.RoundTrip(r)
}

func (d lookupGate) CloseIdleConnections() {
	d.RoundTripper.(interface{ CloseIdleConnections() }).CloseIdleConnections()
}

// A verdict that needs a lookup is as stale as the node that answered, however fresh the replica is. If that node is
// too stale, or has never caught up with a quorum, the verdict is Unknown instead of Active.
func TestLookupFromStaleNodeIsNotActive(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second})

		// Find the fingerprint that a check of this token has to look up. The high notBefore rules out cached answers.
		token := rig.AliceClaims(t, "old1")
		h := c.data.Load()
		q := &filterQuery{filtered: h.filtered, notBefore: 1 << 62, known: map[revocation.Fingerprint]answer{}}
		h.table.CheckWith(token, c.now.Load(), q)
		if len(q.missing) != 1 {
			t.Fatalf("the check needs %d lookups, want 1", len(q.missing))
		}

		for _, tt := range []struct {
			age    time.Duration // the node's staleness; negative: it has never caught up
			status revocation.Status
		}{
			{0, revocation.Active},
			{29 * time.Second, revocation.Active},
			{31 * time.Second, revocation.Unknown}, // MaxStaleness is 30 s
			{-1, revocation.Unknown},
		} {
			// Plant a cached answer that says "no record". quorum and all are when its node last heard from a majority
			// and from all voters, and math.MinInt64 means never.
			mono := c.elapsed.Mono()
			a := answer{holding: revocation.Absent, asked: mono, quorum: mono - tt.age, all: math.MinInt64}
			if tt.age < 0 {
				a.quorum = math.MinInt64
			}
			h.filtered.mu.Lock()
			h.filtered.answers[q.missing[0]] = a
			h.filtered.mu.Unlock()

			v := c.Check(token)
			if v.Status != tt.status || v.Age < tt.age {
				t.Errorf("node staleness %s: Check = %s with age %s, want %s and at least that age",
					tt.age, v.Status, v.Age, tt.status)
			}
			if tt.status == revocation.Unknown && v.Cause != revocation.CauseUnanswered {
				t.Errorf("node staleness %s: Check has the cause %s, want CauseUnanswered", tt.age, v.Cause)
			}
			if v := c.CheckFresh(token, CheckOptions{Freshness: All}); v.Status == revocation.Active {
				t.Errorf("node staleness %s: CheckFresh(All) = Active, want Unknown", tt.age)
			}
		}
	})
}

// A policy that arrives while a new filter is being prepared stays in force after the switch.
func TestFilterRefreshKeepsNewPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter})
		WaitCaughtUp(t, c, s)
		f, err := c.fetchFilter(t.Context(), 0)
		if err != nil {
			t.Fatalf("fetchFilter: %v", err)
		}

		// Set the policy on the table only, as if it had arrived after the next table's configuration was read.
		policy := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: time.Minute}}
		if err := policy.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
		c.data.Load().table.SetPolicy(&policy)

		if err := c.replaceFilter(f); err != nil {
			t.Fatalf("replaceFilter: %v", err)
		}
		if got := c.data.Load().table.Policy().Default.MaxTokenLifetime; got != time.Minute {
			t.Errorf("MaxTokenLifetime after replaceFilter = %s, want %s", got, time.Minute)
		}
	})
}

// Without the answer of a fresh node, a token that hits the filter is refused whatever Config.OnUnknown says, because
// it is probably revoked. That also refuses the later logins of a user who was logged out.
func TestFilterMatchNeverFailsOpen(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Client, *rig.Server){
		"the node is down":      func(_ *Client, s *rig.Server) { s.Stop() },
		"before the first sync": func(c *Client, s *rig.Server) { s.Stop(); c.ready.Store(false) },
		"a stale node lacks the records": func(c *Client, s *rig.Server) {
			s.Stop()
			h := c.data.Load()
			q := &filterQuery{filtered: h.filtered}
			h.table.CheckWith(rig.UserClaims(t, "ann", "old1"), c.now.Load(), q)
			h.table.CheckWith(rig.UserClaims(t, "bob", "new"), c.now.Load(), q)

			// Plant answers that say "no record", from a node that is a minute stale. They stay cached for an hour.
			h.filtered.mu.Lock()
			defer h.filtered.mu.Unlock()
			for _, f := range q.missing {
				now := c.elapsed.Mono()
				h.filtered.answers[f] = answer{asked: now + time.Hour, quorum: now - time.Minute}
			}
		},
	} {
		for policyName, policy := range map[string]Policy{"Allow": Allow(), "DenyAfter": DenyAfter(time.Hour)} {
			t.Run(name+"/"+policyName, func(t *testing.T) {
				t.Parallel()
				rig.InVirtualTime(t, func(t *testing.T) {
					s := rig.NewServer(t, rig.AnyPort)

					// The filter holds the token id old1 and the user bob. His later login is valid, but hits the
					// filter.
					cutoff := time.Now().Add(-time.Minute).UnixMilli()
					s.Revoke(t, append(rig.DenyOldTokens(t, 0, 100),
						revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=bob"), IssuedBefore: cutoff})...)
					later := rig.UserClaims(t, "bob", "new")
					if v := s.Node.Check(later); v.Status != revocation.Active {
						t.Fatalf("Check(later login) on the node = %s, want Active", v.Status)
					}

					c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, OnUnknown: policy})
					fault(c, s)

					time.Sleep(time.Millisecond) // so that the replica is too stale for strict
					strict := CheckOptions{MaxStaleness: time.Nanosecond}
					for _, matched := range []*revocation.Claims{rig.UserClaims(t, "ann", "old1"), later} {
						for api, err := range map[string]error{
							"Allow":        c.Allow(matched),
							"AllowContext": c.AllowContext(t.Context(), matched),
							"CheckBatch":   c.Decide(c.CheckBatch(nil, []*revocation.Claims{matched})[0]),
							"CheckFresh":   c.Decide(c.CheckFresh(matched, strict)),
						} {
							if !errors.Is(err, ErrUnknown) {
								t.Errorf("%s(token that hits the filter) = %v, want ErrUnknown", api, err)
							}
						}
					}

					if err := c.Allow(rig.UserClaims(t, "ann", "valid")); err != nil && policy == Allow() {
						t.Errorf("Allow(token that misses the filter) = %v, want nil with the policy Allow", err)
					}
				})
			})
		}
	}
}

// lookupForger is a transport that answers the next lookups itself, one with each of the responses in its queue.
type lookupForger struct {
	http.RoundTripper
	queue chan *revokdv1.LookupResponse
}

// openWithForgedLookups returns a client in Filter mode whose filter holds the token id old0. Its first lookups find no
// record, as at nodes of the given staleness. Later ones reach the real node.
func openWithForgedLookups(t *testing.T, ages ...time.Duration) *Client {
	t.Helper()
	queue := make(chan *revokdv1.LookupResponse, len(ages))
	for _, age := range ages {
		queue <- &revokdv1.LookupResponse{QuorumAge: durationpb.New(age)}
	}

	s := rig.NewServer(t, rig.AnyPort)
	s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
	return OpenWrapped(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: time.Minute},
		func(next http.RoundTripper) http.RoundTripper { return lookupForger{next, queue} })
}

func (f lookupForger) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/Lookup") || len(f.queue) == 0 || isProbe(r) {
		return f.RoundTripper.RoundTrip(r)
	}

	time.Sleep(time.Millisecond) // in virtual time, the answer would otherwise stay as new as the present
	body, err := proto.Marshal(<-f.queue)
	if err != nil {
		return nil, err
	}
	return &http.Response{
		StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/proto"}},
		Body: io.NopCloser(bytes.NewReader(body)),
	}, nil
}

// The staleness that a node states in its answer to a lookup counts for the verdict. A node that states none for all
// voters has never caught up with them.
func TestLookupHasStalenessThatNodeStates(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for _, tt := range []struct {
			options CheckOptions
			want    revocation.Status
		}{
			{CheckOptions{}, revocation.Unknown},
			{CheckOptions{Freshness: Any}, revocation.Active},
			{CheckOptions{MaxStaleness: time.Hour}, revocation.Active},
			{CheckOptions{MaxStaleness: time.Hour, Freshness: All}, revocation.Unknown},
		} {
			c := openWithForgedLookups(t, time.Minute)
			if v := c.CheckFresh(rig.AliceClaims(t, "old0"), tt.options); v.Status != tt.want || v.Age < time.Minute {
				t.Errorf("CheckFresh(%+v) = %s at the age %s, want %s and at least a minute",
					tt.options, v.Status, v.Age, tt.want)
			}
		}
	})
}

// Replication never brings a record that the filter covers. So a lagging node's answer that there is none must leave
// the cache by itself: after answerTTL, or half of the staleness limit.
func TestCachedLookupExpires(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for limit, ttl := range map[time.Duration]time.Duration{time.Hour: answerTTL, 2 * time.Second: time.Second} {
			c := openWithForgedLookups(t, 0)
			WantStatus(t, c, "old0", revocation.Active)

			time.Sleep(ttl + time.Millisecond)
			v := c.CheckFresh(rig.AliceClaims(t, "old0"), CheckOptions{MaxStaleness: limit})
			if v.Status != revocation.Revoked {
				t.Errorf("CheckFresh(limit %s) after %s = %s (%s), want Revoked", limit, ttl, v.Status, v.Cause)
			}
		}
	})
}
