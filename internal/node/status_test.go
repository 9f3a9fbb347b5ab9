package node

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/logtest"
)

// The node warns of an earlier release's bans that expire within a week: in its status, which it recounts every ten
// minutes, and in its log, once and without naming the users.
func TestNodeWarnsOfExpiringBlocks(t *testing.T) {
	var log logtest.Buffer
	c := clocktest.New(start)
	// The long SweepEvery keeps the node from scanning the table by itself.
	n := testNode(t, Config{Clock: c, SweepEvery: time.Hour, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
	block := func(user string, d time.Duration) {
		t.Helper()
		m := match(t, "iss=i,sub="+user)
		ban := revocation.Revocation{
			Match: m, Shape: revocation.Shape{Names: m.Names()}, Class: revocation.ClassBlock,
			Value: start.Add(d - revocation.MaxCeiling).UnixMilli(), ExpiresAt: uint32(start.Add(d).Unix()),
		}
		_, _ = n.table.Define(ban.Shape, ban.ExpiresAt, n.Now(), revocation.Unbound) // if this fails, so does Merge
		if _, err := n.table.Merge(n.table.Record(ban), 0, n.Now(), false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
	}
	// check runs the periodic scan. It expects soon blocks to be counted as expiring, and that many warnings in all.
	check := func(when string, soon, warnings int) {
		t.Helper()
		n.refreshCensus()
		n.health.List()
		if got := n.Status().Census.BlocksEnding; got != soon {
			t.Errorf("%s: Census.BlocksEnding = %d, want %d", when, got, soon)
		}
		if got := strings.Count(log.String(), " expire soon"); got != warnings {
			t.Errorf("%s: the log has %d warnings, want %d:\n%s", when, got, warnings, log.String())
		}
	}

	// The first block is counted and logged at once. Its user must never appear in the log.
	block("canary", 48*time.Hour)
	check("at once", 1, 1)

	// A second block is counted only by the next census.
	block("another", time.Hour)
	check("right after the second block", 1, 1)
	c.Advance(censusInterval - time.Second)
	n.tick()
	check("a second before the next census", 1, 1)
	c.Advance(time.Second)
	n.tick()
	check("ten minutes later", 2, 1)

	// A day later the second block has expired, and after another day the first.
	c.Advance(24 * time.Hour)
	n.tick()
	check("a day later", 1, 1)
	c.Advance(25 * time.Hour)
	n.tick()
	check("two days later", 0, 1)
	if !strings.Contains(log.String(), "has ended: condition=blocks_ending") {
		t.Errorf("log = %q, want a line that blocks_ending has ended", log.String())
	}

	if strings.Contains(log.String(), "canary") {
		t.Error("the log names the blocked user, want no claim values in it")
	}
}

// Recount brings the record counts of the keys up to date, but scans the table at most once a second, so that repeated
// calls cause no load.
func TestRecountScansAtMostOnceASecond(t *testing.T) {
	c := clocktest.New(start)
	n := testNode(t, Config{Clock: c, SweepEvery: time.Hour}) // no periodic scan during the test
	live := func() int {
		n.Recount()
		return n.Keys()[0].Records
	}
	if got := live(); got != 0 {
		t.Errorf("records of an empty node = %d, want 0", got)
	}

	for _, sid := range []string{"a", "b", "c"} {
		mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sid="+sid)})
	}
	if got := live(); got != 0 {
		t.Errorf("records within the same second = %d, want the cached 0", got)
	}

	c.Advance(minRecountInterval)
	n.tick()
	if got := live(); got != 3 {
		t.Errorf("records a second later = %d, want 3", got)
	}
}
