package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
)

// A dry run returns the result or the error that the write would have, and changes nothing. It also says how many of
// the recently checked tokens the write would reject.
func TestDryRunPredictsWriteAndChangesNothing(t *testing.T) {
	n := testNode(t, Config{})
	tokenOf := func(sub string) *revocation.Claims {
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
	m, err := revocation.ParseMatch("iss=i,sub=alice")
	if err != nil {
		t.Fatalf("revocation.ParseMatch: %v", err)
	}
	block := revocation.Request{Action: revocation.Block, Match: m}

	// Five of ten checks are for alice, so her block would reject five.
	for i := range 10 {
		n.CheckFresh(tokenOf([]string{"alice", "bob"}[i%2]), CheckOptions{})
	}
	r, err := n.Rehearse(block, nil)
	if err != nil || r.Outcome != OutcomeRevoked {
		t.Fatalf("Rehearse(block) = %+v, %v; want revoked", r, err)
	}
	if r.ShapeLive {
		t.Fatal("Rehearse(block) on an empty table: ShapeLive = true, want false")
	}
	if r.Checks.Checks != 10 || r.Checks.Refused != 5 {
		t.Fatalf("Rehearse(block).Checks = %+v, want 5 of 10 refused", r.Checks)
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
	if got := n.Check(tokenOf("alice")).Status; got != revocation.Active {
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

	// Further dry runs take the block into account. A 90-day cutoff for alice promises no next login, as she is
	// blocked.
	r, err = n.Rehearse(revocation.Request{Match: m, ExpiresAt: n.Now() + 90*24*3600_000, IssuedBefore: n.Now()}, nil)
	if err != nil || r.ShapeLive {
		t.Errorf("Rehearse(cutoff for alice) = %+v, %v; want ShapeLive false", r, err)
	}
	if r.UsableAfter != 0 || !strings.Contains(noteKinds(r.Notes()), "still_blocked") {
		t.Errorf("Rehearse(cutoff for alice) = %+v, %v; want no UsableAfter, and still_blocked", r, r.Notes())
	}
	// A cutoff for bob does promise one.
	r, err = n.Rehearse(revocation.Request{Match: match(t, "sub=bob")}, nil)
	if err != nil || r.UsableAfter == 0 {
		t.Errorf("Rehearse(cutoff for bob) = %+v, %v; want a UsableAfter", r, err)
	}
	// The shape of the block is now in use, by one record.
	r, err = n.Rehearse(block, nil)
	if err != nil || !r.ShapeLive {
		t.Errorf("Rehearse(the block again) = %+v, %v; want ShapeLive true", r, err)
	}
	if r.ShapeRecords != 1 || r.ShapeRecordsEstimated {
		t.Errorf("Rehearse(the block again) = %+v, want an exact ShapeRecords of 1", r)
	}
	// An invalid request, with an expiry in 1970, gets its error.
	r, err = n.Rehearse(revocation.Request{Match: m, ExpiresAt: 1}, nil)
	if err == nil {
		t.Errorf("Rehearse(ExpiresAt 1) = %+v, want an error", r)
	}

	// When all shapes are in use, a dry run with a new shape is refused as the write would be.
	for i := range revocation.MaxLiveShapes {
		m, err := revocation.ParseMatch(fmt.Sprintf("iss=i,c%d=x", i))
		if err != nil {
			t.Fatalf("revocation.ParseMatch: %v", err)
		}
		requests := []revocation.Request{{Action: revocation.Block, Match: m}}
		if _, _, err := n.Write(t.Context(), requests, WriteOptions{}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
	if m, err = revocation.ParseMatch("iss=i,other=x"); err != nil {
		t.Fatalf("revocation.ParseMatch: %v", err)
	}
	newShape := revocation.Request{Action: revocation.Block, Match: m}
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
	if a := testing.AllocsPerRun(1000, func() { n.CheckFresh(c, CheckOptions{}) }); a != 0 {
		t.Errorf("CheckFresh allocates %v times, want 0", a)
	}

	// A dry run that blocks everybody counts the sample. It has the initial burst, and what the ticks have added since.
	blockAll := revocation.Plan{Revocations: []revocation.Revocation{{Class: revocation.ClassBlock}}}
	got := n.checkSampler.recent.Catch(blockAll, 0)
	if got.Checks < sampleBurst || got.Checks > 500 {
		t.Errorf("the sample has %d checks, want %d to 500", got.Checks, sampleBurst)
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
		n.CheckFresh(c, CheckOptions{})
	}
}
