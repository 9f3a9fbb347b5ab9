package e2e_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// All nodes are lost, and the operator does what the handbook says, word for word: the cluster
// answers, and has its three voters.
func TestAllLost(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.Kill("n1", "n2", "n3")
	m.LoseData("n1", "n2", "n3")
	secret := m.Must("secret", "new", "--key-file", "fingerprint.key")
	if err := os.WriteFile(m.Path("cluster.secret"), []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	commands := harness.ManualCommands(t, "maintain.md", "All nodes are lost")
	for _, line := range commands {
		switch words := strings.Fields(line); {
		case line == "systemctl start revokd": // on each
			for _, name := range []string{"n1", "n2", "n3"} {
				m.Start(name, "--bootstrap-expect", "3")
			}
		case words[0] == "revokd":
			for i, w := range words {
				words[i] = strings.NewReplacer("/var/lib/revokd", m.Path("n1"), "/etc/revokd/", "").Replace(w)
			}
			out, err := m.Try(words[1:]...)
			if err != nil {
				t.Fatalf("%s: %v\n%s", line, err, out)
			}
		default:
			t.Fatalf("the test does not know what %q is", line)
		}
	}
	if len(commands) > 2 {
		t.Errorf("it takes %d steps: %q", len(commands), commands)
	}
	m.AwaitAnswers("n1", "n2", "n3")
	m.Until("all three vote", func() error {
		for _, name := range []string{"n1", "n2", "n3"} {
			if out, err := m.Try("voters", "--addr", m.APIAddr(name)); err != nil || !strings.Contains(out, ": n1, n2, n3;") || strings.Contains(out, "waits for") {
				return fmt.Errorf("%s: %w: %s", name, err, out)
			}
		}
		return nil
	})
	m.Kill("n1") // the others hold what was restored
	m.AwaitAnswers("n2", "n3")
}

// A node that still has data of a cluster that was lost, or has got them back from a backup, comes
// to those that have begun anew. They go on, also over a restart, and the restored one answers.
func TestLateComer(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.Kill("n1", "n2", "n3")
	m.LoseData("n2", "n3")
	m.Start("n2", "--bootstrap-expect", "2")
	m.Start("n3", "--bootstrap-expect", "2")
	m.Until("n2 and n3 have begun anew", func() error {
		return harness.Revoke(t.Context(), m.API("n2"), "gone", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
	})
	m.AwaitAnswers("n2", "n3")
	undisturbed := func() {
		t.Helper()
		for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // longer than it took the list to spread
			for _, name := range []string{"n2", "n3"} {
				if err := harness.ExpectVerdict(t.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
		}
	}
	m.Start("n1")
	undisturbed()
	m.Kill("n1", "n2")
	m.LoseData("n1")
	m.Start("n2")
	m.Must("restore", "newest.backup", "--node-name", "n1", "--data-dir", m.Path("n1"), "--key-file", "fingerprint.key")
	m.Start("n1")
	m.AwaitAnswers("n1", "n2", "n3")
	undisturbed()
	if out := m.Must("voters", "--addr", m.APIAddr("n1")); !strings.Contains(out, ": n2, n3;") {
		t.Errorf("voters: %s", out)
	}
}

// A node that only joins may be there first: it does not count among those that form the first list.
func TestJoinerBeforeFirstList(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Start("n4")
	for _, name := range []string{"n1", "n2", "n3"} {
		m.Start(name, "--bootstrap-expect", "3")
	}
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		m.Until(name+" answers", func() error {
			return harness.ExpectVerdict(t.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
		})
	}
}

// A second node of a name ends and says why; the others answer all the while. One whose old address
// is silent waits until the members have given that up, and has the name then.
func TestNameTwice(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.AwaitAnswers("n1", "n2", "n3")
	stop := make(chan struct{})
	watched := make(chan error, 1)
	go func() {
		for {
			for _, name := range []string{"n1", "n2", "n3"} {
				if err := harness.ExpectVerdict(t.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
					watched <- fmt.Errorf("%s: %w", name, err)
					return
				}
			}
			select {
			case <-stop:
				watched <- nil
				return
			case <-time.After(10 * time.Millisecond): // leaves the processor to the nodes
			}
		}
	}()
	twin := m.StartAt(m.At("n4"), "n2", "twin")
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	if code, err := twin.Wait(ctx); code != 1 || err != nil {
		t.Errorf("the second n2: exit code %d, %v", code, err)
	}
	if want := "a node called n2 runs at " + m.GossipAddr("n2"); !strings.Contains(twin.Stderr(), want) {
		t.Errorf("it does not say %q:\n%s", want, twin.Stderr())
	}
	close(stop)
	if err := <-watched; err != nil {
		t.Error(err)
	}

	m.Kill("n2")
	m.StartAt(m.At("n5"), "n2", "n2")
	m.Until("n2 has moved", func() error {
		return harness.ExpectVerdict(t.Context(), m.API("n5"), "good", revokdv1.Verdict_VERDICT_ACTIVE)
	})
}

// hasLogged returns an error unless a node has logged a line so many times.
func hasLogged(m *harness.Machines, name, line string, times int) error {
	if n := strings.Count(m.Procs[name].Stderr(), line); n != times {
		return fmt.Errorf("%s has logged %q %d times", name, line, n)
	}
	return nil
}

// A node is ready when it gives real answers: not a node that is cut off from the majority, nor one
// that has started and finds too few.
func TestReadyAnswers(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	flags := []string{"--bootstrap-expect", "3", "--max-staleness", "2s"}
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		m.Start(name, flags...)
	}
	becomes := func(name string, want bool, says string) {
		t.Helper()
		m.Until(fmt.Sprintf("%s ready: %v", name, want), func() error {
			ready, why := m.Readiness(name)
			err := harness.ExpectVerdict(t.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
			if ready != want || (err == nil) != want || !strings.Contains(why, says) {
				return fmt.Errorf("%s, %w", why, err)
			}
			return nil
		})
	}
	for _, name := range names {
		becomes(name, true, "")
	}
	m.Kill("n2", "n3")
	becomes("n1", false, "nobody gossips at "+m.At("n2"))
	status := m.Must("status", "--addr", m.APIAddr("n1"), "--output", "json")
	if !strings.Contains(status, `"no_gossip"`) {
		t.Errorf("the reason has no code:\n%s", status)
	}
	m.Until("the log says why, once", func() error { return hasLogged(m, "n1", "no_gossip severity", 1) })
	m.Kill("n1")
	m.Start("n1", flags...)
	becomes("n1", false, "no other node is connected")
	list := m.Must("members", "--addr", m.APIAddr("n1"))
	table, summary, _ := strings.Cut(list, "unreachable: ")
	if strings.Count(table, "unseen") != 2 || summary != "n2 (unseen), n3 (unseen): no quorum\n" {
		t.Errorf("members does not show n2 and n3 as unseen, in the table and below it:\n%s", list)
	}
	m.Until("the log says why, after a start too", func() error { return hasLogged(m, "n1", "no_gossip severity", 1) })
	m.Start("n3", flags...)
	becomes("n1", true, "")
	m.Until("the log says that it is over", func() error {
		return hasLogged(m, "n1", "has ended: condition=no_gossip", 1)
	})
	becomes("n3", true, "")
}

// A node that has lost its disk is started with --bootstrap-expect 1, which was left in its
// settings. It is one of the three again, and calls nothing active that was revoked.
func TestLeftoverFlag(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.Kill("n1")
	m.LoseData("n1")
	m.Start("n1", "--bootstrap-expect", "1")
	m.Until("n1 answers", func() error {
		if err := harness.ExpectVerdict(t.Context(), m.API("n1"), "gone", revokdv1.Verdict_VERDICT_ACTIVE); err == nil {
			t.Fatalf("n1 calls a revoked token active:\n%s", m.Procs["n1"].Stderr())
		}
		return harness.ExpectVerdict(t.Context(), m.API("n1"), "good", revokdv1.Verdict_VERDICT_ACTIVE)
	})
	m.AwaitAnswers("n1", "n2", "n3")
	if out := m.Must("voters", "--addr", m.APIAddr("n1")); !strings.Contains(out, ": n1, n2, n3;") {
		t.Errorf("voters: %s", out)
	}
}
