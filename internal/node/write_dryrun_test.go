package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
)

// recentTokenOf returns the claims of a token of issuer i for this user. By n's clock it was issued a second ago, and
// has a minute left.
func recentTokenOf(t *testing.T, n *Node, sub string) *revocation.Claims {
	t.Helper()
	c := new(revocation.Claims)
	for name, v := range map[string]string{"iss": "i", "sub": sub} {
		if err := c.Set(name, revocation.String(v)); err != nil {
			t.Fatalf("Set: %v", err)
		}
	}
	c.SetIssuedAt(n.Now() - 1000)
	c.SetExpiresAt(n.Now() + 60_000)
	return c
}

// nodeAfterTenChecks returns a node that has checked five tokens of alice and five of bob, and the request that would
// block alice.
func nodeAfterTenChecks(t *testing.T) (n *Node, blockAlice revocation.Request) {
	t.Helper()
	n = testNode(t, Config{})
	for i := range 10 {
		n.check(recentTokenOf(t, n, []string{"alice", "bob"}[i%2]), view.CheckOptions{})
	}
	return n, revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}
}

// A dry run says how many of the recently checked tokens the write would reject.
func TestDryRunCountsRecentChecksThatItWouldReject(t *testing.T) {
	n, block := nodeAfterTenChecks(t)
	r, err := n.Rehearse(block, nil)
	if err != nil {
		t.Fatalf("Rehearse: %v", err)
	}
	if r.Checks.Checks != 10 || r.Checks.Refused != 5 { // the five of alice
		t.Fatalf("Rehearse(block).Checks = %+v, want 5 of 10 refused", r.Checks)
	}
}

// Both kinds of dry run, Rehearse and Foresee, return the result that the write has afterwards, without changing the
// node.
func TestDryRunPredictsWriteWithoutMakingIt(t *testing.T) {
	n, block := nodeAfterTenChecks(t)
	r, err := n.Rehearse(block, nil)
	if err != nil || r.Outcome != OutcomeRevoked {
		t.Fatalf("Rehearse(block) = %+v, %v; want revoked", r, err)
	}
	if r.Rule.ExpiresAt == 0 {
		t.Fatal("Rehearse(block).Rule.ExpiresAt = 0, want a time")
	}
	foreseen, err := n.Foresee(block, nil)
	if err != nil || foreseen.Outcome != r.Outcome || foreseen.Fingerprint != r.Fingerprint {
		t.Errorf("Foresee(block) = %+v, %v; want the result of Rehearse, %+v", foreseen, err, r.Result)
	}

	// The dry runs have left no trace.
	if shapes := n.table.Shapes(); len(shapes) != 0 {
		t.Errorf("shapes after the dry runs = %v, want none", shapes)
	}
	if got := n.Check(recentTokenOf(t, n, "alice")).Status; got != revocation.Active {
		t.Errorf("Check(alice) after the dry runs = %s, want Active", got)
	}
	if st := n.Status().Writes; st != (WriteStats{}) {
		t.Errorf("Status().Writes after the dry runs = %+v, want zero", st)
	}

	// The real write has the predicted result.
	results, _, err := n.Write(t.Context(), []revocation.Request{block}, WriteOptions{})
	if err != nil || results[0].Outcome != r.Outcome || results[0].Fingerprint != r.Fingerprint {
		t.Errorf("Write(block) = %+v, %v; want the result of Rehearse, %+v", results, err, r.Result)
	}
}

// The dry run of a cutoff takes the rules in force into account: it promises a time for the next login (UsableAfter)
// only if the user is not blocked.
func TestDryRunPromisesNoLoginToBlockedUser(t *testing.T) {
	n, block := nodeAfterTenChecks(t)
	mustWrite(t, n, block)

	// alice is blocked.
	cutoff := revocation.Request{Match: block.Match, ExpiresAt: n.Now() + 90*24*3600_000, IssuedBefore: n.Now()}
	r, err := n.Rehearse(cutoff, nil)
	if err != nil {
		t.Fatalf("Rehearse: %v", err)
	}
	if r.UsableAfter != 0 || !strings.Contains(noteKinds(r.Notes()), "still_blocked") {
		t.Errorf("Rehearse(cutoff for alice) = %+v, %v; want no UsableAfter, and still_blocked", r, r.Notes())
	}

	// bob is not.
	r, err = n.Rehearse(revocation.Request{Match: match(t, "sub=bob")}, nil)
	if err != nil || r.UsableAfter == 0 {
		t.Errorf("Rehearse(cutoff for bob) = %+v, %v; want a UsableAfter", r, err)
	}
}

