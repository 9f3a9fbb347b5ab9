package sim

import (
	"cmp"
	"flag"
	"runtime/debug"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

var seeds = flag.Uint64("seeds", 0,
	"how many seeds TestGuaranteesHoldUnderRandomFaults runs (0: 4; 15 in a full sweep; 40 with the tag long)")

// clientsBySeed is the value of Options.Clients with which Seeded chooses the number of clients.
const clientsBySeed = -1

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the simulations make much garbage on a small heap
	m.Run()
}

func seedCount(t *testing.T) uint64 {
	return cmp.Or(*seeds, sweep.Size[uint64](t, sampleSeeds, fullSeeds))
}

// Clusters of up to 9 nodes keep all guarantees under random writes and faults.
func TestGuaranteesHoldUnderRandomFaults(t *testing.T) {
	t.Parallel()
	n := seedCount(t)
	var total Result
	for seed := uint64(1); seed <= n; seed++ {
		r := Run(Seeded(seed, Options{Clients: clientsBySeed}))
		total.Add(&r)
		if len(r.Failures) > 0 {
			t.Fatalf("Run(seed %d) failed with %q, want no failures\n"+
				"again with: go run ./cluster/replication/internal/simrun -seed %d", seed, r.Failures, seed)
		}
	}
	t.Log(total)
	if total.Repaired > 0 {
		t.Errorf("Repaired = %d, want 0, because no fault of these runs needs anti-entropy", total.Repaired)
	}

	// The runs prove something only if each kind of fault and of recovery has occurred.
	wantAtLeast(t, "Crashes", total.Crashes, n)
	wantAtLeast(t, "Wipes", total.Wipes, 1)
	wantAtLeast(t, "Rolls", total.Rolls, n/2)
	wantAtLeast(t, "Refusals", total.Refusals, n)
	wantAtLeast(t, "Scans", total.Scans, n)
	wantAtLeast(t, "Reissued", total.Reissued, n)
	wantAtLeast(t, "Checked", total.Checked, 100*n)
	wantAtLeast(t, "Quorum", total.Quorum, 10*n)
	wantAtLeast(t, "Cuts", total.Cuts, n)
	wantAtLeast(t, "Pauses", total.Pauses, n/2)
	wantAtLeast(t, "Steps", total.Steps, n/5)
	wantAtLeast(t, "Pulls", total.Pulls, n)
	wantAtLeast(t, "Unsynced", total.Unsynced, n)
	wantAtLeast(t, "InPull", total.InPull, n/5)
	wantAtLeast(t, "InScan", total.InScan, 1)
	wantAtLeast(t, "Hangs", total.Hangs, 1)
	wantAtLeast(t, "Refused", total.Refused, 1)
	wantAtLeast(t, "Upgraded", total.Upgraded, 1)
	wantAtLeast(t, "Retries", total.Retries, n)
	wantAtLeast(t, "Gossiped", total.Gossiped, n)
	wantAtLeast(t, "Forged", total.Forged, n)
}

// Whoever holds a lease has every write that has returned, and leases delay writes no longer than they must.
func TestLeasesHoldUnderRandomFaults(t *testing.T) {
	t.Parallel()
	n := seedCount(t)
	var total Result
	for seed := uint64(1); seed <= n; seed++ {
		r := RunLeases(seed)
		total.Add(&r)
		if len(r.Failures) > 0 {
			t.Fatalf("RunLeases(seed %d) failed with %q, want no failures\n"+
				"again with: go run ./cluster/replication/internal/simrun -seed %d", seed, r.Failures, seed)
		}
	}
	t.Log(total)

	// The runs prove something only if writes have waited for leases, and each kind of fault has occurred.
	wantAtLeast(t, "Approved", total.Approved, 100*n)
	wantAtLeast(t, "Delayed", total.Delayed, 10*n)
	wantAtLeast(t, "Short", total.Short, 100*n)
	wantAtLeast(t, "Withheld", total.Withheld, 10*n)
	wantAtLeast(t, "Current", total.Current, 1000*n)
	wantAtLeast(t, "Reads", total.Reads, n)
	wantAtLeast(t, "Resigns", total.Resigns, n)
	wantAtLeast(t, "Changes", total.Changes, n)
	wantAtLeast(t, "Rolls", total.Rolls, 1)
	wantAtLeast(t, "Crashes", total.Crashes, n)
	wantAtLeast(t, "Cuts", total.Cuts, n)
	wantAtLeast(t, "Pauses", total.Pauses, n)
	wantAtLeast(t, "Steps", total.Steps, 1)
}

