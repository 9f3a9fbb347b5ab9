package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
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
		c := openIntercepted(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 200 * time.Millisecond},
			func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
				if dropLookups.Load() && calls(r, "Lookup") {
					return hang(r)
				}
				return next.RoundTrip(r)
			})

		dropLookups.Store(true)
		v := c.Check(rig.AliceClaims(t, "old1"))
		if v.Cause != revocation.CauseUnanswered || v.Status != revocation.Unknown {
			t.Errorf("Check(token in the filter) = %s (%s), want Unknown with CauseUnanswered", v.Status, v.Cause)
		}
		WantStatus(t, c, "valid", revocation.Active)

		dropLookups.Store(false)
		WaitWithin(t, c, 10*time.Second, "a Revoked verdict", func() bool { // lookups pause after a failure
			return c.Check(rig.AliceClaims(t, "old1")).Status == revocation.Revoked
		})
	})
}

// Concurrent checks that need the same fingerprint share one lookup.
func TestConcurrentChecksShareOneLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
		var gate atomic.Bool
		c := openIntercepted(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second},
			func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
				for gate.Load() && calls(r, "Lookup") {
					time.Sleep(time.Millisecond) // between polls
				}
				return next.RoundTrip(r)
			})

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
		WaitFor(t, c, "20 filter hits", func() bool { return c.Status().Filter.Doubts >= 20 })
		gate.Store(false)
		wg.Wait()

		if st := c.Status().Filter; st.Asks != 1 {
			t.Errorf("%d lookups for one fingerprint, want 1", st.Asks)
		}
	})
}

// A verdict that needs a lookup is as stale as the node that answered, however fresh the replica is. If that node is
// too stale, or has never caught up with a quorum, the verdict is Unknown instead of Active.
func TestLookupFromStaleNodeIsNotActive(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		token := rig.AliceClaims(t, "old0")
		for _, tt := range []struct {
			age    time.Duration // the node's staleness; negative: it has never caught up
			status revocation.Status
		}{
			{0, revocation.Active},
			{25 * time.Second, revocation.Active},
			{31 * time.Second, revocation.Unknown}, // MaxStaleness is 30 s
			{-1, revocation.Unknown},
		} {
			c := openWithForgedLookups(t, tt.age, tt.age)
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

// Without the answer of a fresh node, a token that hits the filter is refused whatever Config.OnUnknown says, because
// it is probably revoked. That also refuses the later logins of a user who was logged out.
func TestFilterMatchNeverFailsOpen(t *testing.T) {
	t.Parallel()
	stale := slices.Repeat([]time.Duration{time.Minute}, 100)
	for name, fault := range map[string]struct {
		hooks func() replica.Hooks
		stop  bool // the node stops after Open
	}{
		"the node is down": {func() replica.Hooks { return replica.Hooks{} }, true},
		"before the first sync": {func() replica.Hooks {
			return beforeSessions(func(context.Context) error { return errBlocked })
		}, true},
		"a stale node lacks the records": {func() replica.Hooks {
			return replica.Hooks{Transport: forgeLookups(stale).wrap}
		}, false},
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

					cfg := Config{Addrs: []string{s.Addr}, Mode: Filter, OnUnknown: policy}
					c := OpenWithoutWaiting(t, cfg, fault.hooks())
					WaitFor(t, c, "a first sync or its failure", func() bool {
						st := c.Status()
						return st.Ready || st.LastError != nil
					})
					if fault.stop {
						s.Stop()
					}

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

// openWithForgedLookups returns a client in Filter mode whose filter holds the token id old0. Its first lookups find no
// record, as at nodes of the given staleness. Later ones reach the real node.
func openWithForgedLookups(t *testing.T, ages ...time.Duration) *Client {
	t.Helper()
	s := rig.NewServer(t, rig.AnyPort)
	s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
	cfg := Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: time.Minute}
	return openIntercepted(t, cfg, forgeLookups(ages))
}

// forgeLookups answers one lookup for each of ages with no record, as a node of that staleness. A negative age stands
// for a node that has never caught up with a quorum. None has ever caught up with all voters.
func forgeLookups(ages []time.Duration) interceptor {
	var answered atomic.Int64
	return func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if !isLookup(r) {
			return next.RoundTrip(r)
		}
		i := answered.Add(1) - 1
		if i >= int64(len(ages)) {
			return next.RoundTrip(r)
		}

		time.Sleep(time.Millisecond) // in virtual time, the answer would otherwise stay as new as the present
		answer := new(revokdv1.LookupResponse)
		if ages[i] >= 0 {
			answer.QuorumAge = durationpb.New(ages[i])
		}
		body, err := proto.Marshal(answer)
		return &http.Response{
			StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/proto"}},
			Body: io.NopCloser(bytes.NewReader(body)),
		}, err
	}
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
// the cache by itself: after 5 s, or half of the staleness limit.
func TestCachedLookupExpires(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		ttls := map[time.Duration]time.Duration{time.Hour: 5 * time.Second, 2 * time.Second: time.Second}
		for limit, ttl := range ttls {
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