// A dry run says whether the table already has records with the same claim names and class as the request (ShapeLive),
// and how many.
func TestDryRunReportsWhetherItsShapeIsLive(t *testing.T) {
	n, block := nodeAfterTenChecks(t)
	r, err := n.Rehearse(block, nil)
	if err != nil {
		t.Fatalf("Rehearse: %v", err)
	}
	if r.ShapeLive {
		t.Fatal("Rehearse(block) on an empty table: ShapeLive = true, want false")
	}

	// Once the block is written, its shape is in use by one record.
	mustWrite(t, n, block)
	r, err = n.Rehearse(block, nil)
	if err != nil || !r.ShapeLive {
		t.Errorf("Rehearse(the block again) = %+v, %v; want ShapeLive true", r, err)
	}
	if r.ShapeRecords != 1 || r.ShapeRecordsEstimated {
		t.Errorf("Rehearse(the block again) = %+v, want an exact ShapeRecords of 1", r)
	}

	limited := block
	limited.Within = block.Match
	r, err = n.Rehearse(limited, nil)
	if err != nil || r.ShapeRecords != 0 {
		t.Errorf("Rehearse(the block within a grant) = %+v, %v; want no ShapeRecords", r, err)
	}

	// A cutoff has the same claim names, but another class.
	cutoff := revocation.Request{Match: block.Match, ExpiresAt: n.Now() + 90*24*3600_000, IssuedBefore: n.Now()}
	r, err = n.Rehearse(cutoff, nil)
	if err != nil || r.ShapeLive {
		t.Errorf("Rehearse(cutoff for alice) = %+v, %v; want ShapeLive false", r, err)
	}
}

// The dry run of an invalid request, here one with an expiry in 1970, returns an error.
func TestDryRunRefusesInvalidRequest(t *testing.T) {
	n := testNode(t, Config{})
	r, err := n.Rehearse(revocation.Request{Match: match(t, "iss=i,sub=alice"), ExpiresAt: 1}, nil)
	if err == nil {
		t.Errorf("Rehearse(ExpiresAt 1) = %+v, want an error", r)
	}
}

// When the table has as many shapes as it may, a dry run with a new shape is refused, as the write would be.
func TestDryRunRefusesShapeBeyondTheLimit(t *testing.T) {
	n := testNode(t, Config{})

	// Each block names another claim (c0, c1, ...), and so has a shape of its own.
	for i := range revocation.MaxLiveShapes {
		m := match(t, fmt.Sprintf("iss=i,c%d=x", i))
		requests := []revocation.Request{{Action: revocation.Block, Match: m}}
		if _, _, err := n.Write(t.Context(), requests, WriteOptions{}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}

	newShape := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,other=x")}
	if _, err := n.Rehearse(newShape, nil); !errors.Is(err, revocation.ErrShapes) {
		t.Errorf("Rehearse(a new shape) = %v, want ErrShapes", err)
	}
	if _, err := n.Foresee(newShape, nil); !errors.Is(err, revocation.ErrShapes) {
		t.Errorf("Foresee(a new shape) = %v, want ErrShapes", err)
	}
}

// Of a burst of 1000 checks only a part is sampled for dry runs, and on average a check still allocates nothing.
func TestBusyNodeSamplesFewChecks(t *testing.T) {
	n := testNode(t, Config{})
	c := new(revocation.Claims)
	c.SetIssuedAt(n.Now())
	if a := testing.AllocsPerRun(1000, func() { n.check(c, view.CheckOptions{}) }); a != 0 {
		t.Errorf("check allocates %v times, want 0", a)
	}

	// A dry run that blocks everybody counts the sample. It has the initial burst, and what the ticks have added since.
	blockAll := revocation.Plan{Revocations: []revocation.Revocation{{Class: revocation.ClassBlock}}}
	got := n.checkSampler.recent.Catch(blockAll, revocation.Match{}, 0)
	if got.Checks < maxSampleBurst || got.Checks > 500 {
		t.Errorf("the sample has %d checks, want %d to 500", got.Checks, maxSampleBurst)
	}
}

// BenchmarkCheckSampled measures a check on an empty node, including its share of the sampling for dry runs.
func BenchmarkCheckSampled(b *testing.B) {
	n, stop := runBenchNode(b,
		Config{Name: "n1", Key: testKey, Durability: DurabilityMemory, Clock: clocktest.New(start)})
	defer stop()
	c := new(revocation.Claims)
	c.SetIssuedAt(n.Now())
	c.SetExpiresAt(n.Now() + 60_000)
	b.ReportAllocs()
	for b.Loop() {
		n.check(c, view.CheckOptions{})
	}
}