func wantAtLeast[T int | uint64](t *testing.T, counter string, got T, want uint64) {
	t.Helper()
	if uint64(got) < want {
		t.Errorf("Result.%s = %d over all seeds, want at least %d", counter, got, want)
	}
}

// With an authenticated node that sends forged messages, the honest nodes enforce its quota, refuse implausible
// records, and end up with every acknowledged write.
func TestHonestNodesSurviveRandomRogue(t *testing.T) {
	t.Parallel()
	n := seedCount(t) / 2
	var total Result
	for seed := uint64(1); seed <= n; seed++ {
		r := Run(Seeded(seed, Options{Clients: clientsBySeed, Rogue: true}))
		total.Add(&r)
		if len(r.Failures) > 0 {
			t.Fatalf("Run(seed %d) failed with %q, want no failures\n"+
				"again with: go run ./cluster/replication/internal/simrun -rogue -seed %d", seed, r.Failures, seed)
		}
	}
	t.Log(total)

	// The runs prove something only if faults, recoveries and writes have occurred.
	wantAtLeast(t, "Crashes", total.Crashes, n)
	wantAtLeast(t, "Cuts", total.Cuts, n)
	wantAtLeast(t, "Scans", total.Scans, n)
	wantAtLeast(t, "Pulls", total.Pulls, n)
	wantAtLeast(t, "Quorum", total.Quorum, 10*n)
}

// The simulation is deterministic: the same seed gives the same trace, and another seed gives another.
func TestSameSeedSameTrace(t *testing.T) {
	t.Parallel()
	for seed := range sweep.Size[uint64](t, 1, 4) {
		a, b := Run(Seeded(seed, Options{Clients: 2, For: 600 * time.Millisecond})),
			Run(Seeded(seed, Options{Clients: 2, For: 600 * time.Millisecond}))
		if a.Trace != b.Trace || a.Events != b.Events || a.Bytes != b.Bytes {
			t.Fatalf("the second Run(seed %d) = %v, want %v", seed, b, a)
		}
		if a, b := RunLeases(seed), RunLeases(seed); a.Trace != b.Trace {
			t.Fatalf("the second RunLeases(seed %d) = %v, want %v", seed, b, a)
		}
		if other := Run(Seeded(seed+100, Options{Clients: 2, For: 600 * time.Millisecond})); other.Trace == a.Trace {
			t.Fatalf("Run(seed %d) has the trace %x of seed %d, want another", seed+100, other.Trace, seed)
		}
	}
}

// RunSpread delivers every record in small clusters too, or it would report a failure. It runs without voters, so no
// write is acknowledged.
func TestRecordsReachAllNodesInSmallClusters(t *testing.T) {
	t.Parallel()
	const seed, records = 1, 100
	for _, nodes := range []int{3, 5, 6, 8} {
		if s := RunSpread(seed, nodes, records); len(s.Failures) > 0 || s.Quorum > 0 {
			t.Errorf("RunSpread(%d nodes) has Quorum = %d, Failures = %q; want 0, none", nodes, s.Quorum, s.Failures)
		}
	}
}

// In a large cluster with one link in ten dead, every record reaches every node, in 99 % of the cases within 20 ms.
func TestRecordsSpreadFastInLargeCluster(t *testing.T) {
	t.Parallel()
	large := sweep.Size(t, sampleNodes, fullNodes)
	const seed, records = 1, 500
	a := RunSpread(seed, large, records)
	t.Logf("p50 %v, p99 %v, most %v; %d of %d links dead; %v", a.P50, a.P99, a.Max, a.Dead, a.Links, a.Result)
	if len(a.Failures) > 0 || a.Dead == 0 {
		t.Fatalf("RunSpread has Failures = %q and %d dead links, want none and some", a.Failures, a.Dead)
	}
	if a.P99 > 20*time.Millisecond { // of virtual time
		t.Errorf("RunSpread has P99 = %v, want at most 20ms", a.P99)
	}

	// The run must be reproducible.
	if b := RunSpread(seed, large, records); b.Trace != a.Trace {
		t.Errorf("the second RunSpread has Trace = %x, want %x", b.Trace, a.Trace)
	}
}
