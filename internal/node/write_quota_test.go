package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// writeAs carries out one request on behalf of a writer, and returns its result, which may be a refusal. A nil writer
// has no limits, like an admin.
func writeAs(t testing.TB, n *Node, by *Writer, r revocation.Request) Result {
	t.Helper()
	results, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{Writer: by})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	return results[0]
}

// wantOverQuota fails the test unless r was refused by the quota with these claim names and this limit. The names "iss"
// stand for the quota of an issuer, and any others for that of a grant.
func wantOverQuota(t testing.TB, what string, r Result, claims string, limit int) {
	t.Helper()
	q, ok := errors.AsType[*QuotaError](r.Err)
	if !ok || !errors.Is(r.Err, ErrQuota) {
		t.Errorf("Write(%s) = %s, %v; want a QuotaError that matches ErrQuota", what, r.Outcome, r.Err)
		return
	}
	if strings.Join(q.Claims, ",") != claims || q.Limit != limit {
		t.Errorf("Write(%s) hit the quota of %v with limit %d, want %s with %d", what, q.Claims, q.Limit, claims, limit)
	}
	if q.Grant != (claims != "iss") {
		t.Errorf("Write(%s): QuotaError.Grant = %v, want %v", what, q.Grant, claims != "iss")
	}
}

// wantOutcome fails the test unless a request was carried out with the given outcome.
func wantOutcome(t testing.TB, what string, r Result, want Outcome) {
	t.Helper()
	if r.Err != nil || r.Outcome != want {
		t.Errorf("Write(%s) = %s, %v; want %s", what, r.Outcome, r.Err, want)
	}
}

// revokeUntil returns a request that revokes m until the given time.
func revokeUntil(m revocation.Match, at time.Time) revocation.Request {
	return revocation.Request{Match: m, ExpiresAt: at.UnixMilli()}
}

// All writers together may have only IssuerRecords live records for one issuer. Covered writes, other issuers and
// admins are outside that limit.
func TestIssuerQuotaLimitsLiveRecordsOfAllWriters(t *testing.T) {
	n := testNode(t, Config{IssuerRecords: 3})
	w1, w2 := &Writer{Name: "w1"}, &Writer{Name: "w2"}

	// Two writers use up the quota.
	wantOutcome(t, "the first", writeAs(t, n, w1, deny(t, "a")), OutcomeRevoked)
	wantOutcome(t, "the second", writeAs(t, n, w1, deny(t, "b")), OutcomeRevoked)
	wantOutcome(t, "the third, of another writer", writeAs(t, n, w2, deny(t, "c")), OutcomeRevoked)
	wantOverQuota(t, "one more", writeAs(t, n, w1, deny(t, "d")), "iss", 3)
	wantOverQuota(t, "one more, of another writer", writeAs(t, n, w2, deny(t, "d")), "iss", 3)
	wantOutcome(t, "the first again", writeAs(t, n, w1, deny(t, "a")), OutcomeCovered)
	otherIssuer := revokeUntil(match(t, "iss=j,jti=d"), start.Add(time.Hour))
	wantOutcome(t, "another issuer", writeAs(t, n, w1, otherIssuer), OutcomeRevoked)
	if _, err := n.Rehearse(deny(t, "d"), w1); !errors.Is(err, ErrQuota) {
		t.Errorf("Rehearse(one more) = %v, want ErrQuota", err)
	}

	// An admin is not limited, and all accepted revocations are in force.
	wantOutcome(t, "an admin", writeAs(t, n, nil, deny(t, "d")), OutcomeRevoked)
	wantOutcome(t, "an admin, again", writeAs(t, n, nil, deny(t, "e")), OutcomeRevoked)
	for _, jti := range []string{"a", "b", "c", "d", "e"} {
		wantStatus(t, n, claimsAt(t, start, jti), revocation.Revoked)
	}
}

// A record counts against its issuer's quota until it is evicted, and not much longer.
func TestIssuerQuotaIsFreedWhenRecordsExpire(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{IssuerRecords: 3, Clock: clk})
	w1 := &Writer{Name: "w1"}
	for _, jti := range []string{"a", "b", "c"} {
		wantOutcome(t, jti, writeAs(t, n, w1, deny(t, jti)), OutcomeRevoked)
	}

	// These records expire after an hour, and are evicted after the slack. The quota rounds that lifetime up, by an
	// eighth at most.
	live := time.Hour + revocation.DefaultSlack
	clk.Advance(live - time.Second)
	n.tick()
	r := revokeUntil(match(t, "iss=i,jti=f"), clk.Now().Add(time.Hour))
	wantOverQuota(t, "just before the records expire", writeAs(t, n, w1, r), "iss", 3)
	clk.Advance(live/8 + 2*time.Second)
	n.tick()
	wantOutcome(t, "after the records have expired", writeAs(t, n, w1, r), OutcomeRevoked)
}

