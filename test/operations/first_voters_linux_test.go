//go:build long

package operations_test

import (
	"fmt"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// loseTwo forms a cluster that has revoked the token "gone", stops it, and deletes the data of two voters.
func loseTwo(m *harness.Machines, start func(name string)) {
	m.Helper()
	for _, name := range []string{"n1", "n2", "n3"} {
		start(name)
	}
	m.Until("a revocation is acknowledged by all", func() error {
		all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
		return harness.Revoke(m.Context(), m.API("n3"), "gone", all)
	})
	m.Kill("n1", "n2", "n3")
	m.LoseData("n1", "n2")
}

// awaitHealth waits until the answer of /readyz contains a text.
func awaitHealth(m *harness.Machines, name, text string) {
	m.Helper()
	m.Until(name+" says "+text, func() error {
		if _, answer := m.Readiness(name); !strings.Contains(answer, text) {
			return fmt.Errorf("it says %s", answer)
		}
		return nil
	})
}

// Two voters have lost their disks, the third is down, and an empty fourth node starts. With --bootstrap-expect the
// three empty nodes form a new cluster and accept a revoked token. With --first-voters they answer Unknown.
func TestFirstVoters(t *testing.T) {
	t.Parallel()
	t.Run("a count accepts the revoked token", func(t *testing.T) { // the risk that the manual describes
		m := harness.NewMachines(t)
		start := func(name string) { m.Start(name, "--bootstrap-expect", "3") }
		loseTwo(m, start)
		for _, name := range []string{"n1", "n2", "n4"} {
			start(name)
		}
		m.Until("a new cluster forms", func() error {
			return harness.ExpectVerdict(t.Context(), m.API("n1"), "gone", revokdv1.Verdict_VERDICT_ACTIVE)
		})
	})

	for _, c := range []struct {
		name, fourth string
		flags        []string // of the fourth node
	}{
		{"the same flag on all", "n4", []string{"--first-voters", "n1,n2,n3"}},
		{"the fourth counts, and its name lets it propose", "m4", []string{"--bootstrap-expect", "3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := harness.NewMachines(t)
			start := func(name string) { m.Start(name, "--first-voters", "n1,n2,n3") }
			loseTwo(m, start)
			start("n1")
			start("n2")
			m.Start(c.fourth, c.flags...)
			m.Until("the three are connected", func() error {
				for _, name := range []string{"n1", "n2", c.fourth} {
					if out := m.Must("status", "--addr", m.At(name)+":7950"); !strings.Contains(out, "2 nodes") {
						return fmt.Errorf("%s", out)
					}
				}
				return nil
			})

			// Without n3 they form no cluster.
			awaitHealth(m, "n1", "all first voters are needed, and these are missing: n3")
			awaitHealth(m, "n1", "2 nodes are seen, 3 are expected")
			for _, name := range []string{"n1", "n2", c.fourth} {
				err := harness.ExpectVerdict(t.Context(), m.API(name), "gone", revokdv1.Verdict_VERDICT_UNKNOWN)
				if err != nil {
					t.Errorf("check at %s while n3 is down: %v", name, err)
				}
			}

			// n3 still has the revocation. The cluster answers again once the operator accepts the loss.
			start("n3")
			awaitHealth(m, "n3", "n2 has lost the data that it voted with")
			m.Must("voters", "accept-loss", "n1", "n2", "--yes", "--addr", m.At("n3")+":7950")
			m.AwaitAnswers("n1", "n2", "n3", c.fourth)
		})
	}
}
