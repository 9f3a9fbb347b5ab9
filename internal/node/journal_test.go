package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/ttlstore"
)

// Every kind of rule survives restarts: it gives the same verdicts as before, and its records keep dots that no later
// run reuses.
func TestEveryRuleSurvivesRestart(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	clk.Advance(time.Millisecond) // so that the rules are later than the tokens, which are issued at start
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})

	// Write one rule of each kind.
	withExemption := revocation.Request{
		Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{match(t, "iss=i,sid=kept")},
	}
	for _, r := range []revocation.Request{
		deny(t, "denied"),
		{Match: match(t, "iss=i,sid=gone")},
		withExemption,
		{Match: match(t, "iss=i,sub=bob"), Below: &revocation.Below{Claim: "ver", Value: 7}},
		{Action: revocation.Block, Match: match(t, "iss=i,sub=carol")},
		{Action: revocation.Block, Match: match(t, "iss=i,sub=dave")},
		{Action: revocation.Unblock, Match: match(t, "iss=i,sub=dave")},
		{Match: match(t, "iss=i,header.kid=k1")},
	} {
		mustWrite(t, n, r)
	}

	// The verdict for a token with these claims, besides iss, iat and exp.
	wantByClaims := map[string]revocation.Status{
		`"jti":"denied"`:              revocation.Revoked, // by its id
		`"jti":"other"`:               revocation.Active,  // no rule matches
		`"sid":"gone"`:                revocation.Revoked, // by its session
		`"sub":"alice"`:               revocation.Revoked, // by the user's cutoff
		`"sub":"alice","sid":"kept"`:  revocation.Active,  // exempt from that cutoff
		`"sub":"alice","sid":"other"`: revocation.Revoked, // not exempt
		`"sub":"bob","ver":6`:         revocation.Revoked, // ver is below 7
		`"sub":"bob"`:                 revocation.Revoked, // a missing ver counts as below
		`"sub":"bob","ver":7`:         revocation.Active,  // ver is not below 7
		`"sub":"carol"`:               revocation.Revoked, // blocked
		`"sub":"dave"`:                revocation.Active,  // blocked and unblocked
	}
	checkVerdicts := func(n *Node) {
		t.Helper()
		for claims, want := range wantByClaims {
			c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","iat":%d,"exp":%d,%s}`,
				start.Unix(), start.Add(time.Hour).Unix(), claims))
			if err != nil {
				t.Fatalf("revocation.ParseClaims: %v", err)
			}
			c.SetHeaderKID("another") // not the revoked signing key k1
			if v := n.Check(c); v.Status != want {
				t.Errorf("Check(%s) = %s (%s), want %s", claims, v.Status, v.Cause, want)
			}
		}
	}
	checkVerdicts(n)
	allDots := tableDots(t, n)
	stop()

	// Each later run knows the old rules, and adds one record.
	for range 3 {
		clk.Advance(time.Minute)
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		checkVerdicts(n)
		if r := mustWrite(t, n, deny(t, "denied")); r.Outcome != OutcomeCovered {
			t.Fatalf("Write(the same deny after a restart) = %s, want %s", r.Outcome, OutcomeCovered)
		}
		mustWrite(t, n, deny(t, fmt.Sprint("new", clk.Now().Unix())))
		for dot := range tableDots(t, n) {
			allDots[dot] = true
		}
		stop()
	}

	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	if got := len(tableDots(t, n)); got != len(allDots) {
		t.Fatalf("the table has %d dots, want the %d that the earlier runs had", got, len(allDots))
	}
}

// tableDots returns the dots of all records in the table. It fails the test unless each record has a dot of its own.
func tableDots(t *testing.T, n *Node) map[uint64]bool {
	t.Helper()
	seen := make(map[uint64]bool)
	eachRecord(n, n.Now(), func(_ revocation.Record, dot uint64) bool {
		if dot == 0 || seen[dot] {
			t.Fatalf("a record has the dot %d, want one that is unique and not 0", dot)
		}
		seen[dot] = true
		return true
	})
	return seen
}