// Of a batch, only the requests beyond the quota are refused. A request with several records gets all of them or none.
func TestQuotaRefusesOnlyTheRequestsBeyondIt(t *testing.T) {
	n := testNode(t, Config{IssuerRecords: 3})
	w := &Writer{Name: "w"}
	var batch []revocation.Request
	for i := range 5 {
		batch = append(batch, deny(t, fmt.Sprint("j", i)))
	}

	// Two revocations leave room for one record, which is too little for a cutoff with an exemption.
	results, _, err := n.Write(t.Context(), batch[:2], WriteOptions{Writer: w})
	if err != nil || results[0].Err != nil || results[1].Err != nil {
		t.Fatalf("Write(the first two) = %+v, %v; want no error", results, err)
	}
	withExemption := revocation.Request{
		Match: match(t, "iss=i,sub=alice"), Keep: []revocation.Match{match(t, "iss=i,sid=s")}, Cutoff: true,
	}
	wantOverQuota(t, "two records where one is left", writeAs(t, n, w, withExemption), "iss", 3)

	// Of the whole batch, two are covered, one fits, and two are refused.
	results, _, err = n.Write(t.Context(), batch, WriteOptions{Writer: w})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	for i, want := range []Outcome{OutcomeCovered, OutcomeCovered, OutcomeRevoked} {
		if results[i].Outcome != want {
			t.Fatalf("result %d of the batch = %+v, want %s", i, results[i], want)
		}
	}
	wantOverQuota(t, "the fourth", results[3], "iss", 3)
	wantOverQuota(t, "the fifth", results[4], "iss", 3)
	if all, _ := n.table.Size(); all != 3 {
		t.Errorf("the table has %d records, want 3", all)
	}
}

// Dry runs use up no quota, however often they are repeated.
func TestDryRunsUseNoQuota(t *testing.T) {
	n := testNode(t, Config{IssuerRecords: 3})
	w := &Writer{Name: "w"}
	for range 10 {
		if _, err := n.Rehearse(deny(t, "dry"), w); err != nil {
			t.Fatalf("Rehearse: %v", err)
		}
	}

	// The whole quota is still free.
	for _, jti := range []string{"a", "b", "c"} {
		wantOutcome(t, jti, writeAs(t, n, w, deny(t, jti)), OutcomeRevoked)
	}
}

// Requests of one call for the same record count once against the quota, as when a user is logged out everywhere by
// each of their tokens. A request that extends the record by much counts again.
func TestDuplicatesInOneCallCountOnceAgainstQuota(t *testing.T) {
	n := testNode(t, Config{IssuerRecords: 4})
	w := &Writer{Name: "w"}
	alice := match(t, "iss=i,sub=alice")

	results, _, err := n.Write(t.Context(), []revocation.Request{
		deny(t, "a"), deny(t, "a"), // the first record
		{Match: alice, Cutoff: true}, // the second
		{Match: alice, Cutoff: true},
		{Match: alice, Action: revocation.Block}, // the third
		{Match: alice, Action: revocation.Unblock},
		{Match: alice, Action: revocation.Block},
		revokeUntil(match(t, "iss=i,jti=a"), start.Add(300*24*time.Hour)), // counts as the fourth
		revokeUntil(match(t, "iss=i,jti=a"), start.Add(400*24*time.Hour)), // would count as the fifth
		deny(t, "a"),
	}, WriteOptions{Writer: w})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}

	const overQuota = 8 // the index of the request for 400 days
	for i, r := range results {
		if i == overQuota {
			wantOverQuota(t, "a fifth record", r, "iss", 4)
		} else if r.Err != nil {
			t.Errorf("error of request %d = %v, want none", i, r.Err)
		}
	}
	wantOverQuota(t, "another token", writeAs(t, n, w, deny(t, "b")), "iss", 4)
}

