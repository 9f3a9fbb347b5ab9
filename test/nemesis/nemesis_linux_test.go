//go:build long

package nemesis_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNemesis: concurrent faults in a cluster under load break no guarantee, and the cluster recovers after each round.
// A run of 8 or more rounds also fails if too few faults of the main kinds took effect.
//
// These variables control it:
//   - REVOKD_NEMESIS_ROUNDS: the number of rounds (default 2).
//   - REVOKD_NEMESIS_NODES: the number of nodes (3).
//   - REVOKD_NEMESIS_SEED: the seed that chooses the faults (random).
//   - REVOKD_NEMESIS_RATE: the records a second that are written in bulk (2000).
//   - REVOKD_NEMESIS_ONLY: names from [faultlab.Deck], separated by commas (all).
//   - REVOKD_NEMESIS_SECRET=1: the nodes have a cluster secret, which the faults reload and gossip-key change.
func TestNemesis(t *testing.T) {
	seed := uint64(harness.FromEnv(t, "REVOKD_NEMESIS_SEED", int(time.Now().UnixNano())))
	rounds := harness.FromEnv(t, "REVOKD_NEMESIS_ROUNDS", 2)
	nodes := harness.FromEnv(t, "REVOKD_NEMESIS_NODES", 3)
	rate := harness.FromEnv(t, "REVOKD_NEMESIS_RATE", 2000)
	only := os.Getenv("REVOKD_NEMESIS_ONLY")
	t.Logf("REVOKD_NEMESIS_SEED=%d REVOKD_NEMESIS_ROUNDS=%d REVOKD_NEMESIS_NODES=%d REVOKD_NEMESIS_RATE=%d",
		seed, rounds, nodes, rate)

	behind := faultlab.LagAfterStart
	if only == "" || strings.Contains(only, "clock") {
		behind = -slices.Min(faultlab.ClockShifts)
	}
	tr := faultlab.NewTrial(t, nodes, harness.Program(t, "faults"), seed, behind)
	tr.Next = harness.Program(t, faultlab.NextTags)
	rng := rand.New(rand.NewPCG(seed, 0))
	tr.StartLoad(rate)
	defer func() {
		if t.Failed() {
			for _, m := range tr.Running() {
				t.Logf("%s:\n%s", m.Name, harness.Tail(m.Proc.Stderr()))
			}
		}
	}()
	defer tr.StopLoad()

	time.Sleep(2 * time.Second) // load before the first fault
	tr.Settle("0", rng)
	base := tr.TotalFootprint()

	// Each round draws three to eight faults from a shuffled deck.
	var cards []int
	for round := range rounds {
		n := 3 + rng.IntN(6)
		for len(cards) < n {
			for c := range faultlab.Deck {
				for range faultlab.Deck[c].Times {
					if only == "" || slices.Contains(strings.Split(only, ","), faultlab.Deck[c].Name) {
						cards = append(cards, c)
					}
				}
			}
			rng.Shuffle(len(cards), func(i, j int) { cards[i], cards[j] = cards[j], cards[i] })
		}
		tr.Round(rng, cards[:n], 10*time.Second)
		cards = cards[n:]

		// The cluster recovers and has leaked nothing.
		tr.Settle(fmt.Sprint(round+1), rng)
		tr.Faults.Mu.Lock()
		tr.DataLost = false
		tr.Faults.Mu.Unlock()
		for _, m := range tr.Nodes {
			tr.CheckMemory(m, tr.Footprint(m))
		}
		tr.AwaitFootprint(base)
		if violations := tr.Judge.Violations(); len(violations) > 0 || t.Failed() {
			break
		}
	}

	// Check every revocation of the run, and judge the history.
	tr.StopLoad()
	tr.Settle("end", rng)
	tr.Mu.RLock()
	all := slices.Clone(tr.Marks)
	tr.Mu.RUnlock()
	tr.CheckFinal(all)
	tr.AwaitFootprint(base)
	c := tr.Judge.Counts()
	for _, v := range tr.Judge.Violations() {
		t.Errorf("the history breaks a guarantee: %v", v)
	}
	if len(c.Broken) > 0 {
		t.Errorf("broken promises: %v, want none", c.Broken)
	}

	t.Logf("%d revocations acknowledged by a majority, %d unsure, %d refused; %d checks, %d unknown, "+
		"%d could have shown a loss; faults %v",
		c.Acknowledged, c.Unsure, c.Refused, c.Checks, c.Unknown, c.Judged, faultlab.FormatCounts(c.Faults))
	t.Logf("what a majority had acknowledged was still called active for p50 %s, p95 %s, p99 %s, p99.9 %s, "+
		"at most %s, while nodes and links failed", c.Delay.P50, c.Delay.P95, c.Delay.P99, c.Delay.P999, c.Delay.Max)
	t.Log(c.Strictness)
	harness.SaveReport(t, history.Report{
		Seed: seed, Nodes: nodes, Rounds: rounds, Seconds: int(tr.Judge.Now().Seconds()), Counts: c,
	})
	tr.StopAndCompare(-1)

	// A run with too little load or too few effective faults proves nothing.
	gate := history.Gate{
		Acknowledged: 1000 * int64(rounds), Checks: 100_000 * int64(rounds), Judged: 10_000 * int64(rounds),
		Strict: 10_000 * int64(rounds),
	}
	if rounds >= 8 && only == "" {
		gate.Faults = map[string]int{
			"kill": rounds / 4, "pause": rounds / 3, "partition/isolate": 1, "partition/oneway": 1,
			"clock": rounds / 6, "disk": rounds / 6, "disk/lost-write": rounds / 20,
		}
	} else if strings.Contains(only, "disk/lost-write") {
		gate.Faults = map[string]int{"disk/lost-write": 1}
	}
	if err := c.Valid(gate); err != nil {
		t.Error(err)
	}
}