// A data directory cannot be opened while another node uses it.
func TestNewRefusesADirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	_, stop := runNode(t, Config{Dir: dir})
	defer stop()
	if _, err := New(Config{Name: "n2", Key: testKey, Dir: dir}); !errors.Is(err, journal.ErrLocked) {
		t.Fatalf("New(a directory in use) = %v, want ErrLocked", err)
	}
}

// A data directory cannot be opened with another fingerprint key than the one that it was created with.
func TestNewRefusesTheDirectoryOfAnotherKey(t *testing.T) {
	dir := t.TempDir()
	_, stop := runNode(t, Config{Dir: dir}) // uses testKey
	stop()

	if _, err := New(Config{Name: "n1", Key: revocation.Key{9}, Dir: dir}); !errors.Is(err, journal.ErrKeyMismatch) {
		t.Fatalf("New(another key) = %v, want ErrKeyMismatch", err)
	}
}

// A node that restarts with a wrong wall clock reports the problem and keeps its revocations. They still expire once
// the clock is right and their time has passed.
func TestWrongClockAtRestartLosesNoRevocation(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, wrong := range []time.Duration{time.Hour, -time.Hour, 30 * day, -30 * day, -50 * 365 * day} {
		dir, clk := t.TempDir(), clocktest.New(start)
		n, stop := runNode(t, Config{Dir: dir, Clock: clk})
		mustWrite(t, n, deny(t, "j1"))                         // revokes aliceToken for an hour
		if err := n.runHousekeeping(t.Context()); err != nil { // stores the right time on disk
			t.Fatalf("runHousekeeping: %v", err)
		}
		stop()

		// Restart with the wrong clock.
		clk.Jump(wrong)
		c := aliceToken(t, start, "")
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		word := "ahead"
		if wrong < 0 {
			word = "behind"
		}
		if s := n.Status().Clock; !strings.Contains(s, word) && !strings.Contains(s, "not set") {
			t.Errorf("clock wrong by %s: Status().Clock = %q, want %q or \"not set\" in it", wrong, s, word)
		}
		for range 9 { // minutes; after ten the node would believe the clock
			n.tick()
			n.table.Sweep(n.Now())
			if err := n.journal.Expire(t.Context(), n.Now()/1000); err != nil {
				t.Fatalf("Expire: %v", err)
			}
			wantStatus(t, n, c, revocation.Revoked)
			clk.Advance(time.Minute)
		}

		// The clock is corrected. The revocation is still in memory, and on disk.
		clk.Jump(-wrong)
		n.tick()
		n.table.Sweep(n.Now())
		wantStatus(t, n, c, revocation.Revoked)
		stop()
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		wantStatus(t, n, c, revocation.Revoked)
		stop()

		// A day later it has expired.
		clk.Advance(24 * time.Hour)
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		clk.Advance(11 * time.Minute) // a started node believes its clock after ten minutes
		n.tick()
		n.table.Sweep(n.Now())
		if items := n.Status().Table.Items; items != 0 {
			t.Errorf("clock wrong by %s: the table has %d records a day later, want 0", wrong, items)
		}
		stop()
	}
}

// runExpiry does once what a node does periodically: it reads the clock, sweeps the table, runs the housekeeping, and
// removes expired records from the disk.
func runExpiry(t *testing.T, n *Node) {
	t.Helper()
	n.tick()
	n.table.Sweep(n.Now())
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	if err := n.journal.Expire(t.Context(), n.Now()/1000); err != nil {
		t.Fatalf("Expire: %v", err)
	}
}

