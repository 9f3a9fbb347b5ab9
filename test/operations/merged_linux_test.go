//go:build long

package operations_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

var staging = []string{"s4", "s5", "s6"}

// formStaging forms a second cluster with the same keys.
func formStaging(m *harness.Machines) {
	m.Join = []string{m.GossipAddr("s4"), m.GossipAddr("s5"), m.GossipAddr("s6")}
	for _, name := range staging {
		m.Start(name, "--bootstrap-expect", "3")
	}
	m.Until("staging has its voters", func() error {
		_, err := m.Try("revoke", "--jti", "944be07fc1f90ae7", "--ack", "all", "--addr", m.APIAddr("s4"))
		return err
	})
}

// "revokd join" merges two clusters with the same keys. Each names the other's nodes, until the steps of "Two clusters
// have merged" in docs/operations/monitor.md have separated them.
func TestMergedClustersAreReportedUntilSeparated(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	formStaging(m)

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

// Staging has production's keys, and still names an address that a new node of production gets. Its revocations stay
// where they are.
func TestReusedAddressMergesNoClusters(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	production := m.Join
	formStaging(m)

	m.Kill("s6")
	m.Join = production
	m.Start("n6")
	m.AwaitAnswers("n6")
	m.Until("staging has met the new node", func() error {
		if log := m.Procs["s4"].Stderr(); !strings.Contains(log, "it follows other voters") {
			return errors.New("s4 has logged no refusal")
		}
		return nil
	})

	m.Must("revoke", "--jti", "good", "--addr", m.APIAddr("s4"))
	time.Sleep(10 * time.Second) // for several rounds of joining and dialing
	m.AwaitAnswers("n1", "n6")
	// A node that was met before it had announced its voters is listed as having left.
	for name, others := range map[string]string{"n1": `s\d`, "n6": `s\d`, "s4": `n\d`} {
		out := m.Must("members", "--addr", m.APIAddr(name))
		for _, line := range regexp.MustCompile(`(?m)^`+others+`\b.*`).FindAllString(out, -1) {
			if !strings.Contains(line, " left ") {
				t.Errorf("revokd members prints %s at %s, want no member of the other cluster", out, name)
			}
		}
	}
}

// A cluster has grown from one node, which is still the only seed and is told to form a cluster of one. With a new disk
// it must not stay a cluster of its own, also if the others have restarted since it left.
func TestFirstNodeWithNewDiskIsRefilled(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	if err := m.Procs["n1"].Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	m.Until("n1 has left", func() error {
		for _, name := range []string{"n2", "n3"} {
			if out := m.Must("members", "--addr", m.APIAddr(name)); !strings.Contains(out, " left ") {
				return fmt.Errorf("the members of %s are %s", name, out)
			}
		}
		return nil
	})
	m.Kill("n1", "n2", "n3")
	m.LoseData("n1")

	m.Join = []string{m.GossipAddr("n1")}
	m.Start("n2")
	m.Start("n3")
	m.Join = nil
	m.Start("n1", "--bootstrap-expect", "1")
	m.AwaitAnswers("n1", "n2", "n3")
}

// The machine of that seed is rebuilt under another name. The node could as well be a test of a restore, so it does not
// merge. It does not serve either, until the step that it names.
func TestRenamedFirstNodeDoesNotServe(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	m.Kill("n1", "n2", "n3")
	m.LoseData("n1")

	m.Join = nil
	m.StartAt(m.At("n1"), "renamed", "n1", "--bootstrap-expect", "1")
	m.Join = []string{m.GossipAddr("n1")}
	m.Start("n2")
	m.Start("n3")
	m.Start("n4") // a new node, which takes the seed for its cluster

	var step []string
	m.Until("the node is not ready", func() error {
		out, err := m.Try("health", "--addr", m.APIAddr("n1"))
		step = regexp.MustCompile(`run revokd join (\S+) on this node`).FindStringSubmatch(out)
		if step == nil {
			return fmt.Errorf("its health is %s", out)
		}
		if err == nil {
			t.Fatalf("revokd health succeeds with %s, want that it fails", out)
		}
		return nil
	})
	if out, err := m.Try("revoke", "--jti", "7c9e6679742540de", "--addr", m.APIAddr("n1")); err == nil {
		t.Errorf("a revocation that the cluster would lack succeeds: %s", out)
	}
	m.Until("the cluster names it", func() error {
		out, _ := m.Try("health", "--addr", m.APIAddr("n2"))
		if !strings.Contains(out, "revokd join "+m.GossipAddr("n1")) {
			return fmt.Errorf("its health is %s", out)
		}
		return nil
	})

	m.Must("join", step[1], "--addr", m.APIAddr("n1"))
	m.Until("the node has the cluster's revocation", func() error {
		if harness.ExpectVerdict(m.Context(), m.API("n1"), "gone", revokdv1.Verdict_VERDICT_ACTIVE) == nil {
			t.Fatal("the node accepts a revoked token before it has caught up")
		}
		return harness.ExpectVerdict(m.Context(), m.API("n1"), "gone", revokdv1.Verdict_VERDICT_REVOKED)
	})
	m.AwaitAnswers("n1", "n2", "n3", "n4")
}

// A voter that has lost its journal is refilled by the others. If all have, they form no empty cluster until the loss
// is accepted. A voter does not start without its cluster either.
func TestLostJournals(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	restartWithoutJournal := func(names ...string) {
		m.Kill(names...)
		for _, name := range names {
			m.LoseData(name + "/" + name + "/journal")
			m.Start(name, "--bootstrap-expect", "3")
		}
	}
	restartWithoutJournal("n2")
	m.AwaitAnswers("n2")

	m.Kill("n2")
	out, err := m.Try("agent", "--node-name", "n2", "--data-dir", "n2", "--api-addr", m.APIAddr("n2"),
		"--key-file", "fingerprint.key", "--issuers", "issuers.json")
	if err == nil || !strings.Contains(out, "--join: missing: this node belongs to a cluster") {
		t.Errorf("a voter without --join ends with %v and %s, want a refusal", err, out)
	}
	m.Start("n2")

	all := []string{"n1", "n2", "n3"}
	restartWithoutJournal(all...)
	time.Sleep(5 * time.Second) // in which new nodes would form a cluster
	for _, name := range all {
		out, err := m.Try("health", "--addr", m.APIAddr(name))
		if err == nil || !strings.Contains(out, "lost its journal") {
			t.Fatalf("the health of %s is %v, %s; want that it has lost its journal", name, err, out)
		}
		m.Must("journal", "repair", "--data-dir", name)
	}
	m.Until("the empty cluster takes a revocation", func() error {
		return harness.Revoke(m.Context(), m.API("n1"), "gone", nil)
	})
	m.AwaitAnswers(all...)
}