// After a write, the node looks for blocks that have lost to a later unblock, and writes them again. A block that a
// quota has refused must not be among them, or its caller would not learn of the refusal. An accepted block of the same
// call must be.
func TestRefusedBlockIsNotReportedSuperseded(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk, IssuerRecords: 1})
	requests := []revocation.Request{
		{Match: match(t, "iss=i,sub=alice"), Action: revocation.Block},
		{Match: match(t, "iss=i,sub=bob"), Action: revocation.Block},
	}

	// The quota has room only for the first block.
	o := WriteOptions{Writer: &Writer{Name: "w"}}
	progress, err := n.writeLocally(t.Context(), requests, newWriteProgress(2, nil), o)
	if err != nil || progress.results[0].Err != nil {
		t.Fatalf("writeLocally = %+v, %v; want no error for the first block", progress.results, err)
	}
	wantOverQuota(t, "the second", progress.results[1], "iss", 1)

	// Later unblocks for both users arrive, as if from another node.
	at := clk.Now().Add(time.Second)
	for _, user := range []string{"alice", "bob"} {
		unblock := revocation.Request{Match: match(t, "iss=i,sub="+user), Action: revocation.Unblock}
		plan, err := n.table.Plan(unblock, revocation.PlanOptions{Wall: at.UnixMilli(), Filtered: at.UnixMilli()})
		if err != nil {
			t.Fatalf("Plan: %v", err)
		}
		if _, err := n.table.Merge(n.table.Record(plan.Main()), 1, n.Now(), false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
	}
	if lost := n.supersededBlocks(progress); len(lost) != 1 || lost[0].requestIndex != 0 {
		t.Errorf("superseded = %+v, want only the first request", lost)
	}
}

// A user who is logged out again and again never uses more than 17 records of a quota. The quota counts records in
// buckets by their expiry. Each logout moves the expiry of the user's cutoff, which is counted once more whenever it
// enters a new bucket, and at most 17 of those buckets are live at a time.
func TestRepeatedLogoutUsesBoundedQuota(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk, IssuerRecords: 17})
	w := &Writer{Name: "w"}
	logout := revocation.Request{Match: match(t, "iss=i,sub=alice"), Cutoff: true}
	// Log out 100 times per token lifetime, for six lifetimes. The quota of 17 must refuse none.
	for i := range 600 {
		wantOutcome(t, fmt.Sprint("logout ", i), writeAs(t, n, w, logout), OutcomeRevoked)
		clk.Advance(revocation.DefaultMaxTokenLifetime / 100)
		n.tick()
	}
}

// A request that is refused because its writer has too many live shapes uses up no quota of records.
func TestRequestRefusedForItsShapeUsesNoQuota(t *testing.T) {
	n := testNode(t, Config{IssuerRecords: revocation.WriterShapes + 1})
	w := &Writer{Name: "w"}
	withShape := func(i int, user string) revocation.Request {
		return revokeUntil(match(t, fmt.Sprintf("iss=i,c%d=%s", i, user)), start.Add(25*time.Hour))
	}

	// Use all of the writer's shapes, which leaves room for one more record.
	for i := range revocation.WriterShapes {
		wantOutcome(t, "a new shape", writeAs(t, n, w, withShape(i, "x")), OutcomeRevoked)
	}
	for range 3 {
		r := writeAs(t, n, w, withShape(revocation.WriterShapes, "x"))
		if !errors.Is(r.Err, revocation.ErrWriterShapes) {
			t.Errorf("Write(one shape too many) = %+v, want ErrWriterShapes", r)
		}
	}

	// That room is still there.
	wantOutcome(t, "a shape that is live", writeAs(t, n, w, withShape(0, "y")), OutcomeRevoked)
	wantOverQuota(t, "beyond the quota", writeAs(t, n, w, withShape(0, "z")), "iss", revocation.WriterShapes+1)
}

// A write that fails frees the shapes that it has reserved. Otherwise a disk that refuses writes for a while would use
// up all shapes of a writer.
func TestFailedWriteFreesItsShapes(t *testing.T) {
	inVirtualTime(t, testFailedWriteFreesItsShapes)
}

