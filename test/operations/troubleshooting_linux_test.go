//go:build long

package operations_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestWhatGoesWrong causes each problem in the table "A node is not ready" of the manual. The node must report the
// message of that row, and become ready after its remedy.
func TestWhatGoesWrong(t *testing.T) {
	text, err := os.ReadFile("../../docs/operations/monitor.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## A node is not ready\n")
	section, _, _ = strings.Cut(section, "\n## ")

	done := map[string]bool{}
	for line := range strings.Lines(section) {
		cells := strings.Split(line, " | ")
		message, isCode := strings.CutPrefix(cells[0], "| `")
		if !isCode || len(cells) != 4 {
			continue
		}
		message = strings.TrimSuffix(message, "`")
		wrong := mishaps[message]
		if wrong == nil {
			t.Errorf("the manual has the message %q, want an entry for it in mishaps", message)
			continue
		}
		done[message] = true
		_, command, _ := strings.Cut(cells[2], "`")
		command, _, _ = strings.Cut(command, "`")

		t.Run(message, func(t *testing.T) {
			m := harness.NewMachines(t)
			name, restart := wrong(m)
			says := strings.ReplaceAll(message, "10.0.0.", m.Net)
			m.Until(name+" says "+says, func() error {
				if p := m.Procs[name]; strings.Contains(p.Stderr(), says) {
					return nil
				}
				out, err := m.Try("health", "--addr", m.At(name)+":7950")
				if !strings.Contains(out, says) {
					return fmt.Errorf("%w: %s", err, out)
				}
				if strings.Contains(out, "--bootstrap-expect 1") {
					t.Errorf("health = %s, want no advice to use --bootstrap-expect 1", out)
				}
				return nil
			})

			// Apply the remedy.
			switch words := strings.Fields(strings.ReplaceAll(command, "10.0.0.", m.Net)); {
			case strings.HasPrefix(cells[2], "Restart "), strings.HasPrefix(cells[2], "Start a node "):
				restart()
			case strings.HasPrefix(command, "revokd "):
				if words[1] == "voters" {
					words = append(words, "--yes")
				}
				m.Must(append(words[1:], "--addr", m.At(name)+":7950")...)
			case strings.HasPrefix(cells[2], "nothing"):
			default:
				t.Fatalf("the test does not know what %q is", command)
			}
			m.Until(name+" is ready", func() error {
				ready, why := m.Readiness(name)
				if !ready {
					why += m.Procs[name].Stderr()
					return errors.New(why)
				}
				return harness.ExpectVerdict(t.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
			})
		})
	}

	for message := range mishaps {
		if !done[message] {
			t.Errorf("the handbook does not have %q", message)
		}
	}
}

// Two of three voters return with empty disks. The remedy of data_lost, on the third, brings back all three with the
// revocations.
func TestTwoLostDisks(t *testing.T) {
	m := harness.NewMachines(t)
	m.Form()
	m.Kill("n1", "n2", "n3")
	m.LoseData("n2", "n3")
	for _, name := range []string{"n1", "n2", "n3"} {
		m.Start(name, "--first-voters", "n1,n2,n3")
	}

	for name, kind := range map[string]string{"n1": "data_lost", "n2": "restored", "n3": "restored"} {
		m.Until(name+" reports "+kind, func() error {
			if _, why := m.Readiness(name); !strings.Contains(why, `"kind":"`+kind+`"`) {
				return errors.New(why)
			}
			return nil
		})
	}

	m.Must("voters", "accept-loss", "n2", "n3", "--yes", "--addr", m.APIAddr("n1"))
	m.Must("voters", "add", "n2", "--addr", m.APIAddr("n1"))
	if out := m.Must("voters", "add", "n3", "--addr", m.APIAddr("n1")); !strings.Contains(out, "n1, n2, n3;") {
		t.Errorf("voters add n3 = %s, want all three as voters", out)
	}
	m.AwaitAnswers("n1", "n2", "n3")
}

// startSingle starts a cluster of n1 alone.
func startSingle(m *harness.Machines, flags ...string) {
	m.Join = nil
	m.Start("n1", append([]string{"--bootstrap-expect", "1"}, flags...)...)
	m.Join = []string{m.At("n1") + ":7956"}
}

// restarter returns a function that kills a node and starts it with flags. If empty is set, the node loses its data.
func restarter(m *harness.Machines, name string, empty bool, flags ...string) func() {
	return func() {
		m.Kill(name)
		if empty {
			m.LoseData(name)
		}
		m.Start(name, flags...)
	}
}

// mishaps maps each message to a function that causes it. That returns the node which reports the message and, if the
// remedy is a restart, a function that does it with the right settings.
var mishaps = map[string]func(*harness.Machines) (name string, restart func()){
	"this node has lost its journal": func(m *harness.Machines) (string, func()) {
		m.Form()
		m.Kill("n1", "n2", "n3")
		m.LoseData("n1/n1/journal")
		m.Start("n1", "--bootstrap-expect", "1")
		return "n1", func() { m.Start("n2"); m.Start("n3") }
	},
	"but --join connects it with the cluster of 10.0.0.1:7956": func(m *harness.Machines) (string, func()) {
		m.Form()
		m.Kill("n1", "n2", "n3")
		m.LoseData("n2")
		m.Join = nil
		m.StartAt(m.At("n2"), "renamed", "n2", "--bootstrap-expect", "1")
		m.Join = []string{m.GossipAddr("n2")}
		m.Start("n1")
		return "n2", nil
	},
	"nobody gossips at 10.0.0.1": func(m *harness.Machines) (string, func()) {
		startSingle(m)
		m.Join = []string{m.At("n1") + ":7957"}
		m.Start("n2")
		return "n2", nil
	},
	"is an API address": func(m *harness.Machines) (string, func()) {
		startSingle(m)
		m.Join = []string{m.At("n1") + ":7950"}
		m.Start("n2")
		return "n2", nil
	},
	"does not accept the gossip key of this node": func(m *harness.Machines) (string, func()) {
		for _, name := range []string{"theirs", "other"} {
			if err := os.WriteFile(m.Path(name), []byte(m.Must("keys", "generate")), 0o600); err != nil {
				m.Fatal(err)
			}
		}
		startSingle(m, "--gossip-key-file", "theirs")
		m.Start("n2", "--gossip-key-file", "other")
		return "n2", restarter(m, "n2", false, "--gossip-key-file", "theirs")
	},
	"with another fingerprint key": func(m *harness.Machines) (string, func()) {
		if err := os.WriteFile(m.Path("other"), []byte("ffeeddccbbaa99887766554433221100"), 0o600); err != nil {
			m.Fatal(err)
		}
		startSingle(m)
		m.Start("n2", "--key-file", "other")
		return "n2", restarter(m, "n2", true)
	},
	"a node called n2 runs at": func(m *harness.Machines) (string, func()) {
		startSingle(m)
		m.Start("n2")
		awaitActive(m, "n2")
		m.StartAt(m.At("n3"), "n2", "n3")
		return "n3", restarter(m, "n3", true)
	},
	"the members know n2 at": func(m *harness.Machines) (string, func()) {
		startSingle(m)
		m.Start("n2")
		awaitActive(m, "n2")
		m.Kill("n2")
		m.StartAt(m.At("n4"), "n2", "n4")
		return "n4", nil
	},
	"this node was not told to form the first list": func(m *harness.Machines) (string, func()) {
		m.Start("n1")
		m.Start("n2")
		return "n1", func() {
			restarter(m, "n1", false, "--first-voters", "n1,n2")()
			restarter(m, "n2", false, "--first-voters", "n1,n2")()
		}
	},
	"all first voters are needed, and these are missing: n3": func(m *harness.Machines) (string, func()) {
		m.Start("n1", "--first-voters", "n1,n2,n3")
		m.Start("n2", "--first-voters", "n1,n2,n3")
		return "n1", func() { m.Start("n3", "--first-voters", "n1,n2,n3") }
	},
	"the nodes have different claim names": func(m *harness.Machines) (string, func()) {
		account := append(issuersWith(m, "account.json", accountClaim), "--first-voters", "n1,n2")
		m.Start("n1", account...)
		m.Start("n2", "--first-voters", "n1,n2")
		return "n1", restarter(m, "n2", false, account...)
	},
	"this new node has other claim names than the voters": func(m *harness.Machines) (string, func()) {
		account := issuersWith(m, "account.json", accountClaim)
		startSingle(m, account...)
		m.Start("n2")
		return "n2", restarter(m, "n2", false, account...)
	},
	"no view of a majority of the voters: n2 is dead, n3 is dead": func(m *harness.Machines) (string, func()) {
		for _, name := range []string{"n1", "n2", "n3"} {
			m.Start(name, "--bootstrap-expect", "3", "--max-staleness", "2s")
		}
		m.Start("n4", "--max-staleness", "2s") // no voter, but a node to be connected with
		awaitActive(m, "n1", "n2", "n3", "n4")
		m.Kill("n2", "n3")
		return "n1", nil
	},
	"a majority of the voters that are known: n1, n2, n3": func(m *harness.Machines) (string, func()) {
		m.Form()
		m.Kill("n1", "n2", "n3")
		m.LoseData("n1", "n2", "n3")
		m.Must("restore", "newest.backup", "--node-name", "n1", "--data-dir", m.Path("n1"), "--key-file", "fingerprint.key")
		m.Start("n1")
		return "n1", nil
	},
	"this node forms no new cluster beside the data of n1": func(m *harness.Machines) (string, func()) {
		m.Form()
		m.Kill("n1", "n2", "n3")
		m.StartAt(m.At("n1"), "renamed", "n1", "--bootstrap-expect", "3")
		return "n1", func() {
			restarter(m, "n1", false)()
			m.Start("n2")
		}
	},
	"no stream to n2 at": func(m *harness.Machines) (string, func()) {
		m.Start("n1", "--first-voters", "n1,n2")
		m.Start("n2", "--first-voters", "n1,n2", "--api-advertise", m.At("n2")+":7951")
		awaitHealth(m, "n1", "have not reported yet") // n2 has dialed n1, which must not hide the wrong address
		return "n1", restarter(m, "n2", false, "--first-voters", "n1,n2", "--api-advertise", m.At("n2"))
	},
	"n2 has lost the data that it voted with": func(m *harness.Machines) (string, func()) {
		m.Form()
		m.Kill("n1", "n2", "n3")
		m.LoseData("n2", "n3")
		m.Start("n2", "--bootstrap-expect", "2")
		m.Start("n3", "--bootstrap-expect", "2")
		awaitActive(m, "n2", "n3")
		m.Start("n1")
		return "n1", nil
	},
}

// awaitActive waits until nodes call a good token active.
func awaitActive(m *harness.Machines, names ...string) {
	m.Helper()
	for _, name := range names {
		m.Until(name+" answers", func() error {
			return harness.ExpectVerdict(m.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
		})
	}
}
