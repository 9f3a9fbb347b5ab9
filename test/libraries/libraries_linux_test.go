//go:build long && nightly

package libraries_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNightlyLibraries is TestApplications for the libraries, with its faults and variables. It adds stalls of the
// applications and the restore of a backup. While a majority is healthy and reachable, no check of a good token fails,
// no logout fails, and no revoked token passes after its logout has returned, unless a restore has discarded that.
func TestNightlyLibraries(t *testing.T) {
	var s *applab.LibrarySite
	p := applab.NewPlan(t, append(slices.Clone(applab.Disruptions),
		applab.Disruption{Name: "stall", Inject: func(*applab.Site, []*harness.Member) bool { return s.Stall() }},
		applab.Disruption{Name: "restore", Inject: func(_ *applab.Site, victims []*harness.Member) bool {
			return s.Restore(victims[0])
		}},
	))
	s = applab.NewLibrarySite(t, p.Nodes, p.Seed)
	if slices.ContainsFunc(p.Disruptions, func(b applab.Disruption) bool { return b.Name == "upgrade/rolling" }) {
		s.Next = harness.Program(t, faultlab.NextTags)
	}

	// Before each disruption, some processes are moved to its first victim.
	s.StartLoad()
	rng := rand.New(rand.NewPCG(p.Seed, 0))
	counts, calls := s.RunPlan(p, rng, func() []*harness.Member {
		nodes := slices.Clone(s.Nodes)
		rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		for _, p := range s.Moving {
			s.Must(p.Open(s.URL(s.Near, nodes[0])))
		}
		time.Sleep(time.Second) // in which they fill their caches
		return nodes[:(len(nodes)-1)/2]
	})
	s.AwaitEnforced(rng)

	// A run with too few calls proves nothing.
	faults := int64(p.Rounds * len(p.Disruptions))
	gate := history.Gate{Acknowledged: 2 * faults, Checks: 100 * faults, Judged: 20 * (faults - 1)}
	if err := errors.Join(counts.Valid(gate), calls.Valid()); err != nil {
		t.Error(err)
	}
}
