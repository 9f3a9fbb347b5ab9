//go:build long

package compat_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedApplications: a rolling upgrade of the nodes fails no call of an application, whether it uses the
// promised release or today's. All see each write that has returned throughout, whichever node has taken it.
func TestPromisedApplications(t *testing.T) {
	old, today := harness.PromisedProgram(t, ""), harness.Program(t, "")
	s := applab.FormSite(faultlab.NewNetworkOf(t, 3, old, false), 1, applab.AppStaleness)
	for i := range 3 {
		s.Follow(fmt.Sprint("full-", i), s.Near, replica.Full)
		s.Follow(fmt.Sprint("filter-", i), s.Near, replica.Filter)
	}
	s.Apps = append(s.Apps,
		&applab.Caller{Endpoint: s.StartSidecarOf(today), Name: "sidecar"},
		&applab.Caller{Endpoint: s.StartSidecarOf(old), Name: "old-sidecar"})
	s.AwaitHealthy()
	s.StartLoad()

	upgrade := applab.Disruption{Name: "upgrade/rolling", Inject: func(s *applab.Site, nodes []*harness.Member) bool {
		revokeAtEachNode(s)
		for _, m := range nodes {
			if !s.Replace(m, today) {
				return false
			}
			s.AwaitHealthy()
			revokeAtEachNode(s)
		}
		return true
	}}
	p := applab.Plan{Seed: s.Seed, Rounds: 1, Nodes: 3, Disruptions: []applab.Disruption{upgrade}}
	rng := rand.New(rand.NewPCG(s.Seed, 0))
	c, calls := s.RunPlan(p, rng, func() []*harness.Member { return s.Nodes })
	s.AwaitEnforced(rng)
	if err := errors.Join(c.Valid(history.Gate{Acknowledged: 500, Strict: 3000}), calls.Valid()); err != nil {
		t.Error(err)
	}
}

// revokeAtEachNode revokes tokens at each node in turn. All applications check each one as soon as that has returned.
func revokeAtEachNode(s *applab.Site) {
	s.T.Helper()
	for i := range 150 {
		m := s.Nodes[i%len(s.Nodes)]
		mk := s.Attempt("jti", fmt.Sprint("at-", m.Name, "-", s.Judge.Now()), s.Judge.Now()+time.Hour/2)
		if _, err := s.Revoke(s.T.Context(), m, mk.ID, nil); err != nil {
			s.T.Fatalf("Revoke at %s: %v", m.Name, err)
		}
		s.Judge.End(mk.Revocation, history.Quorum)

		var checking sync.WaitGroup
		for _, a := range s.Apps {
			checking.Go(func() { s.CheckMark(a, mk) })
		}
		checking.Wait()
	}
}
