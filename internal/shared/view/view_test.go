package view

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// Merge refuses a user's logout if its cutoff (tokens issued before it are revoked) or its expiry is too far in the
// future. It allows more if the record was relayed by a node other than its writer, and checks nothing while its own
// clock is not trusted.
func TestMergeRefusesTimesTooFarAhead(t *testing.T) {
	table := filledTable(t)
	match, err := revocation.ParseMatch("iss=a,sub=v")
	if err != nil {
		t.Fatal(err)
	}
	record := func(cutoff int64, expires int64) *replication.Record {
		r := Encode(revocation.Key{1}.Record(revocation.Revocation{
			Match: match, Shape: revocation.Shape{Names: []string{"iss", "sub"}, Compared: revocation.IAT},
			Class: revocation.ClassIssuedBefore, Value: cutoff, ExpiresAt: uint32(expires / 1000),
		}))
		return &r
	}

	const day = 24 * 3600 * 1000
	ceiling := revocation.MaxCeiling.Milliseconds()
	ahead := revocation.MaxAheadAbsolute.Milliseconds()
	for _, test := range []struct {
		name                    string
		cutoff, expires         int64 // Unix milliseconds
		relayed, clockUntrusted bool
		refused                 bool
	}{
		{name: "cutoff now", cutoff: now, expires: now + day},
		{name: "cutoff at the limit", cutoff: now + ahead, expires: now + day},
		{name: "cutoff beyond the limit", cutoff: now + ahead + 1, expires: now + day, refused: true},
		{name: "cutoff a year ahead", cutoff: now + 365*day, expires: now + day, refused: true},
		{name: "expiry beyond the longest lifetime", cutoff: now, expires: now + ceiling + 3*ahead, refused: true},
		{name: "beyond the limit, but relayed", cutoff: now + ahead + 1, expires: now + day, relayed: true},
		{name: "beyond the limit, untrusted clock", cutoff: now + ahead + 1, expires: now + day, clockUntrusted: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := &Store{Table: table, Trusted: func() bool { return !test.clockUntrusted }}
			_, err := s.Merge(record(test.cutoff, test.expires), 1, replication.Now{Wall: now, Guarded: now},
				!test.relayed)
			var field *revocation.FieldError
			if refused := errors.As(err, &field); refused != test.refused || err != nil && !refused {
				t.Errorf("Merge() = %v, want a FieldError: %t", err, test.refused)
			}
		})
	}
}

// If one logout of a user has the later cutoff and another the later expiry, the table combines them into a "join"
// with both. No node has written that record, so it has no version, and Merge reports it as Unnamed.
//
// The disk has only the two original records, so after one has expired, a restart cannot rebuild the join. A third
// record that only the join makes redundant must therefore still be written to disk. Merge reports it as Loose.
func TestMergeReportsRecordsCoveredOnlyByAJoin(t *testing.T) {
	s := &Store{Table: filledTable(t)}
	match, err := revocation.ParseMatch("iss=a,sub=v")
	if err != nil {
		t.Fatal(err)
	}
	const hour = 3600 * 1000
	merge := func(cutoff, expires int64, d replication.Dot) replication.Merged {
		r := Encode(revocation.Key{1}.Record(revocation.Revocation{
			Match: match, Shape: revocation.Shape{Names: []string{"iss", "sub"}, Compared: revocation.IAT},
			Class: revocation.ClassIssuedBefore, Value: cutoff, ExpiresAt: uint32(expires / 1000),
		}))
		m, err := s.Merge(&r, d, replication.Now{Wall: now, Guarded: now}, true)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}

	for i, test := range []struct {
		// Both times are in Unix milliseconds. The logout revokes the tokens issued before cutoff.
		cutoff, expires int64
		dot             replication.Dot // the record's version: its writer and sequence number
		want            replication.Merged
	}{
		{now, now + 9*hour, replication.MakeDot(1, 1), replication.Merged{Changed: true}},
		// A later cutoff with an earlier expiry makes a join, which alone covers the record after it.
		{now + 9, now + hour, replication.MakeDot(1, 2), replication.Merged{Changed: true, Unnamed: true}},
		{now + 5, now + 8*hour, replication.MakeDot(1, 3), replication.Merged{Loose: true}},
		// A record that equals the join gives it a version. From then on, covered records need no write.
		{now + 9, now + 9*hour, replication.MakeDot(2, 1), replication.Merged{Loose: true}},
		{now + 5, now + 8*hour, replication.MakeDot(1, 4), replication.Merged{}},
	} {
		if got := merge(test.cutoff, test.expires, test.dot); got != test.want {
			t.Errorf("Merge(record %d) = %+v, want %+v", i, got, test.want)
		}
	}
}

