package revocation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Census.BlocksEnding counts the bans of earlier releases that end within the given time, here a week. It does not
// count denies, blocks with a stated end, lifted blocks, or blocks that have ended.
func TestCensusCountsBlocksThatEndSoon(t *testing.T) {
	table := newTable(t, Policy{})
	count := func(now int64) int { return table.Census(now, now+7*day).BlocksEnding }

	write(t, table, Request{Match: match(t, "iss=i,jti=a"), ExpiresAt: t0 + day}, t0)
	if n := count(t0); n != 0 {
		t.Errorf("BlocksEnding with only a deny = %d, want 0", n)
	}

	// Block five users for the 400 days of an earlier release, and unblock e again. f has a stated end.
	for name, expires := range map[string]int64{
		"sub=a": t0 + day,
		"sub=b": t0 + 7*day,
		"sub=c": t0 + 7*day + second,
		"sub=d": t0 + 300*day,
		"sub=e": t0 + 2*day,
	} {
		write(t, table, Request{Action: Block, Match: match(t, "iss=i,"+name), ExpiresAt: expires}, expires-400*day)
	}
	write(t, table, Request{Action: Block, Match: match(t, "iss=i,sub=f"), ExpiresAt: t0 + day}, t0)
	write(t, table, Request{Action: Unblock, Match: match(t, "iss=i,sub=e")}, t0+second)

	for _, tc := range []struct {
		now  int64
		want int
	}{
		{now: t0 + second, want: 3},       // a, b and c
		{now: t0, want: 2},                // c ends a second too late
		{now: t0 + day, want: 3},          // the last second of a
		{now: t0 + day + second, want: 2}, // a has ended
		{now: t0 + 8*day, want: 0},        // all but d have ended
	} {
		if n := count(tc.now); n != tc.want {
			t.Errorf("BlocksEnding at t0 + %d s = %d, want %d", (tc.now-t0)/second, n, tc.want)
		}
	}
}

// Census counts the live records of each shape and class, and lists the most frequent kind first.
func TestCensusCountsLiveRecordsByShapeAndClass(t *testing.T) {
	table := newTable(t, Policy{})

	// Half of the denies expire after one day, and half after two.
	for i := range 5000 { // more than recordsPerScanBatch, so that the scan takes several batches
		write(t, table, Request{Match: match(t, fmt.Sprintf("iss=i,jti=%d", i)), ExpiresAt: t0 + int64(1+i%2)*day}, t0)
	}
	write(t, table, Request{Match: match(t, "iss=i,sub=a"), IssuedBefore: t0}, t0)
	write(t, table, Request{Action: Block, Match: match(t, "iss=i,sub=a")}, t0)

	// describe lists each kind as its claim names, compared claim (if any), class and number of records.
	describe := func(now int64) (list []string) {
		for _, k := range table.Census(now, now).Kinds {
			names := strings.Join(k.Shape.Names, ",")
			list = append(list, fmt.Sprintf("%s %s %s %d", names, k.Shape.Compared, k.Class, k.Records))
		}
		return list
	}
	for _, tc := range []struct {
		now  int64
		want []string
	}{
		{now: t0, want: []string{"iss,jti  deny 5000", "iss,sub  block 1", "iss,sub iat issued_before 1"}},
		// A day and an hour later, half of the denies and the cutoff have expired.
		{now: t0 + day + 3600*second, want: []string{"iss,jti  deny 2500", "iss,sub  block 1"}},
	} {
		if got := describe(tc.now); !slices.Equal(got, tc.want) {
			t.Errorf("Census(t0 + %d s).Kinds = %q, want %q", (tc.now-t0)/second, got, tc.want)
		}
	}

	t.Run("the Bloom filter has at most 2% false positives", func(t *testing.T) {
		if w := table.Census(t0, t0).FilterWrong; w < 0 || w > 0.02 {
			t.Errorf("Census.FilterWrong = %v, want 0 to 0.02", w)
		}
	})
}

// The census of an empty table lists no kinds of record, and no false positives of the Bloom filter.
func TestCensusOfEmptyTableIsEmpty(t *testing.T) {
	table := newTable(t, Policy{})
	if c := table.Census(t0, t0); len(c.Kinds) != 0 || c.FilterWrong != 0 {
		t.Errorf("Census(empty table) = %+v, want no kinds and no false positives", c)
	}
}
