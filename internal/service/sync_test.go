package service

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/ttlstore"
)

// syncNow is the fixed time of these tests, in Unix milliseconds.
const syncNow = 1_800_000_000_000

// racingReplica is a replica at which a revocation arrives at a chosen moment during a Sync. The moments are just
// before and just after each call of Holds, FreshFor, CheckAfter and Validity. Only after the arrival does the replica
// report that it is fresh and has the write that the caller waits for.
type racingReplica struct {
	*testing.T
	Replica
	table       *revocation.Table
	momentsLeft int  // how many moments pass before the revocation arrives; negative: it does not
	arrived     bool // the revocation is in the table
}

// revoke stores a deny of jti in the table.
func (r *racingReplica) revoke(jti string) {
	m, err := revocation.ParseMatch("iss=i,jti=" + jti)
	if err != nil {
		r.Fatalf("revocation.ParseMatch: %v", err)
	}
	plan, err := r.table.Plan(revocation.Request{Match: m}, revocation.PlanOptions{Wall: syncNow, Filtered: syncNow})
	if err != nil {
		r.Fatalf("Plan: %v", err)
	}

	if _, err := r.table.Define(plan.Main().Shape, plan.Main().ExpiresAt, syncNow, revocation.Unbound); err != nil {
		r.Fatalf("Define: %v", err)
	}
	if _, err := r.table.Merge(r.table.Record(plan.Main()), 1, syncNow, false); err != nil {
		r.Fatalf("Merge: %v", err)
	}
}

// passMoment counts one moment, and revokes the jti "j" if that is the chosen one.
func (r *racingReplica) passMoment() {
	r.momentsLeft--
	if r.momentsLeft == -1 {
		r.revoke("j")
		r.arrived = true
	}
}

// around passes the moment before a call to the replica, and returns a function that passes the moment after it.
func (r *racingReplica) around() func() {
	r.passMoment()
	return r.passMoment
}

func (r *racingReplica) Feed() Feed                   { return r }
func (r *racingReplica) Wall() (int64, bool)          { return syncNow, true }
func (r *racingReplica) Now() int64                   { return syncNow }
func (r *racingReplica) Policy() *revocation.Policy   { return r.table.Policy() }
func (r *racingReplica) Changes() *revocation.Changes { return r.table.Changes() }
func (r *racingReplica) MaxStaleness() time.Duration  { return time.Minute }

func (r *racingReplica) Granter() *view.Granter { return nil }

func (r *racingReplica) Standing(context.Context, time.Duration) view.Standing {
	defer r.around()()
	if r.arrived {
		return view.Current
	}
	return view.CutOff
}

func (r *racingReplica) Holds(context.Context, []string) bool {
	defer r.around()()
	return r.arrived
}

func (r *racingReplica) FreshFor() time.Duration {
	defer r.around()()
	if r.arrived {
		return time.Minute
	}
	return 0
}

func (r *racingReplica) CheckAfter(
	_ context.Context, c *revocation.Claims, _ Freshness, _ []string,
) revocation.Verdict {
	defer r.around()()
	return r.table.Check(c, syncNow)
}

func (r *racingReplica) Validity(c *revocation.Claims, verdict revocation.Status) revocation.Validity {
	defer r.around()()
	return r.table.Validity(c, verdict, syncNow, syncNow)
}

// A revocation that arrives at any moment during Sync must not leave the caller with a cached Active verdict. Either
// this call or the next one has to report the change, and this one must if it claims to be fresh or to hold the write.
func TestSyncNeverHidesConcurrentRevocation(t *testing.T) {
	// The token is issued at syncNow, and has the jti "j", which racingReplica revokes at the chosen moment.
	tokens := []VerifiedToken{{Payload: `{"iss":"i","jti":"j","iat":1800000000,"exp":1800000600}`}}
	verdicts := map[Status]int{} // how often the racing Sync has returned each status

	// Try each moment in turn, until Sync returns before the chosen one.
	for moment, arrivedDuringSync := 0, true; arrivedDuringSync; moment++ {
		table, err := revocation.NewTable(revocation.TableConfig{
			Key: revocation.Key{1}, Store: ttlstore.Config{Heap: true, MaxItems: 1000},
		})
		if err != nil {
			t.Fatalf("revocation.NewTable: %v", err)
		}
		t.Cleanup(func() { _ = table.Close() })

		// The first Sync gives the caller an Active verdict to cache. Revoke another jti before it: a validity has
		// slots only for the combinations of claim names that are in use, here {iss, jti}.
		r := &racingReplica{T: t, table: table, momentsLeft: -1}
		r.revoke("other")
		c := NewChecker(r, nil, hclog.NewNullLogger())
		before := c.Sync(t.Context(), nil, Cursor{}, nil, tokens)
		// invalidates reports whether a result names the slots of that verdict's validity, so that the caller drops it.
		invalidates := func(got SyncResult) bool {
			return slices.Equal(got.ChangedSlots, before.Results[0].Validity.Slots)
		}

		// The token is revoked during the second Sync. The replica is fresh, and has the awaited write, only once the
		// revocation has arrived. So a result that claims either must also invalidate the cached verdict.
		r.momentsLeft = moment
		got := c.Sync(t.Context(), nil, before.Cursor, []string{"the revocation"}, tokens)
		if (got.HasAwaitedWrites || got.FreshFor > 0 || !got.NoQuorum) && !invalidates(got) {
			t.Errorf("moment %d: Sync = %+v, want ChangedSlots to invalidate the cached verdict", moment, got)
		}

		// If that Sync has cached an Active verdict, the third must invalidate it.
		result := got.Results[0]
		next := c.Sync(t.Context(), nil, got.Cursor, nil, nil)
		arrivedDuringSync = r.arrived
		cachedActive := result.Status == Active && result.Validity.For > 0
		if arrivedDuringSync && cachedActive && !invalidates(next) {
			t.Errorf("moment %d: next Sync = %+v, want it to invalidate the Active verdict of position %d",
				moment, next, got.Position)
		}
		verdicts[result.Status]++
	}

	// Make sure that the loop has tried several moments on each side of the check of the token.
	if verdicts[Active] < 3 || verdicts[Revoked] < 3 {
		t.Errorf("verdicts = %v, want at least 3 each of active and revoked", verdicts)
	}
}