// The wall clock of a running node jumps, once or several times, and nobody corrects it. A revocation stays in force
// for its whole lifetime and slack, and is evicted as soon as the clock allows.
func TestClockJumpsDoNotExpireRecordsEarly(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, jumps := range [][]time.Duration{
		{time.Hour},
		{-time.Hour},
		{30 * day},
		{-30 * day},
		{time.Hour, -time.Hour},
		{-time.Hour, time.Hour},
		{30 * day, -30 * day, 30 * day},
		{-30 * day, 31 * day},
		{10 * time.Minute, 10 * time.Minute, 10 * time.Minute, 10 * time.Minute},
	} {
		dir, clk := t.TempDir(), clocktest.New(start)
		n, stop := runNode(t, Config{Dir: dir, Clock: clk})
		mustWrite(t, n, deny(t, "j1")) // revokes aliceToken for an hour

		// The clock jumps at minutes 3, 10, 17 and so on, until the jumps are used up. wrong is their sum.
		wrong := time.Duration(0)
		for minute := range 70 { // an hour, and 10 minutes of slack
			if minute%7 == 3 && minute/7 < len(jumps) {
				clk.Jump(jumps[minute/7])
				wrong += jumps[minute/7]
			}
			runExpiry(t, n)
			if v := n.Check(aliceToken(t, start, "")); v.Status != revocation.Revoked {
				t.Fatalf("jumps %v: Check after %d minutes = %s (%s), want revoked", jumps, minute, v.Status, v.Cause)
			}
			clk.Advance(time.Minute)
		}

		// A clock that is behind must first make up the difference.
		clk.Advance(5 * time.Minute)
		if wrong < 0 {
			clk.Advance(-wrong)
		}
		runExpiry(t, n)
		if items := n.Status().Table.Items; items != 0 {
			t.Errorf("jumps %v: the table has %d records after their expiry, want 0", jumps, items)
		}
		stop()
	}
}

// A node restarts again and again with a wrong clock, and each run is shorter than the ten minutes after which it would
// believe that clock. Its revocation expires on time, and not earlier.
func TestRepeatedRestartsWithWrongClockExpireNothingEarly(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	mustWrite(t, n, deny(t, "j1")) // revokes aliceToken for an hour
	runExpiry(t, n)
	stop()

	// Twelve runs of five minutes each.
	wrong := []time.Duration{time.Hour, 30 * day, -time.Hour, -30 * day, -50 * 365 * day, 12 * time.Hour}
	for round := range 12 {
		step := wrong[round%len(wrong)]
		clk.Jump(step)
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		for range 5 {
			runExpiry(t, n)
			if v := n.Check(aliceToken(t, start, "")); v.Status != revocation.Revoked {
				t.Fatalf("round %d, clock wrong by %s: Check = %s (%s), want revoked", round, step, v.Status, v.Cause)
			}
			clk.Advance(time.Minute)
		}
		runExpiry(t, n)
		stop()
		clk.Jump(-step)
	}

	// An hour after the revocation it is within its slack. Half an hour later it is gone.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	runExpiry(t, n)
	wantStatus(t, n, aliceToken(t, start, ""), revocation.Revoked)
	clk.Advance(30 * time.Minute)
	runExpiry(t, n)
	if items := n.Status().Table.Items; items != 0 {
		t.Errorf("the table has %d records long after their expiry, want 0", items)
	}
}

// A node whose clock is behind the last time on disk reports that, and refuses a cutoff at the current time. Such a
// cutoff would miss the latest tokens.
func TestClockBehindStoredTimeRefusesCutoffs(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()

	clk.Jump(-time.Hour)
	n = testNode(t, Config{Dir: dir, Clock: clk})
	if s := n.Status().Clock; !strings.Contains(s, "behind") {
		t.Errorf("Status().Clock = %q, want \"behind\" in it", s)
	}
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	results, _, err := n.Write(t.Context(), cutoff, WriteOptions{})
	if err != nil || !errors.Is(results[0].Err, ErrClock) {
		t.Fatalf("Write(a cutoff) = %+v, %v; want a result with ErrClock", results, err)
	}
}

// A clock that went back while the node was down does not overwrite the time on disk. So every later start still
// notices that the clock is behind, and refuses cutoffs.
func TestWrongClockDoesNotRewindStoredTime(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	runExpiry(t, n) // stores the right time on disk
	stop()

	clk.Jump(-30 * 24 * time.Hour)
	for range 3 {
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		if s := n.Status().Clock; !strings.Contains(s, "behind") {
			t.Errorf("Status().Clock = %q, want \"behind\" in it", s)
		}
		runExpiry(t, n)
		cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
		results, _, err := n.Write(t.Context(), cutoff, WriteOptions{})
		if err != nil || !errors.Is(results[0].Err, ErrClock) {
			t.Errorf("Write(a cutoff) = %+v, %v; want a result with ErrClock", results, err)
		}
		stop()
	}
}