// testFailedWriteFreesItsShapes is the body of that test, which runs in virtual time.
func testFailedWriteFreesItsShapes(t *testing.T) {
	fs := &hangingFS{FS: journal.OS(), release: make(chan error)}
	n, stop := runNode(t, Config{Dir: t.TempDir(), FS: fs, Clock: clocktest.New(start)})
	defer stop()
	w := &Writer{Name: "w"}
	withShape := func(i int) revocation.Request {
		return revocation.Request{Match: match(t, fmt.Sprintf("iss=i,c%d=x", i)), Cutoff: true}
	}
	wantOutcome(t, "a shape with a record", writeAs(t, n, w, withShape(0)), OutcomeRevoked)

	// While the disk hangs, writes with many new shapes fail.
	fs.hangNext.Store("write")
	go func() { _ = n.runHousekeeping(t.Context()) }() // any journal write will do to make it hang
	<-n.journal.Overdue()
	for i := range 2 * revocation.WriterShapes {
		_, _, err := n.Write(t.Context(), []revocation.Request{withShape(i + 1)}, WriteOptions{Writer: w})
		if !errors.Is(err, journal.ErrDisk) {
			t.Fatalf("Write while the disk hangs = %v, want ErrDisk", err)
		}
	}
	if live := n.table.Stats(n.Now()).LiveShapes; live != 1 {
		t.Errorf("%d shapes are live, want that of the record", live)
	}

	// When the disk works again, the writer uses all of its shapes but one.
	fs.release <- nil
	synctest.Wait()
	for i := range revocation.WriterShapes - 1 {
		want := OutcomeRevoked
		if i == 0 {
			want = OutcomeCovered
		}
		wantOutcome(t, "a shape within the limit", writeAs(t, n, w, withShape(i)), want)
	}

	// A request of which only some shapes fit frees them too. A cutoff with an exemption needs two shapes, so it is
	// refused, and leaves the last one free.
	withExemption := withShape(revocation.WriterShapes)
	withExemption.Keep = []revocation.Match{match(t, "jti=1")}
	for range 2 {
		if r := writeAs(t, n, w, withExemption); !errors.Is(r.Err, revocation.ErrWriterShapes) {
			t.Errorf("Write(two shapes where one is left) = %+v, want ErrWriterShapes", r)
		}
	}
	wantOutcome(t, "the last shape", writeAs(t, n, w, withShape(revocation.WriterShapes)), OutcomeRevoked)
}

// A record that is written again counts once against the quota: for example that of a user who is blocked and unblocked
// repeatedly, or a cutoff that rises.
func TestRewrittenRecordCountsOnceAgainstQuota(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{IssuerRecords: 2, Clock: clk})
	w := &Writer{Name: "w"}
	block := revocation.Request{Match: match(t, "iss=i,sub=alice"), Action: revocation.Block}
	unblock := revocation.Request{Match: block.Match, Action: revocation.Unblock}
	cutoff := revocation.Request{Match: match(t, "iss=i,sub=bob"), Cutoff: true}

	// The writes for alice share one record, and those for bob another. So they fill the quota of 2, but never exceed
	// it.
	for range 20 {
		wantOutcome(t, "block", writeAs(t, n, w, block), OutcomeRevoked)
		wantOutcome(t, "unblock", writeAs(t, n, w, unblock), OutcomeUnblocked)
		wantOutcome(t, "cutoff", writeAs(t, n, w, cutoff), OutcomeRevoked)
		clk.Advance(time.Second)
		n.tick()
	}
	wantOverQuota(t, "a third record", writeAs(t, n, w, deny(t, "j")), "iss", 2)

	// A much later expiry counts again. Otherwise a writer could turn short records into long ones for free.
	longer := revokeUntil(cutoff.Match, clk.Now().Add(300*24*time.Hour))
	wantOverQuota(t, "a longer cutoff", writeAs(t, n, w, longer), "iss", 2)
}

