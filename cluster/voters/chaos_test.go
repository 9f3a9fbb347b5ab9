package voters

import (
	"flag"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

var seeds = flag.Int("voters.seeds", 0, "simulated histories (0: 10; 100 in a full sweep; 300 with the tag long)")

var firstSeed = flag.Uint64("voters.from", 0, "the first seed")

// In random histories of faults, lost disks and concurrent proposals, no guarantee is violated. When the faults end,
// all nodes agree on one list and can change it again. histories_test.go has scripted versions of the failures that
// this test has found.
func TestRandomFaultsViolateNoGuarantee(t *testing.T) {
	t.Parallel()
	n := *seeds
	if n == 0 {
		n = sweep.Size(t, sampleSeeds, fullSeeds)
	}

	var completed, stuck, changes, acked int
	for i := range uint64(n) {
		seed := *firstSeed + i
		s := chaos(seed, noRuleDisabled)
		if len(s.errs) > 0 {
			t.Fatalf("seed %d: violations during the faults = %v, want none", seed, s.errs)
		}

		// End the faults. Within 20 s of simulated time, all nodes must come to know the same list.
		s.runWithoutFaults(20_000)
		if len(s.errs) > 0 {
			t.Fatalf("seed %d: violations after the faults = %v, want none", seed, s.errs)
		}
		hasList := func(name string) bool { return !s.nodes[name].m.Config().IsZero() }
		if len(s.decided) > 0 && !slices.ContainsFunc(s.names, hasList) {
			continue // every directory that held a list was lost
		}
		c, err := s.agreedConfig(s.names...)
		if err != nil {
			t.Fatalf("seed %d: %v, want the same list", seed, err)
		}
		changes += len(s.decided)
		acked += len(s.acked)

		// A list that has lost its majority needs an operator.
		if !c.IsZero() && s.tooFew(c) {
			stuck++
			s.acceptLoss(c)
			s.runWithoutFaults(20_000)
			c, err = s.agreedConfig(s.names...)
			if err != nil || len(s.errs) > 0 {
				t.Fatalf("seed %d, after AcceptLoss: %v, violations: %v; want no errors", seed, err, s.errs)
			}
			if c.Losses != 1 {
				t.Fatalf("seed %d: list after AcceptLoss = %v, want 1 accepted loss", seed, c)
			}
		}

		// Every voter votes again.
		if c.IsZero() {
			t.Fatalf("seed %d: the nodes have no list, want one", seed)
		}
		for _, v := range c.Voters {
			n := s.nodes[v.Name]
			votes := !v.Silent && n.inc == v.Incarnation
			if !votes || !n.m.Status().Settled {
				t.Fatalf("seed %d: %s: Status() = %+v, want a voter of a settled %v", seed, v.Name, n.m.Status(), c)
			}
		}

		// Each node proposes to add the next node as a voter, and all proposals succeed. The ID 1<<40 is one that the
		// random history has not used.
		for i, name := range s.names {
			next := s.names[(i+1)%len(s.names)]
			s.step(s.nodes[name], Propose{ID: 1 << 40, Op: Add, Name: next, Until: s.now + 15_000})
		}
		s.runWithoutFaults(15_000)
		for _, name := range s.names {
			if err, ok := s.nodes[name].results[1<<40]; err != nil || !ok {
				t.Fatalf("seed %d: %s: result of Add = %v (answered: %t), want nil; violations: %v; status: %+v",
					seed, name, err, ok, s.errs, s.nodes[name].m.Status())
			}
		}
		completed++
	}

	// Guard against histories in which too little happens to prove anything.
	t.Logf("%d histories: %d went on, %d after an accepted loss; %d configurations, %d acknowledged writes",
		n, completed, stuck, changes, acked)
	if completed < n/2 || changes < 2*n || acked < 10*n {
		t.Errorf("%d complete histories, %d configurations and %d writes; want at least %d, %d and %d",
			completed, changes, acked, n/2, 2*n, 10*n)
	}
}

// acceptLoss plays the operator: on a surviving voter, it accepts the loss of the voters that are silent or wiped.
func (s *simulation) acceptLoss(c Config) {
	var gone, left []string
	for _, v := range c.Voters {
		if !v.Silent && s.nodes[v.Name].inc == v.Incarnation {
			left = append(left, v.Name)
		} else {
			gone = append(gone, v.Name)
		}
	}
	if len(left) == 0 {
		left = gone
	}

	clear(s.acked)
	s.step(s.nodes[left[0]], AcceptLoss{ID: 1 << 41, Names: gone})
	if err := s.nodes[left[0]].results[1<<41]; err != nil {
		s.failf("accept-loss on %s: %v", left[0], err)
	}
}

// tooFew reports whether c has lost its majority, so that only AcceptLoss can change it.
func (s *simulation) tooFew(c Config) bool {
	voting, deciding := 0, 0
	for _, v := range c.Voters {
		if s.nodes[v.Name].inc == v.Incarnation {
			deciding++
			if !v.Silent {
				voting++
			}
		}
	}
	return deciding < c.Majority() || voting < c.Majority()
}