// A clock that goes back while the node runs does not overwrite the time on disk, so the next start notices that the
// clock is behind.
func TestClockJumpDoesNotRewindStoredTime(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	runExpiry(t, n) // stores the right time on disk
	stop()

	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	clk.Jump(-30 * 24 * time.Hour)
	runExpiry(t, n) // must not store the wrong time
	stop()

	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	if s := n.Status().Clock; !strings.Contains(s, "behind") {
		t.Errorf("Status().Clock after a jump in the last run = %q, want \"behind\" in it", s)
	}
}

// The definition of a shape stays on disk as long as a journal file may hold a record that needs it. Then it is
// removed, and the next record with that shape stores it again.
func TestShapeDefinitionStaysOnDiskWhileNeeded(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	mustWrite(t, n, deny(t, "j1")) // revokes aliceToken for an hour
	wantShapes := func(count int, when string) {
		t.Helper()
		if got := len(n.journal.Keys(metaShapePrefix)); got != count {
			t.Fatalf("%s: the journal defines %d shapes, want %d", when, got, count)
		}
	}

	// The definition outlives its record.
	runExpiry(t, n)
	wantShapes(1, "while the record is live")
	clk.Advance(4 * time.Hour)
	runExpiry(t, n)
	wantShapes(1, "after the expiry, while a file still has the record")
	stop()

	// A start with a clock that has gone back loads the record again, and needs the definition.
	clk.Jump(-4 * time.Hour)
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	wantStatus(t, n, aliceToken(t, start, ""), revocation.Revoked)
	stop()

	// The definition is removed after its retention period.
	clk.Jump(4 * time.Hour)
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	runExpiry(t, n)
	wantShapes(1, "after the expiry and a restart")
	clk.Advance(shapeDefinitionRetention)
	runExpiry(t, n)
	wantShapes(0, "after the retention period")

	// A new record stores it again.
	r := revocation.Request{Match: match(t, "iss=i,jti=j1"), ExpiresAt: clk.Now().Add(time.Hour).UnixMilli()}
	mustWrite(t, n, r)
	wantShapes(1, "after a new record")
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	wantStatus(t, n, aliceToken(t, clk.Now(), ""), revocation.Revoked)

	// Once no file has that record, the next start removes the definition without waiting.
	clk.Advance(4 * time.Hour)
	for range 3 { // the file is closed, then sorted by expiry, then removed
		runExpiry(t, n)
		clk.Advance(2 * time.Hour)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	clk.Advance(11 * time.Minute) // a started node believes its clock after ten minutes
	runExpiry(t, n)
	wantShapes(0, "after a start that found no record with the shape")
}

// The journal stores an origin for each run that wrote, and forgets it when all its records have left the disk.
func TestOriginsAreForgottenWithTheirRecords(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)

	// Five runs write one record each.
	for i := range 5 {
		n, stop := runNode(t, Config{Dir: dir, Clock: clk})
		expires := clk.Now().Add(time.Hour).UnixMilli()
		mustWrite(t, n, revocation.Request{Match: match(t, fmt.Sprint("iss=i,jti=", i)), ExpiresAt: expires})
		stop()
	}
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	if got := len(n.journal.Keys(metaOriginPrefix)); got != 5 {
		t.Fatalf("the journal has %d origins, want 5", got)
	}
	stop()

	// The records expire and are removed from the disk.
	clk.Advance(3 * time.Hour)
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	clk.Advance(11 * time.Minute) // a started node believes its clock after ten minutes
	n.tick()
	for range 2 { // the file is closed, then sorted by expiry
		if err := n.journal.Expire(t.Context(), n.Now()/1000); err != nil {
			t.Fatalf("Expire: %v", err)
		}
		clk.Advance(time.Hour)
		n.tick()
	}
	stop()

	// The next start finds no record of the origins.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	if got := len(n.journal.Keys(metaOriginPrefix)); got != 0 {
		t.Fatalf("the journal has %d origins after their records expired, want 0", got)
	}
}