// A grant is a match within which a writer may revoke, and Writer.Records limits the records under each of its grants.
// Every grant has one count, which all writers with that grant and a limit share. Each of them is refused when the
// count reaches its own limit.
func TestWritersOfOneGrantShareItsQuota(t *testing.T) {
	n := testNode(t, Config{})
	tenant, issuer := match(t, "iss=i,tenant_id=acme"), match(t, "iss=i")
	w1 := &Writer{Name: "w1", Records: 2, Grants: []revocation.Match{tenant, match(t, "iss=j")}}
	w2 := &Writer{Name: "w2", Records: 3, Grants: []revocation.Match{tenant}}
	unlimited := &Writer{Name: "free", Grants: []revocation.Match{tenant}}
	wholeIssuer := &Writer{Name: "wide", Records: 1, Grants: []revocation.Match{issuer}}
	revoke := func(m string) revocation.Request { return revokeUntil(match(t, m), start.Add(time.Hour)) }
	acme := func(jti string) revocation.Request { return revoke("iss=i,tenant_id=acme,jti=" + jti) }

	// Under the tenant's grant, the records of the writer without a limit are not counted. w1 is refused when the
	// shared count is 2, and w2 when it is 3.
	wantOutcome(t, "no quota", writeAs(t, n, unlimited, acme("a")), OutcomeRevoked)
	wantOutcome(t, "no quota", writeAs(t, n, unlimited, acme("b")), OutcomeRevoked)
	wantOutcome(t, "the first", writeAs(t, n, w1, acme("c")), OutcomeRevoked)
	wantOutcome(t, "the second", writeAs(t, n, w1, acme("d")), OutcomeRevoked)
	wantOverQuota(t, "the third", writeAs(t, n, w1, acme("e")), "iss,tenant_id", 2)
	wantOutcome(t, "the third, with a limit of three", writeAs(t, n, w2, acme("e")), OutcomeRevoked)
	wantOverQuota(t, "the fourth", writeAs(t, n, w2, acme("f")), "iss,tenant_id", 3)

	// The second grant of w1 has a count of its own, with room for 2 more.
	wantOutcome(t, "the other grant", writeAs(t, n, w1, revoke("iss=j,jti=a")), OutcomeRevoked)
	wantOutcome(t, "the other grant", writeAs(t, n, w1, revoke("iss=j,jti=b")), OutcomeRevoked)
	if r := writeAs(t, n, w1, revoke("iss=j,jti=c")); !errors.Is(r.Err, ErrQuota) {
		t.Errorf("Write(beyond the other grant) = %+v, want ErrQuota", r)
	}

	// The tenant's records do not count under a grant for the whole issuer.
	wantOutcome(t, "the grant of the issuer", writeAs(t, n, wholeIssuer, revoke("iss=i,jti=x")), OutcomeRevoked)
	if r := writeAs(t, n, wholeIssuer, revoke("iss=i,jti=y")); !errors.Is(r.Err, ErrQuota) {
		t.Errorf("Write(beyond the grant of the issuer) = %+v, want ErrQuota", r)
	}
}

// A record counts once under a grant that its writer lists twice. Otherwise it would not fit into a quota of 1.
func TestGrantListedTwiceCountsRecordOnce(t *testing.T) {
	n := testNode(t, Config{})
	twice := &Writer{Name: "twice", Records: 1, Grants: []revocation.Match{match(t, "iss=k"), match(t, "iss=k")}}
	r := revokeUntil(match(t, "iss=k,jti=a"), start.Add(time.Hour))
	wantOutcome(t, "a grant that is there twice", writeAs(t, n, twice, r), OutcomeRevoked)
}

// Records from other nodes are not limited by a node's quotas or by the shapes of its writers, and use up neither.
func TestReplicatedRecordsIgnoreQuotas(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey, IssuerRecords: 1}, "a", "b")
	m.waitCaughtUp()
	at := time.Now().Add(time.Hour)
	w := &Writer{Name: "w"}

	// a writes 20 revocations with 20 shapes. Each also has an entry in the wildcard index, which makes 40 records.
	for i := range 20 {
		writeAs(t, m.nodes["a"], nil, revokeUntil(match(t, fmt.Sprintf("iss=i,c%d=x,jti=y", i)), at))
	}
	m.waitUntil("b has them", func() bool { all, _ := m.nodes["b"].table.Size(); return all == 40 })

	// b's quota of one record is still free.
	b := m.nodes["b"]
	wantOutcome(t, "the first on b", writeAs(t, b, w, revokeUntil(match(t, "iss=i,jti=a"), at)), OutcomeRevoked)
	wantOverQuota(t, "the second on b", writeAs(t, b, w, revokeUntil(match(t, "iss=i,jti=b"), at)), "iss", 1)
}