// Judge turns Active into Unknown exactly if the staleness that the caller asks about exceeds the limit. Other verdicts
// keep their status and cause.
func TestJudgeRefusesOnlyBeyondLimit(t *testing.T) {
	const limit, never, always = time.Minute, math.MinInt64, math.MaxInt64
	elapsed := clock.NewElapsed(clocktest.New(clock.Earliest))
	now := elapsed.Mono()
	for _, tt := range []struct {
		name     string
		f        *Freshness
		all, any bool
		age      time.Duration
		stale    bool
	}{
		{name: "at the limit", f: NewFreshness(now-limit, never), age: limit},
		{name: "beyond the limit", f: NewFreshness(now-limit-1, never), age: limit + 1, stale: true},
		{name: "any staleness", f: NewFreshness(now-time.Hour, never), any: true, age: time.Hour},
		{name: "all voters", f: NewFreshness(now, now-time.Hour), all: true, age: time.Hour, stale: true},
		{name: "the zero value", f: new(Freshness), age: Oldest, stale: true},
		{name: "never in sync", f: NewFreshness(never, never), age: Oldest, stale: true},
		{name: "the only voter", f: NewFreshness(always, always), all: true},
		{name: "a majority by itself", f: NewFreshness(always, never)},
		{name: "a majority, but not all", f: NewFreshness(always, never), all: true, age: Oldest, stale: true},
	} {
		for _, given := range everyStatus {
			got, want := given, given
			if tt.stale && given.Status == revocation.Active {
				want = revocation.Verdict{Cause: revocation.CauseStale}
			}
			want.Age = tt.age

			tt.f.Judge(&got, elapsed, tt.all, tt.any, limit)
			if got != want {
				t.Errorf("%s: Judge(%s) = %+v, want %+v", tt.name, given.Status, got, want)
			}
		}
	}
}

// everyStatus has a verdict of each status. The Unknown one has a cause that no policy accepts, and must keep it.
var everyStatus = []revocation.Verdict{
	{Status: revocation.Active}, {Status: revocation.Revoked}, {Cause: revocation.CauseUnanswered},
}

// Left counts down by the staleness relative to a majority, and stops at zero.
func TestLeftEndsAtLimit(t *testing.T) {
	const now, limit = time.Hour, time.Minute
	for synced, want := range map[time.Duration]time.Duration{
		math.MaxInt64: limit, now - time.Second: limit - time.Second, now - 2*limit: 0, math.MinInt64: 0,
	} {
		if got := NewFreshness(synced, math.MinInt64).Left(now, limit); got != want {
			t.Errorf("Left(%s, %s) after a sync at %s = %s, want %s", now, limit, synced, got, want)
		}
	}
}

// A replica that is still loading, or whose quorum read has failed, takes back Active and no other verdict.
func TestIncompleteReplicaTakesBackOnlyActive(t *testing.T) {
	for _, given := range everyStatus {
		loading, unread := given, given
		if given.Status == revocation.Active {
			loading = revocation.Verdict{Cause: revocation.CauseNotReady}
			unread = revocation.Verdict{Cause: revocation.CauseStale}
		}

		got := given
		NotReady(&got)
		if got != loading {
			t.Errorf("NotReady(%s) = %+v, want %+v", given.Status, got, loading)
		}
		if got := AfterRead(given, false); got != unread {
			t.Errorf("AfterRead(%s, false) = %+v, want %+v", given.Status, got, unread)
		}

		aged := given
		aged.Age = time.Hour
		if got := AfterRead(aged, true); got != given {
			t.Errorf("AfterRead(%s, true) = %+v, want %+v", given.Status, got, given)
		}
	}
}