// Blocks and unblocks that later ones have replaced do not stay on disk until their deadline. The size of the journal
// follows the live records, not the number of writes.
func TestSupersededRecordsLeaveTheDisk(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})

	// alice is blocked and unblocked many times, and bob is blocked once.
	for range sweep.Size(t, 100, 500) {
		clk.Advance(time.Millisecond)
		n.tick()
		mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")})
		mustWrite(t, n, revocation.Request{Action: revocation.Unblock, Match: match(t, "iss=i,sub=alice")})
	}
	mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=bob")})

	// Over some hours the journal closes its current file and rewrites it into files sorted by expiry. That rewrite
	// drops the replaced records.
	for range 4 {
		runExpiry(t, n)
		clk.Advance(time.Hour)
	}
	s := n.Status().Journal
	if s.Kept != 3 {
		t.Errorf("Journal.Kept = %d, want 3: the two users and their index entry", s.Kept)
	}
	if s.ExpiryFiles == 0 {
		t.Error("Journal.ExpiryFiles = 0, want at least 1")
	}
	if s.Bytes > 4096 {
		t.Errorf("Journal.Bytes = %d, want at most 4096", s.Bytes)
	}
	stop()

	// What is left gives the right verdicts after a restart.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	for sub, want := range map[string]revocation.Status{"alice": revocation.Active, "bob": revocation.Revoked} {
		c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","sub":"%s","iat":%d,"exp":%d}`,
			sub, start.Unix(), start.Add(10*time.Hour).Unix()))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
		wantStatus(t, n, c, want)
	}
}

// A short block that replaces a long one stays on disk after it has ended. If the long block arrives again after
// restarts, as it may from a peer, it loses and does not lock the user out again.
func TestEndedBlockStillOutranksOlderBlock(t *testing.T) {
	t.Parallel()
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})

	// Block the user, and then shorten the block to an hour, which takes an unblock.
	user := match(t, "iss=i,sub=alice")
	long := mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: user}).Rule
	// Keep a copy of the long block's record, to deliver it again later.
	longRecord := n.table.Record(revocation.Revocation{
		Match: user, Shape: *long.Shape, Class: long.Class, Value: long.Value, ExpiresAt: long.ExpiresAt,
	})
	mustWrite(t, n, revocation.Request{Action: revocation.Unblock, Match: user})
	mustWrite(t, n,
		revocation.Request{Action: revocation.Block, Match: user, ExpiresAt: start.Add(time.Hour).UnixMilli()})

	// Four days pass, with restarts, in which the journal's files are closed, sorted and swept.
	for range 4 {
		clk.Advance(24 * time.Hour)
		runExpiry(t, n)
		stop()
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		clk.Advance(11 * time.Minute) // a started node believes its clock after ten minutes
		runExpiry(t, n)
	}
	defer func() { stop() }()

	// The long block arrives again.
	c := aliceToken(t, clk.Now(), "")
	wantStatus(t, n, c, revocation.Active)
	if _, err := n.table.Merge(longRecord, 0, n.Now(), false); err != nil {
		t.Fatalf("Merge: %v", err)
	}
	wantStatus(t, n, c, revocation.Active)
}

// The journal keeps an entry until its record's retention time plus the slack has passed.
func TestEntryDeadlineIncludesTheSlack(t *testing.T) {
	t.Parallel()
	n := testNode(t, Config{})
	user := match(t, "iss=i,sub=alice")
	rule := mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: user}).Rule
	block := n.table.Record(revocation.Revocation{
		Match: user, Shape: *rule.Shape, Class: rule.Class, Value: rule.Value, ExpiresAt: rule.ExpiresAt,
	})

	const slackSeconds = 600 // the default
	want := int64(block.RetainUntil()) + slackSeconds
	if until := n.entryDeadline(ignoreErr(appendEntry(nil, block, 0))); until != want {
		t.Errorf("entryDeadline(a block) = %d, want %d", until, want)
	}
}