// The counts of quotas stay on disk for as long as their records live, so neither a restart nor a crash resets them.
func TestQuotaCountsSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	clk := clocktest.New(start)
	cfg := Config{Dir: dir, Clock: clk, IssuerRecords: 3}
	w := &Writer{Name: "w", Records: 3, Grants: []revocation.Match{match(t, "iss=i")}}

	// Use up the quotas of the issuer and of the grant.
	n, stop := runNode(t, cfg)
	for _, jti := range []string{"a", "b", "c"} {
		wantOutcome(t, jti, writeAs(t, n, w, deny(t, jti)), OutcomeRevoked)
	}
	if keys := n.journal.Keys(metaQuotaPrefix); len(keys) != 2 || strings.Contains(strings.Join(keys, " "), "iss") {
		t.Errorf("quota keys on disk = %q, want two that contain no claims", keys)
	}
	killed := t.TempDir() // the disk as a crash at this moment would leave it
	if err := os.CopyFS(killed, os.DirFS(dir)); err != nil {
		t.Fatalf("os.CopyFS: %v", err)
	}
	stop()

	// Restart with the same limit, with a lower one, and from the disk of the crash. Each time the quota is still used
	// up, and all three records are in force, even beyond the lower limit.
	for i, limit := range []int{3, 1, 3} {
		cfg.IssuerRecords = limit
		cfg.Dir = []string{dir, dir, killed}[i]
		n, stop = runNode(t, cfg)
		wantOverQuota(t, fmt.Sprint("after restart ", i), writeAs(t, n, w, deny(t, "d")), "iss", limit)
		for _, jti := range []string{"a", "b", "c"} {
			wantStatus(t, n, claimsAt(t, start, jti), revocation.Revoked)
		}
		stop()
	}

	// A limit of four leaves room for exactly one more.
	cfg.IssuerRecords = 4
	n, stop = runNode(t, cfg)
	w.Records = 4
	wantOutcome(t, "after a restart", writeAs(t, n, w, deny(t, "d")), OutcomeRevoked)
	wantOverQuota(t, "after a restart", writeAs(t, n, w, deny(t, "e")), "iss", 4)

	// The counts expire with the records.
	clk.Advance(2 * time.Hour)
	runExpiry(t, n)
	n.gate.Sweep(uint32(n.Now() / 1000))
	runExpiry(t, n)
	if keys := n.journal.Keys(metaQuotaPrefix); len(keys) != 0 {
		t.Errorf("quota keys on disk after their expiry = %q, want none", keys)
	}
	stop()
}

// A revocation that the disk has refused stays in force, so it still counts against the quota. Its retry is covered,
// and does not count again.
func TestWriteThatDiskRefusedStillCountsAgainstQuota(t *testing.T) {
	fs := &failingFS{releaseFailure: make(chan struct{})}
	close(fs.releaseFailure) // a failing write returns at once
	n := testNode(t, Config{Dir: t.TempDir(), FS: fs, IssuerRecords: 2})
	w := &Writer{Name: "w"}
	wantOutcome(t, "the first", writeAs(t, n, w, deny(t, "a")), OutcomeRevoked)

	// c is beyond the quota. The disk refuses b, which is an error of the whole call.
	fs.failuresLeft.Store(1)
	_, _, err := n.Write(t.Context(), []revocation.Request{deny(t, "b"), deny(t, "c")}, WriteOptions{Writer: w})
	if !errors.Is(err, journal.ErrDisk) {
		t.Fatalf("Write on a failing disk = %v, want ErrDisk", err)
	}

	// a and b fill the quota of 2.
	wantOverQuota(t, "a third record", writeAs(t, n, w, deny(t, "d")), "iss", 2)
	wantOutcome(t, "the retry of b", writeAs(t, n, w, deny(t, "b")), OutcomeCovered)
}

// A write whose caller has given up may or may not take effect. It counts against the quota exactly if it does.
func TestCanceledWriteCountsOnlyIfInForce(t *testing.T) {
	n := testNode(t, Config{Dir: t.TempDir(), IssuerRecords: 1})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := &Writer{Name: "w"}
	_, _, err := n.Write(ctx, []revocation.Request{deny(t, "a")}, WriteOptions{Writer: w})
	writeAs(t, n, nil, deny(t, "barrier")) // when this returns, the earlier write has been decided

	// The quota of 1 must refuse b exactly if a is in force.
	inForce := n.Check(claimsAt(t, start, "a")).Status == revocation.Revoked
	r := writeAs(t, n, w, deny(t, "b"))
	if inForce != errors.Is(r.Err, ErrQuota) {
		t.Errorf("canceled Write = %v, in force: %v; next Write = %v, want ErrQuota exactly if the first is in force",
			err, inForce, r.Err)
	}
}
