//go:build long

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// TestWhatGoesWrong does each thing that the handbook lists: the node says what is in the table,
// the command that stands beside it is carried out, and the node answers.
func TestWhatGoesWrong(t *testing.T) {
	text, err := os.ReadFile("../../../docs/operations/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## What goes wrong\n")
	section, _, _ = strings.Cut(section, "\n## ")
	done := map[string]bool{}
	for line := range strings.Lines(section) {
		cells := strings.Split(line, " | ")
		message, isCode := strings.CutPrefix(cells[0], "| `")
		if !isCode || len(cells) != 3 {
			continue
		}
		message = strings.TrimSuffix(message, "`")
		wrong := mishaps[message]
		if wrong == nil {
			t.Errorf("nothing produces %q", message)
			continue
		}
		done[message] = true
		_, command, _ := strings.Cut(cells[2], "`")
		command, _, _ = strings.Cut(command, "`")
		t.Run(message, func(t *testing.T) {
			m := newMachines(t)
			name, restart := wrong(m)
			says := strings.ReplaceAll(message, "10.0.0.", m.net)
			m.until(name+" says "+says, func() error {
				if p := m.procs[name]; strings.Contains(p.Stderr(), says) {
					return nil
				}
				out, err := m.run("health", "--addr", m.at(name)+":7950")
				if !strings.Contains(out, says) {
					return fmt.Errorf("%w: %s", err, out)
				}
				if strings.Contains(out, "--bootstrap-expect 1") {
					t.Errorf("it advises to begin alone: %s", out)
				}
				return nil
			})
			switch words := strings.Fields(strings.ReplaceAll(command, "10.0.0.", m.net)); {
			case command == "systemctl restart revokd":
				restart()
			case strings.HasPrefix(command, "revokd "):
				if words[1] == "voters" {
					words = append(words, "--yes")
				}
				m.must(append(words[1:], "--addr", m.at(name)+":7950")...)
			case strings.HasPrefix(cells[2], "nothing"):
			default:
				t.Fatalf("the test does not know what %q is", command)
			}
			m.until(name+" is ready", func() error {
				ready, why := m.ready(name)
				if !ready {
					why += m.procs[name].Stderr()
					return errors.New(why)
				}
				return checks(t.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
			})
		})
	}
	for message := range mishaps {
		if !done[message] {
			t.Errorf("the handbook does not have %q", message)
		}
	}
}

// lone starts a cluster of n1 alone.
func (m *machines) lone(flags ...string) {
	m.join = nil
	m.start("n1", append([]string{"--bootstrap-expect", "1"}, flags...)...)
	m.join = []string{m.at("n1") + ":7956"}
}

// again ends a node and starts it in a directory that is empty or not.
func (m *machines) again(name string, empty bool, flags ...string) func() {
	return func() {
		m.kill(name)
		if empty {
			m.lose(name)
		}
		m.start(name, flags...)
	}
}

// mishaps do what is behind a message, and return the node that says it and how its settings are corrected.
var mishaps = map[string]func(*machines) (name string, restart func()){
	"nobody gossips at 10.0.0.1": func(m *machines) (string, func()) {
		m.lone()
		m.join = []string{m.at("n1") + ":7957"}
		m.start("n2")
		return "n2", nil
	},
	"is an API address": func(m *machines) (string, func()) {
		m.lone()
		m.join = []string{m.at("n1") + ":7950"}
		m.start("n2")
		return "n2", nil
	},
	"does not accept the gossip key of this node": func(m *machines) (string, func()) {
		for _, name := range []string{"theirs", "other"} {
			if err := os.WriteFile(m.path(name), []byte(m.must("keys", "generate")), 0o600); err != nil {
				m.Fatal(err)
			}
		}
		m.lone("--gossip-key-file", "theirs")
		m.start("n2", "--gossip-key-file", "other")
		return "n2", m.again("n2", false, "--gossip-key-file", "theirs")
	},
	"with another fingerprint key": func(m *machines) (string, func()) {
		if err := os.WriteFile(m.path("other"), []byte("ffeeddccbbaa99887766554433221100"), 0o600); err != nil {
			m.Fatal(err)
		}
		m.lone()
		m.start("n2", "--key-file", "other")
		return "n2", m.again("n2", true)
	},
	"a node called n2 runs at": func(m *machines) (string, func()) {
		m.lone()
		m.start("n2")
		m.answersOnce("n2")
		m.startAt(m.at("n3"), "n2", "n3")
		return "n3", m.again("n3", true)
	},
	"the members know n2 at": func(m *machines) (string, func()) {
		m.lone()
		m.start("n2")
		m.answersOnce("n2")
		m.kill("n2")
		m.startAt(m.at("n4"), "n2", "n4")
		return "n4", nil
	},
	"this node was not told to form the first list": func(m *machines) (string, func()) {
		m.start("n1")
		m.start("n2")
		return "n1", func() {
			m.again("n1", false, "--bootstrap-expect", "2")()
			m.again("n2", false, "--bootstrap-expect", "2")()
		}
	},
	"no view of a majority of the voters: n2 is dead, n3 is dead": func(m *machines) (string, func()) {
		for _, name := range []string{"n1", "n2", "n3"} {
			m.start(name, "--bootstrap-expect", "3", "--max-staleness", "2s")
		}
		m.start("n4", "--max-staleness", "2s") // no voter, but a node to be connected with
		m.answersOnce("n1", "n2", "n3", "n4")
		m.kill("n2", "n3")
		return "n1", nil
	},
	"a majority of the voters that are known: n1, n2, n3": func(m *machines) (string, func()) {
		m.formed()
		m.kill("n1", "n2", "n3")
		m.lose("n1", "n2", "n3")
		m.must("restore", "newest.backup", "--node-name", "n1", "--data-dir", m.path("n1"), "--key-file", "fingerprint.key")
		m.start("n1")
		return "n1", nil
	},
	"n2 has lost the data that it voted with": func(m *machines) (string, func()) {
		m.formed()
		m.kill("n1", "n2", "n3")
		m.lose("n2", "n3")
		m.start("n2", "--bootstrap-expect", "2")
		m.start("n3", "--bootstrap-expect", "2")
		m.answersOnce("n2", "n3")
		m.start("n1")
		return "n1", nil
	},
}

// answersOnce waits until nodes call a good token active.
func (m *machines) answersOnce(names ...string) {
	m.Helper()
	for _, name := range names {
		m.until(name+" answers", func() error {
			return checks(m.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
		})
	}
}
