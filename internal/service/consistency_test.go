package service

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

// unleasedReplica has no record, and no lease.
type unleasedReplica struct {
	*racingReplica
	standing view.Standing
	atNode   revocation.Status // Unknown: no node answers
	asked    atomic.Int64
}

func newUnleased(t *testing.T, standing view.Standing, atNode revocation.Status) (*unleasedReplica, *Checker) {
	table, err := revocation.NewTable(revocation.TableConfig{Ring: revocation.NewRing(revocation.Key{1})})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	t.Cleanup(func() { _ = table.Close() })
	r := &unleasedReplica{racingReplica: &racingReplica{T: t, table: table, momentsLeft: -1}}
	r.standing, r.atNode = standing, atNode
	return r, NewChecker(r, nil, hclog.NewNullLogger())
}

func (r *unleasedReplica) Standing(context.Context, time.Duration) view.Standing { return r.standing }
func (r *unleasedReplica) Narrowed(*revocation.Claims) bool                      { return false }

func (r *unleasedReplica) CheckAfter(
	_ context.Context, c *revocation.Claims, _ Freshness, _ []string,
) revocation.Verdict {
	return r.table.Check(c, syncNow)
}

func (r *unleasedReplica) CheckAtNode(
	ctx context.Context, limit time.Duration, _ *revocation.Claims, _ Freshness, _ []string,
) (revocation.Verdict, bool) {
	if wait := clock.Half(ctx, limit); wait > 1500*time.Millisecond {
		r.Errorf("CheckAtNode may wait for %s, which a library would take for silence", wait)
	}
	r.asked.Add(1)
	return revocation.Verdict{Status: r.atNode}, r.atNode != revocation.Unknown
}

// A library learns whether the lack of a quorum is an outage. Otherwise no verdict from memory is active or cached.
func TestSyncAnswersFromMemoryOnlyInOutage(t *testing.T) {
	token := VerifiedToken{Payload: `{"iss":"i","jti":"j","iat":1800000000,"exp":1800000600}`}
	type outcome struct {
		status                   Status
		cached, noQuorum, behind bool
		asked                    int64
	}
	for name, test := range map[string]struct {
		standing view.Standing
		atNode   revocation.Status
		want     outcome
	}{
		"current":         {view.Current, revocation.Revoked, outcome{Active, true, false, false, 0}},
		"cut off":         {view.CutOff, revocation.Revoked, outcome{Active, true, true, false, 0}},
		"behind":          {view.Behind, revocation.Revoked, outcome{Unknown, false, true, true, 0}},
		"active at node":  {view.CatchingUp, revocation.Active, outcome{Active, false, false, false, 2}},
		"revoked at node": {view.CatchingUp, revocation.Revoked, outcome{Revoked, false, false, false, 2}},
		"no node answers": {view.CatchingUp, revocation.Unknown, outcome{Unknown, false, true, true, 2}},
	} {
		r, c := newUnleased(t, test.standing, test.atNode)
		s := c.Sync(t.Context(), nil, Cursor{}, nil, []VerifiedToken{token, token})
		last := s.Results[1]
		got := outcome{last.Status, last.Validity.For != 0, s.NoQuorum, s.Behind, r.asked.Load()}
		if got != test.want {
			t.Errorf("%s: Sync = %+v, want %+v", name, got, test.want)
		}
		if poll := c.Sync(t.Context(), nil, s.Cursor, nil, nil); poll.Behind == test.standing.Answers() {
			t.Errorf("%s: a poll has Behind = %t", name, poll.Behind)
		}
		next := c.Sync(t.Context(), nil, s.Cursor, nil, []VerifiedToken{token})
		if keeps := len(next.ChangedSlots) == 0; keeps != test.standing.Answers() {
			t.Errorf("%s: the changes are %v; want all verdicts void unless memory may answer", name, next.ChangedSlots)
		}
	}
}

// A lookup by id needs the replica's own table, so it is unknown while that may lack a write.
func TestLookupByIDNeedsStanding(t *testing.T) {
	for standing, want := range map[view.Standing]Status{
		view.Current: Active, view.CutOff: Active, view.Behind: Unknown, view.CatchingUp: Unknown,
	} {
		_, c := newUnleased(t, standing, revocation.Active)
		ids := &IDs{JTI: "j", Scratch: new(Scratch)}
		ids.Issuer = new("i")
		if got := c.Check(t.Context(), CheckRequest{IDs: ids}); got.Status != want {
			t.Errorf("standing %d: Check = %s (%v), want %s", standing, got.Status, got.Err, want)
		}
	}
}
