//go:build long

package applications_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// newSite starts a cluster with Go clients in both modes, and a sidecar.
func newSite(t *testing.T, nodes int, seed uint64) *applab.Site {
	t.Helper()
	next := harness.Program(t, faultlab.NextTags)
	s := applab.FormSite(faultlab.NewNetworkOf(t, nodes, harness.Program(t, "faults"), true), seed, applab.AppStaleness)
	s.Next = next

	for i := range applab.FollowerCount {
		mode := replica.Full
		if i%6 == 0 {
			mode = replica.Filter
		}
		s.Follow(fmt.Sprint("app-", i+1), s.Near, mode)
	}
	s.Follow("remote-full", s.Remote, replica.Full)
	s.Follow("remote-filter", s.Remote, replica.Filter)
	s.Apps = append(s.Apps, &applab.Caller{Endpoint: s.StartSidecar(), Name: "sidecar"})
	return s
}

// TestApplications: applications survive what the cluster survives. Thirty followers and a sidecar check tokens
// and log users out, while one fault after another strikes a minority of the nodes. No check of a good token fails, no
// logout fails, and no token passes after its logout has returned, except at an application that reaches no quorum.
//
// A round has each fault once. REVOKD_NEMESIS_ROUNDS is the number of rounds (default 1), and REVOKD_NEMESIS_NODES that
// of the nodes (3). REVOKD_NEMESIS_SEED repeats the order of the faults, and REVOKD_NEMESIS_ONLY picks some of them.
// With REVOKD_NEMESIS_BALANCER=haproxy or caddy, the applications have only the address of that proxy.
func TestApplications(t *testing.T) {
	p := applab.NewPlan(t, applab.Disruptions)
	s := newSite(t, p.Nodes, p.Seed)
	rng := rand.New(rand.NewPCG(p.Seed, 0))
	s.AwaitHealthy()

	s.StartLoad()
	c, calls := s.RunPlan(p, rng, s.Busiest)
	s.AwaitEnforced(rng)
	s.Until("one node lists all followers", s.ListsFollowers)

	// A run with too few calls proves nothing.
	faults := int64(p.Rounds * len(p.Disruptions))
	gate := history.Gate{
		Acknowledged: 10 * faults, Checks: 500 * faults, Judged: 200 * (faults - 1), Strict: 100 * faults,
	}
	if err := errors.Join(c.Valid(gate), calls.Valid()); err != nil {
		t.Error(err)
	}
}