// A sidecar that has not heard from a node yet has no table, and so has NoFeed. Its Sync claims neither that it is
// fresh nor that it has a write which the caller waits for.
func TestSyncWithoutTablePromisesNothing(t *testing.T) {
	c := NewChecker(feedOnlyReplica{feed: NoFeed{}}, nil, hclog.NewNullLogger())
	s := c.Sync(t.Context(), nil, Cursor{}, []string{"a write"}, nil)

	if s.HasAwaitedWrites {
		t.Error("Sync().HasAwaitedWrites = true, want false")
	}
	if s.FreshFor != 0 {
		t.Errorf("Sync().FreshFor = %v, want 0", s.FreshFor)
	}
}

// Even a sidecar that has no table yet returns a cursor from Sync on which the caller can wait. A nil channel from
// Next would mean that something has changed, and the caller would ask again without a pause.
func TestSyncWithoutTableReturnsCursorToWaitOn(t *testing.T) {
	c := NewChecker(feedOnlyReplica{feed: NoFeed{}}, nil, hclog.NewNullLogger())
	s := c.Sync(t.Context(), nil, Cursor{}, []string{"a write"}, nil)

	if s.FeedID == "" {
		t.Error("Sync().FeedID is empty, want an id")
	}
	if c.Feed().Changes().Next(s.FeedID, s.Position) == nil {
		t.Errorf("Next(%+v) = nil, want a channel to wait on", s.Cursor)
	}
}

// feedOnlyReplica is a replica of which only Feed may be called.
type feedOnlyReplica struct {
	Replica
	feed Feed
}

func (r feedOnlyReplica) Feed() Feed { return r.feed }

// staleFeed is a feed with a given staleness (age) and staleness limit.
type staleFeed struct {
	NoFeed
	age, limit time.Duration
}

func (r staleFeed) FreshFor() time.Duration     { return max(0, r.limit-r.age) }
func (r staleFeed) MaxStaleness() time.Duration { return r.limit }

// Sync tells the caller to look for another node when the replica is more than 4 s stale, or has used up more than half
// of its staleness limit.
func TestSyncReportsLaggingReplica(t *testing.T) {
	for _, test := range []struct {
		age, limit  time.Duration // the replica's staleness, and its staleness limit
		wantLagging bool
	}{
		// With a high limit, the threshold is 4 s.
		{age: 0, limit: 30 * time.Second, wantLagging: false},
		{age: 4 * time.Second, limit: 30 * time.Second, wantLagging: false},
		{age: 4001 * time.Millisecond, limit: 30 * time.Second, wantLagging: true},
		{age: time.Minute, limit: 30 * time.Second, wantLagging: true},
		// With a low limit, it is half of the limit.
		{age: time.Second, limit: 2 * time.Second, wantLagging: false},
		{age: 1001 * time.Millisecond, limit: 2 * time.Second, wantLagging: true},
	} {
		c := &Checker{replica: feedOnlyReplica{feed: staleFeed{age: test.age, limit: test.limit}}}
		if got := c.Sync(t.Context(), nil, Cursor{}, nil, nil).Lagging; got != test.wantLagging {
			t.Errorf("staleness %v, limit %v: Sync().Lagging = %v, want %v",
				test.age, test.limit, got, test.wantLagging)
		}
	}
}

func (feedOnlyReplica) Standing(context.Context, time.Duration) view.Standing { return view.CutOff }
