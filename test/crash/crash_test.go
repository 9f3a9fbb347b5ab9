//go:build unix

package crash_test

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/test/internal/harness"
)

// crashLoop repeatedly kills a node under load, at a random moment after its first acknowledgement, and sometimes while
// it starts. It returns how many acknowledged revocations the node forgot. With untilLoss it returns at the first loss.
// A node with a control file is also made to lose writes that it enforces but has not acknowledged.
func crashLoop(t *testing.T, n *harness.Node, rounds int, seed uint64, untilLoss bool) (forgotten int) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 0))
	var all []harness.Entry
	var killsDuringWrites, killsWithLoss, checks, pauses int

	// A few short rounds can acknowledge too little to prove anything, so the run goes on until it has enough.
	for round := 0; round < rounds || len(all) < 20*rounds && round < 10*rounds; round++ {
		if random.IntN(4) == 0 {
			n.KillAtStart(t, time.Duration(random.Int64N(int64(30*time.Millisecond))))
		}
		p, api := n.Start(t)
		h := harness.NewLedger(round)
		written := make(chan error, 1)
		go func() { written <- h.Write(t.Context(), api) }()
		select {
		case <-h.First:
		case err := <-written:
			t.Fatalf("round %d: the writers ended before anything was acknowledged: %v", round, err)
		case <-time.After(harness.Patience):
			t.Fatalf("round %d: nothing is acknowledged", round)
		}

		if round%20 == 0 {
			pauses += pause(t, p)
		}
		time.Sleep(time.Duration(random.Int64N(int64(60 * time.Millisecond)))) // randomizes the moment of the kill
		var enforced []harness.Entry
		if n.Control != "" {
			n.Fault(t, "disk=hang-write")
			enforced = h.Enforced(t, api)
		}
		p.Kill()
		if n.Control != "" {
			n.Fault(t, "")
		}

		if err := <-written; err != nil {
			t.Fatalf("round %d: %v; log:\n%s", round, err, p.Stderr())
		}
		if int(h.Next.Load()) > len(h.Acked) {
			killsDuringWrites++
		}
		all = append(all, h.Acked...)

		// After a restart, check all revocations of this round and a sample of the earlier ones.
		questions := slices.Clone(h.Acked)
		for range min(2000, len(all)) {
			questions = append(questions, all[random.IntN(len(all))])
		}
		p, api = n.Start(t)
		missing := harness.Lost(t, api, questions)
		if len(harness.Lost(t, api, enforced)) > 0 {
			killsWithLoss++
		}
		checks += len(questions)
		harness.ExpectUnsentActive(t, api, round)
		forgotten += len(missing)
		if forgotten > 0 && untilLoss {
			return forgotten
		}
		if len(missing) > 0 {
			t.Errorf("round %d (seed %d): %d acknowledged revocations were forgotten, the first %s", round, seed, len(missing), missing[0].ID())
		}
		p.Kill()
	}

	p, api := n.Start(t)
	forgotten += len(harness.Lost(t, api, all))
	p.Kill()
	checks += len(all)

	// A second kill in each round hits nothing that is being written, and does not count.
	harness.SaveReport(t, history.Report{Seed: seed, Nodes: 1, Rounds: rounds, Counts: history.Counts{
		Acknowledged: int64(len(all)), Checks: int64(checks), Judged: int64(checks), Faults: map[string]int{"kill": rounds, "pause": pauses}, Broken: map[history.Kind]int{history.Lost: forgotten},
	}})
	t.Logf("%d rounds, %d kills with writes under way, %d acknowledged revocations, %d forgotten; seed %d",
		rounds, killsDuringWrites, len(all), forgotten, seed)

	// A run that did nothing proves nothing.
	if killsDuringWrites < rounds/2 || len(all) < 20*rounds {
		t.Errorf("invalid run: %d of %d kills hit writes, %d revocations were acknowledged; want half and %d",
			killsDuringWrites, rounds, len(all), 20*rounds)
	}
	if n.Control != "" && killsWithLoss < rounds/2 {
		t.Errorf("invalid run: %d of %d kills lost enforced writes, want at least half", killsWithLoss, rounds)
	}
	return forgotten
}

// pause stops a process for a second. It returns 1 if /proc showed it as stopped, and otherwise 0.
func pause(t *testing.T, p *agentproc.Process) int {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // the length of the pause
	stopped := harness.IsStopped(p.Pid())
	if err := p.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if !stopped {
		return 0
	}
	return 1
}

// crashSeed returns the seed for the moments of the kills: REVOKD_CRASH_SEED, or else the time.
func crashSeed(t *testing.T) uint64 {
	t.Helper()
	text := os.Getenv("REVOKD_CRASH_SEED")
	if text == "" {
		return uint64(time.Now().UnixNano())
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatal("REVOKD_CRASH_SEED: want a number")
	}
	return seed
}

// TestCrashLoop kills a node as often as REVOKD_CRASH_ROUNDS says (default 3, and 10 in a full sweep): no
// acknowledged revocation is forgotten.
func TestCrashLoop(t *testing.T) {
	t.Parallel()
	rounds := harness.FromEnv(t, "REVOKD_CRASH_ROUNDS", sweep.Size(t, 3, 10))
	if forgotten := crashLoop(t, harness.NewNode(t, ""), rounds, crashSeed(t), false); forgotten != 0 {
		t.Errorf("%d acknowledged revocations were forgotten", forgotten)
	}
}

// TestTerminateUnderLoad: SIGTERM ends a node under load with exit code 0, and nothing that it acknowledged is lost.
func TestTerminateUnderLoad(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	h.Ends = true
	written := make(chan error, 1)
	go func() { written <- h.Write(t.Context(), api) }()
	<-h.First
	time.Sleep(50 * time.Millisecond) // load before the signal

	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	code, err := p.Wait(ctx)
	if err != nil || code != 0 {
		t.Errorf("Wait after SIGTERM = %d, %v; want exit code 0; log:\n%s", code, err, p.Stderr())
	}
	if err := <-written; err != nil {
		t.Error(err)
	}

	_, api = n.Start(t)
	if missing := harness.Lost(t, api, h.Acked); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged revocations were forgotten", len(missing), len(h.Acked))
	}
	t.Logf("%d acknowledged", len(h.Acked))
}
