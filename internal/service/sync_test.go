package service

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

const syncNow = 1_800_000_000_000

// racing is a replica in which a revocation arrives at a chosen moment of a call. The moments are just before and just
// after each question to the replica. The view is fresh, and holds the caller's write, from then on.
type racing struct {
	*testing.T
	Replica
	table   *revocation.Table
	moments int // left until the revocation arrives
	arrived bool
}

func (r *racing) revoke(jti string) {
	m, err := revocation.ParseMatch("iss=i,jti=" + jti)
	if err != nil {
		r.Fatalf("revocation.ParseMatch: %v", err)
	}
	plan, err := r.table.Plan(revocation.Request{Match: m}, syncNow, syncNow)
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

func (r *racing) moment() {
	r.moments--
	if r.moments == -1 {
		r.revoke("j")
		r.arrived = true
	}
}

func (r *racing) around() func() { r.moment(); return r.moment }

func (r *racing) Feed() Feed                   { return r }
func (r *racing) Wall() (int64, bool)          { return syncNow, true }
func (r *racing) Now() int64                   { return syncNow }
func (r *racing) Policy() *revocation.Policy   { return r.table.Policy() }
func (r *racing) Changes() *revocation.Changes { return r.table.Changes() }
func (r *racing) MaxStaleness() time.Duration  { return time.Minute }

func (r *racing) Holds(context.Context, []string) bool {
	defer r.around()()
	return r.arrived
}

func (r *racing) FreshFor() time.Duration {
	defer r.around()()
	if r.arrived {
		return time.Minute
	}
	return 0
}

func (r *racing) CheckAfter(_ context.Context, c *revocation.Claims, _ Freshness, _ []string) revocation.Verdict {
	defer r.around()()
	return r.table.Check(c, syncNow)
}

func (r *racing) Lease(c *revocation.Claims, verdict revocation.Status) revocation.Lease {
	defer r.around()()
	return r.table.Lease(c, verdict, syncNow, syncNow)
}

// Whenever a record arrives during a call, the answer promises no more than its position covers.
func TestSyncOrder(t *testing.T) {
	tokens := []Vouched{{Payload: `{"iss":"i","jti":"j","iat":1800000000,"exp":1800000600}`}}
	verdicts := map[Status]int{}
	for moment, during := 0, true; during; moment++ {
		table, err := revocation.NewTable(revocation.TableConfig{
			Key: revocation.Key{1}, Store: ttlstore.Config{Heap: true, MaxItems: 1000},
		})
		if err != nil {
			t.Fatalf("revocation.NewTable: %v", err)
		}
		t.Cleanup(func() { _ = table.Close() })
		r := &racing{T: t, table: table, moments: -1}
		r.revoke("other")
		c := NewChecker(r, nil, hclog.NewNullLogger())
		before := c.Sync(t.Context(), Cursor{}, nil, tokens)
		voids := func(s Synced) bool { return slices.Equal(s.Changed, before.Answers[0].Lease.Slots) }

		r.moments = moment
		s := c.Sync(t.Context(), before.Cursor, []string{"the revocation"}, tokens)
		if (s.Holds || s.FreshFor > 0) && !voids(s) {
			t.Errorf("moment %d: the earlier verdict still counts after %+v", moment, s)
		}
		a, next := s.Answers[0], c.Sync(t.Context(), s.Cursor, nil, nil)
		during = r.arrived
		if during && a.Status == Active && a.Lease.For > 0 && !voids(next) {
			t.Errorf("moment %d: Active is remembered at position %d, and then comes %+v", moment, s.Position, next)
		}
		verdicts[a.Status]++
	}
	if verdicts[Active] < 3 || verdicts[Revoked] < 3 {
		t.Errorf("the verdicts were %v", verdicts)
	}
}

// A sidecar that no node has answered yet promises nothing, and its followers wait.
func TestSyncWithoutTable(t *testing.T) {
	c := NewChecker(fed{feed: NoFeed{}}, nil, hclog.NewNullLogger())
	s := c.Sync(t.Context(), Cursor{}, []string{"a write"}, nil)
	if s.Run == "" || s.Holds || s.FreshFor != 0 || c.NextChange(s.Cursor) == nil {
		t.Errorf("%+v", s)
	}
}

// fed is a replica that has only a feed.
type fed struct {
	Replica
	feed Feed
}

func (r fed) Feed() Feed { return r.feed }

// aged is a feed of a given staleness.
type aged struct {
	NoFeed
	age, limit time.Duration
}

func (r aged) FreshFor() time.Duration     { return max(0, r.limit-r.age) }
func (r aged) MaxStaleness() time.Duration { return r.limit }

func TestSyncLagging(t *testing.T) {
	for _, test := range []struct {
		age, limit time.Duration
		want       bool
	}{
		{0, 30 * time.Second, false},
		{4 * time.Second, 30 * time.Second, false},
		{4001 * time.Millisecond, 30 * time.Second, true},
		{time.Minute, 30 * time.Second, true},
		{time.Second, 2 * time.Second, false},
		{1001 * time.Millisecond, 2 * time.Second, true},
	} {
		c := &Checker{replica: fed{feed: aged{age: test.age, limit: test.limit}}}
		if got := c.Sync(t.Context(), Cursor{}, nil, nil).Lagging; got != test.want {
			t.Errorf("staleness %v of %v: Lagging is %v", test.age, test.limit, got)
		}
	}
}
