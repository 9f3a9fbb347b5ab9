//go:build long

package operations_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// Two clusters with the same keys merge when they meet. Each names the other's nodes, until the steps of "Two clusters
// have merged" in docs/operations/monitor.md have separated them.
func TestMergedClustersAreReportedUntilSeparated(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	staging := []string{"s4", "s5", "s6"}
	m.Join = []string{m.GossipAddr("s4"), m.GossipAddr("s5"), m.GossipAddr("s6")}
	for _, name := range staging {
		m.Start(name, "--bootstrap-expect", "3")
	}
	m.Until("staging has its voters", func() error {
		_, err := m.Try("revoke", "--jti", "944be07fc1f90ae7", "--ack", "all", "--addr", m.APIAddr("s4"))
		return err
	})

	// awaitHealth waits until a node names exactly these strangers.
	awaitHealth := func(name, strangers string) {
		t.Helper()
		m.Until(name+" names the strangers "+strangers, func() error {
			out, _ := m.Try("status", "--addr", m.APIAddr(name))
			_, got, _ := strings.Cut(out, "hit the users of both: ")
			got, _, _ = strings.Cut(got, ":")
			if got != strangers {
				return fmt.Errorf("its status is %s", out)
			}
			return nil
		})
	}
	awaitHealth("n1", "")

	m.Must("join", m.GossipAddr("n1"), "--addr", m.APIAddr("s4"))
	awaitHealth("n1", "s4, s5, s6")
	awaitHealth("s5", "n1, n2, n3")

	m.Kill(staging...)
	awaitHealth("n1", "")
	for _, name := range staging {
		m.Until(name+" is forgotten", func() error { // each node must first notice that it is down
			if out, err := m.Try("members", "forget", name, "--addr", m.APIAddr("n1")); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	if out := m.Must("members", "--addr", m.APIAddr("n2")); strings.Count(out, " left ") != len(staging) {
		t.Errorf("revokd members prints %s, want that the nodes of staging have left", out)
	}
	m.Must("revoke", "--jti", "7c9e6679742540de", "--ack", "all", "--addr", m.APIAddr("n1"))
}
