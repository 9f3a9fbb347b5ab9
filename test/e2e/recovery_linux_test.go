package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// After all nodes are lost, the commands in the manual bring back a cluster with three voters and its revocations.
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
		case line == "systemctl start revokd": // on each machine
			for _, name := range []string{"n1", "n2", "n3"} {
				m.Start(name, "--bootstrap-expect", "3")
			}
		case words[0] == "revokd":
			for i, w := range words {
				words[i] = strings.NewReplacer("/var/lib/revokd", m.Path("n1"), "/etc/revokd/", "").Replace(w)
			}
			out, err := m.Try(words[1:]...)
			if err != nil {
				t.Fatalf("%s failed: %v\n%s", line, err, out)
			}
		default:
			t.Fatalf("the manual has the command %q, which this test cannot run", line)
		}
	}
	if len(commands) > 2 {
		t.Errorf("the manual has %d commands, want at most 2: %q", len(commands), commands)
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

// A node with the data of a lost cluster, on its disk or from a backup, meets nodes that have formed a new cluster.
// They keep answering and keep their voters, also after a restart, and the restored node answers too.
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

	// n1 returns with its disk, and so with the old list of voters.
	m.Start("n1")
	expectActiveWhileMeeting(m, "n1", "n2", "n3")

	// n2 restarts, and n1 returns from a backup.
	m.Kill("n1", "n2")
	m.LoseData("n1")
	m.Start("n2")
	m.Must("restore", "newest.backup", "--node-name", "n1", "--data-dir", m.Path("n1"), "--key-file", "fingerprint.key")
	m.Start("n1")
	m.AwaitAnswers("n1", "n2", "n3")
	expectActiveWhileMeeting(m, "n1", "n2", "n3")
	if out := m.Must("voters", "--addr", m.APIAddr("n1")); !strings.Contains(out, ": n2, n3;") {
		t.Errorf("revokd voters = %q, want n2 and n3", out)
	}
}

// expectActiveWhileMeeting checks that the members answer Active at every poll, until each has synced with the newcomer
// twice. Nodes send their list of voters when they meet, and nothing shows that a list was ignored. So the
// second sync serves as evidence that the members have received the newcomer's.
func expectActiveWhileMeeting(m *harness.Machines, newcomer string, members ...string) {
	m.Helper()
	for range 2 {
		since := time.Now()
		m.Until("the members have synced with "+newcomer, func() (pending error) {
			for _, name := range members {
				pending = errors.Join(pending, syncedSince(m, name, newcomer, since))
				err := harness.ExpectVerdict(m.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
				if err != nil {
					m.Fatalf("Check at %s after %s has started: %v", name, newcomer, err)
				}
			}
			return pending
		})
	}
}

// syncedSince returns nil if the node name sees peer as ready, and its view of peer is newer than since.
func syncedSince(m *harness.Machines, name, peer string, since time.Time) error {
	elapsed := time.Since(since)
	admin := revokdv1connect.NewClusterServiceClient(http.DefaultClient, "http://"+m.APIAddr(name))
	res, err := admin.Members(m.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
	if err != nil {
		return err
	}

	for _, member := range res.Msg.GetMembers() {
		age := member.GetViewAge()
		if member.GetName() == peer && member.GetState() == "ready" && age != nil && age.AsDuration() < elapsed {
			return nil
		}
	}
	return fmt.Errorf("%s has the members %v", name, res.Msg.GetMembers())
}

// A node without --bootstrap-expect may start first. It does not keep the others from forming the first list of voters.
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

// A node that takes the name of a running node exits and says why, while the others keep answering. Once the first node
// is dead, its name can move to another address.
func TestNameTwice(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.AwaitAnswers("n1", "n2", "n3")

	// Check all three nodes continuously while the second n2 runs.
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
		t.Errorf("the second n2: Wait = %d, %v; want exit code 1", code, err)
	}
	if want := "a node called n2 runs at " + m.GossipAddr("n2"); !strings.Contains(twin.Stderr(), want) {
		t.Errorf("the log of the second n2 lacks %q:\n%s", want, twin.Stderr())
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

// A node is ready exactly when it gives verdicts. Without a majority it is not ready, also after a restart, and
// says why.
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

	// n1 loses the majority.
	m.Kill("n2", "n3")
	becomes("n1", false, "nobody gossips at "+m.At("n2"))
	status := m.Must("status", "--addr", m.APIAddr("n1"), "--output", "json")
	if !strings.Contains(status, `"no_gossip"`) {
		t.Errorf("revokd status = %s, want the code no_gossip", status)
	}
	m.Until("the log says why, once", func() error { return hasLogged(m, "n1", "no_gossip severity", 1) })

	// n1 restarts alone.
	m.Kill("n1")
	m.Start("n1", flags...)
	becomes("n1", false, "no other node is connected")
	list := m.Must("members", "--addr", m.APIAddr("n1"))
	table, summary, _ := strings.Cut(list, "unreachable: ")
	if strings.Count(table, "unseen") != 2 || summary != "n2 (unseen), n3 (unseen): no quorum\n" {
		t.Errorf("members does not show n2 and n3 as unseen, in the table and below it:\n%s", list)
	}
	m.Until("the log says why, after a start too", func() error { return hasLogged(m, "n1", "no_gossip severity", 1) })

	// The majority returns.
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
		t.Errorf("revokd voters = %q, want n1, n2 and n3", out)
	}
}
