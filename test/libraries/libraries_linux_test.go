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
// no logout fails, and no revoked token passes later than libraryBound, unless a restore has discarded its revocation.
func TestNightlyLibraries(t *testing.T) {
	var s *applab.LibrarySite
	p := applab.NewProgramme(t, append(slices.Clone(applab.Setbacks),
		applab.Setback{Name: "stall", Strike: func(*applab.Site, []*harness.Member) bool { return s.Stall() }},
		applab.Setback{Name: "restore", Strike: func(_ *applab.Site, victims []*harness.Member) bool {
			return s.Restore(victims[0])
		}},
	))
	s = applab.NewLibrarySite(t, p.Nodes, p.Seed)
	if slices.ContainsFunc(p.Setbacks, func(b applab.Setback) bool { return b.Name == "upgrade/rolling" }) {
		s.Next = harness.Program(t, faultlab.NextTags)
	}
	s.StartLoad()
	rng := rand.New(rand.NewPCG(p.Seed, 0))
	counts, calls := s.Endure(p, rng, func() []*harness.Member {
		nodes := slices.Clone(s.Nodes)
		rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		for _, p := range s.Moving {
			s.Must(p.Open(s.URL(s.Near, nodes[0])))
		}
		time.Sleep(time.Second) // in which they fill their caches
		return nodes[:(len(nodes)-1)/2]
	})
	s.Enforce(rng)
	faults := int64(p.Rounds * len(p.Setbacks))
	gate := history.Gate{Acknowledged: 2 * faults, Checks: 100 * faults, Judged: 20 * (faults - 1)}
	if err := errors.Join(counts.Valid(gate), calls.Valid()); err != nil {
		t.Error(err)
	}
}