// ignoreErr returns v and drops the error.
func ignoreErr[T any](v T, _ error) T { return v }

// runWithSlack runs a node in dir until it is ready or has failed, and returns the result of Run.
func runWithSlack(t *testing.T, dir string, slack time.Duration) error {
	t.Helper()
	n, err := New(Config{
		Name: "n1", Key: testKey, Dir: dir, Clock: clocktest.New(start), Slack: slack,
		Store: ttlstore.Config{Heap: true},
	})
	if err != nil {
		t.Fatalf("New: %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	wait.For(t, 20*time.Second, "the node is ready or Run has returned", func() bool {
		return len(done) > 0 || len(n.Ready()) == 0
	})

	cancel()
	err = <-done
	if err := n.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	return err
}

// A data directory keeps the slack that it was created with. With another one, the table and the journal's files, which
// are sorted by expiry, would disagree on what has expired.
func TestJournalRefusesAnotherSlack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()

	// The first run fixes the slack. 0 stands for the default, which is 10 minutes.
	for _, c := range []struct {
		slack   time.Duration
		refused bool
	}{
		{slack: 20 * time.Minute, refused: false},
		{slack: 10 * time.Minute, refused: true},
		{slack: 0, refused: true},
		{slack: time.Hour, refused: true},
		{slack: 20 * time.Minute, refused: false},
	} {
		if err := runWithSlack(t, dir, c.slack); errors.Is(err, ErrSlack) != c.refused || !c.refused && err != nil {
			t.Errorf("Run(slack %s) = %v, want ErrSlack: %t, and no other error", c.slack, err, c.refused)
		}
	}
}

// A data directory of an earlier release has no stored slack, and counts as created with the default one.
func TestJournalWithoutStoredSlackNeedsTheDefault(t *testing.T) {
	t.Parallel()

	// Make such a directory: run a node once, and then delete the slack from its journal with an entry without value.
	dir := t.TempDir()
	if err := runWithSlack(t, dir, 0); err != nil {
		t.Fatalf("Run(a new directory): %v", err)
	}
	j, err := journal.Open(journal.Config{Dir: dir, RecordSize: entrySize, KeyID: uint64(testKey.ID())})
	if err != nil {
		t.Fatalf("journal.Open: %v", err)
	}
	if _, err := j.Replay(t.Context(), func([]byte) error { return nil }, nil); err != nil {
		t.Fatalf("Replay: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- j.Run(ctx) }()
	if err := j.Append(t.Context(), &journal.Batch{Meta: []journal.Meta{{Key: metaSlack}}}); err != nil {
		t.Fatalf("Append: %v", err)
	}
	cancel()
	if err := errors.Join(<-ended, j.Close()); err != nil {
		t.Fatalf("stop and close the journal: %v", err)
	}

	if err := runWithSlack(t, dir, time.Minute); !errors.Is(err, ErrSlack) {
		t.Errorf("Run(an old directory, slack 1m) = %v, want ErrSlack", err)
	}
	if err := runWithSlack(t, dir, 0); err != nil {
		t.Errorf("Run(an old directory, default slack) = %v, want nil", err)
	}
}

// Every write that was acknowledged to one of many concurrent writers is there after a restart, although they share
// fsyncs.
func TestConcurrentWritesSurviveRestart(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})

	const writers, writesEach = 16, 50
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range writesEach {
				request := []revocation.Request{deny(t, fmt.Sprintf("%d-%d", w, i))}
				results, receipt, err := n.Write(t.Context(), request, WriteOptions{})
				if err != nil || results[0].Err != nil || receipt.Durability != DurabilityDisk {
					t.Errorf("Write = %+v, %+v, %v; want success with DurabilityDisk", results, receipt, err)
					return
				}
			}
		})
	}
	wg.Wait()
	stop()

	n = testNode(t, Config{Dir: dir, Clock: clk})
	if got := n.Status().Table.Items; got != writers*writesEach {
		t.Fatalf("the table has %d records after the restart, want %d", got, writers*writesEach)
	}
}
