//go:build !race

package client_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// refreshFilters writes so many records that the clients of s replace their filters, and waits until they have.
func refreshFilters(t *testing.T, s *rig.Server, clients ...*Client) {
	t.Helper()
	first := clients[0].Status()
	before := make(map[*Client]uint64)
	for _, c := range clients {
		before[c] = c.Status().Filter.Refreshed
	}

	s.Revoke(t, rig.DenyOldTokens(t, 1_000_000+first.Records, 1<<16+first.Records/16+1)...)
	for _, c := range clients {
		for began := time.Now(); c.Status().Filter.Refreshed == before[c]; time.Sleep(time.Second) { // polls
			if time.Since(began) > time.Minute {
				t.Fatalf("Status().Filter after a minute = %+v, want a new filter", c.Status().Filter)
			}
		}
	}
}

// After a rotation of the fingerprint key, clients of both modes find the records under the old and the new key. That
// holds for running and for new clients, for OnRevoked, and after a filter refresh.
func TestReplicasFollowKeyRotation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)

		modes := map[string]Mode{"full": Full, "filter": Filter}
		replicas := map[string]*Client{}
		called := make(chan string, 2)
		for name, mode := range modes {
			c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second})
			replicas[name] = c
			c.OnRevoked(rig.AliceClaims(t, "old11"), func(revocation.Verdict) { called <- name })
		}

		// The tokens old0 to old9 are revoked under the old key, and old10 to old19 under the new one.
		next := revocation.Key{7}
		rig.ChangeKeys(t, s, node.KeyChange{Add: next})
		rig.ChangeKeys(t, s, node.KeyChange{Use: next.ID()})
		s.Revoke(t, rig.DenyOldTokens(t, 10, 10)...)
		for range modes {
			select {
			case <-called:
			case <-time.After(20 * time.Second):
				t.Fatal("OnRevoked has not called back within 20 s for a record under the new key")
			}
		}

		check := func() {
			t.Helper()
			for name, c := range replicas {
				WaitCaughtUp(t, c, s)
				for i := range 20 {
					if v := c.Check(rig.AliceClaims(t, fmt.Sprint("old", i))); v.Status != revocation.Revoked {
						t.Fatalf("%s: Check(old%d) = %s (%s), want Revoked", name, i, v.Status, v.Cause)
					}
				}
				WantStatus(t, c, "valid", revocation.Active)
			}
		}
		check()

		// Add clients that start after the rotation.
		for name, mode := range modes {
			cfg := Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second}
			replicas["later "+name] = OpenReady(t, cfg)
		}
		check()

		refreshFilters(t, s, replicas["filter"], replicas["later filter"])
		check()
	})
}

// A client in Filter mode gives the same verdicts as one in Full mode, for random writes of all kinds and random
// tokens, while its filter is replaced again and again. So does a remote fallback, which has no filter.
func TestFilterModeAgreesWithFullMode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		remote := newHeldStart(t)
		s := remote.server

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
			time.Sleep(time.Millisecond) // so that the next write is newer, and this one has arrived
		}

		for range 60 {
			write()
		}
		full := OpenReady(t, Config{Addrs: []string{s.Addr}})
		filtered := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second})
		remote.openPatient(t, Config{})

		refreshes := sweep.Size(t, 2, 8)
		counts := map[revocation.Status]int{}
		for round := range 40 {
			for range 1 + random.IntN(4) {
				write()
			}

			if round%(40/refreshes) == 2 {
				refreshFilters(t, s, filtered)
			}

			WaitCaughtUp(t, full, s)
			WaitCaughtUp(t, filtered, s)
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
				if got := remote.Check(token); got.Status != want.Status || got.Cause != want.Cause {
					t.Fatalf("round %d: Check by the remote fallback = %s (%s), want %s (%s) as in Full mode",
						round, got.Status, got.Cause, want.Status, want.Cause)
				}
				counts[want.Status]++
			}
		}

		if counts[revocation.Active] < 100 || counts[revocation.Revoked] < 100 {
			t.Errorf("the verdicts were %v, want at least 100 Active and 100 Revoked for a meaningful test", counts)
		}
		remote.wantStarting(t)
	})
}

// The client fetches a new filter by itself when enough records have arrived, and loses no record in the switch.
func TestFilterRefreshLosesNoRecord(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 500)...)
		n := 500

		// Records also arrive between the building of each filter and the switch to it.
		var written sync.Mutex
		writeLate := func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			res, err := next.RoundTrip(r)
			if calls(r, "filter") {
				written.Lock()
				s.Revoke(t, rig.DenyOldTokens(t, n, 50)...)
				n += 50
				written.Unlock()
				time.Sleep(time.Millisecond) // the records reach the client first
			}
			return res, err
		}
		c := openIntercepted(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second}, writeLate)

		for range 2 {
			refreshFilters(t, s, c)
			if st := c.Status().Filter; st.Recent != 50 {
				t.Errorf("Status().Filter = %+v, want only the 50 late records beside the new filter", st)
			}
		}

		written.Lock()
		defer written.Unlock()
		for i := range n {
			WantStatus(t, c, fmt.Sprint("old", i), revocation.Revoked)
		}
	})
}
