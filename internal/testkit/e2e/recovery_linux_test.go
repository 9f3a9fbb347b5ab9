package e2e_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/e2e"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// machines are nodes as an operator runs them, each at an address of its own: n1 at the first one,
// and so on. It is one of loopback, so the ports are the default ones and stay.
type machines struct {
	*testing.T
	program, home, net string
	join               []string // of all that are started from now on
	procs              map[string]*e2e.Process
}

func newMachines(t *testing.T) *machines {
	t.Helper()
	t.Parallel()
	var b [2]byte
	rand.Read(b[:])
	m := &machines{T: t, program: program(t, ""), home: t.TempDir(), net: fmt.Sprintf("127.%d.%d.", 1+b[0]%254, b[1]), procs: map[string]*e2e.Process{}}
	m.join = []string{m.net + "1:7956", m.net + "2:7956", m.net + "3:7956"}
	m.must("setup", "--cluster", "test", "--node", "n1", "--out", "made")
	for name, text := range map[string]string{
		"fingerprint.key": "00112233445566778899aabbccddeeff",
		"issuers.json":    `{"issuers":[{"issuer":"` + issuer + `","keys_file":"made/nodes/n1/jwks.json"}]}`,
	} {
		if err := os.WriteFile(m.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func (m *machines) path(name string) string { return filepath.Join(m.home, name) }

// at is the address of a node.
func (m *machines) at(name string) string {
	return m.net + strings.TrimLeft(name, "abcdefghijklmnopqrstuvwxyz")
}

// start starts a node with the flags that all have and some of its own, and waits until it listens.
func (m *machines) start(name string, flags ...string) *e2e.Process {
	m.Helper()
	return m.startAt(m.at(name), name, name, flags...)
}

// startAt starts a node at an address, with a directory for its data.
func (m *machines) startAt(at, name, dir string, flags ...string) *e2e.Process {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), patience)
	defer cancel()
	args := []string{
		m.program, "agent", "--node-name", name, "--data-dir", m.path(dir), "--api-addr", at + ":7950", "--gossip-addr", at + ":7956",
		"--key-file", "fingerprint.key", "--issuers", "issuers.json",
	}
	for _, addr := range m.join {
		args = append(args, "--join", addr)
	}
	p, err := e2e.Start(ctx, e2e.Config{Args: append(args, flags...), Env: m.env(), Dir: m.home, Unready: true})
	if err != nil {
		m.Fatalf("%s: %v", name, err)
	}
	m.Cleanup(p.Kill)
	m.procs[dir] = p
	return p
}

// kill ends nodes as kill -9 does.
func (m *machines) kill(names ...string) {
	for _, name := range names {
		m.procs[name].Kill()
		delete(m.procs, name)
	}
}

// lose takes the data of nodes that do not run.
func (m *machines) lose(names ...string) {
	m.Helper()
	for _, name := range names {
		if err := os.RemoveAll(m.path(name)); err != nil {
			m.Fatal(err)
		}
	}
}

func (m *machines) env(more ...string) []string {
	return append([]string{"HOME=" + m.home, "PATH=" + os.Getenv("PATH")}, more...)
}

// run runs a command to its end.
func (m *machines) run(args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(m.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, m.program, args...)
	cmd.Env, cmd.Dir = m.env(), m.home
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m *machines) must(args ...string) string {
	m.Helper()
	out, err := m.run(args...)
	if err != nil {
		m.Fatalf("revokd %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (m *machines) api(name string) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(http.DefaultClient, "http://"+m.at(name)+":7950")
}

func (m *machines) until(what string, ok func() error) {
	m.Helper()
	deadline := time.Now().Add(patience)
	for {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			for name, p := range m.procs {
				m.Logf("%s:\n%s", name, p.Stderr())
			}
			m.Fatalf("never: %s: %v", what, err)
		}
		time.Sleep(20 * time.Millisecond) // between polls: leaves the processor to the nodes
	}
}

// answers waits until nodes call a good token active, and a revoked one revoked.
func (m *machines) answers(names ...string) {
	m.Helper()
	for _, name := range names {
		m.until(name+" answers", func() error {
			return errors.Join(
				checks(m.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE),
				checks(m.Context(), m.api(name), "gone", revokdv1.Verdict_VERDICT_REVOKED),
			)
		})
	}
}

// formed starts three nodes that have one revocation, and a backup of it. n3 has made both: what a
// node wrote itself lies in its journal in another way than what others sent, and nothing else may
// bring it along.
func (m *machines) formed() {
	m.Helper()
	for _, name := range []string{"n1", "n2", "n3"} {
		m.start(name, "--bootstrap-expect", "3")
	}
	m.until("a revocation is acknowledged by all", func() error {
		return revokes(m.Context(), m.api("n3"), "gone", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
	})
	m.until("n3 makes a backup", func() error {
		out, err := m.run("backup", "newest.backup", "--addr", m.at("n3")+":7950")
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return err
	})
}

// manual returns the commands of a section of the handbook, without comments.
func manual(t *testing.T, page, section string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/operations/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), "\n## "+section+"\n")
	_, rest, fenced := strings.Cut(rest, "\n```sh\n")
	block, _, ends := strings.Cut(rest, "\n```\n")
	if !found || !fenced || !ends {
		t.Fatalf("the handbook has no commands in %q", section)
	}
	for line := range strings.Lines(block) {
		if line, _, _ = strings.Cut(line, " #"); strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// All nodes are lost, and the operator does what the handbook says, word for word: the cluster
// answers, and has its three voters.
func TestAllLost(t *testing.T) {
	m := newMachines(t)
	m.formed()
	m.kill("n1", "n2", "n3")
	m.lose("n1", "n2", "n3")
	commands := manual(t, "backup.md", "All nodes are lost")
	for _, line := range commands {
		switch words := strings.Fields(line); {
		case line == "systemctl start revokd": // on each
			for _, name := range []string{"n1", "n2", "n3"} {
				m.start(name, "--bootstrap-expect", "3")
			}
		case words[0] == "revokd":
			for i, w := range words {
				words[i] = strings.NewReplacer("/var/lib/revokd", m.path("n1"), "/etc/revokd/", "").Replace(w)
			}
			out, err := m.run(words[1:]...)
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
	m.answers("n1", "n2", "n3")
	m.until("all three vote", func() error {
		for _, name := range []string{"n1", "n2", "n3"} {
			if out, err := m.run("voters", "--addr", m.at(name)+":7950"); err != nil || !strings.Contains(out, ": n1, n2, n3;") || strings.Contains(out, "waits for") {
				return fmt.Errorf("%s: %w: %s", name, err, out)
			}
		}
		return nil
	})
	m.kill("n1") // the others hold what was restored
	m.answers("n2", "n3")
}

// A node that still has data of a cluster that was lost, or has got them back from a backup, comes
// to those that have begun anew. They go on, also over a restart, and the restored one answers.
func TestLateComer(t *testing.T) {
	m := newMachines(t)
	m.formed()
	m.kill("n1", "n2", "n3")
	m.lose("n2", "n3")
	m.start("n2", "--bootstrap-expect", "2")
	m.start("n3", "--bootstrap-expect", "2")
	m.until("n2 and n3 have begun anew", func() error {
		return revokes(t.Context(), m.api("n2"), "gone", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
	})
	m.answers("n2", "n3")
	undisturbed := func() {
		t.Helper()
		for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // longer than it took the list to spread
			for _, name := range []string{"n2", "n3"} {
				if err := checks(t.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
		}
	}
	m.start("n1")
	undisturbed()
	m.kill("n1", "n2")
	m.lose("n1")
	m.start("n2")
	m.must("restore", "newest.backup", "--node-name", "n1", "--data-dir", m.path("n1"), "--key-file", "fingerprint.key")
	m.start("n1")
	m.answers("n1", "n2", "n3")
	undisturbed()
	if out := m.must("voters", "--addr", m.at("n1")+":7950"); !strings.Contains(out, ": n2, n3;") {
		t.Errorf("voters: %s", out)
	}
}

// A node that only joins may be there first: it does not count among those that form the first list.
func TestJoinerBeforeFirstList(t *testing.T) {
	m := newMachines(t)
	m.start("n4")
	for _, name := range []string{"n1", "n2", "n3"} {
		m.start(name, "--bootstrap-expect", "3")
	}
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		m.until(name+" answers", func() error { return checks(t.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE) })
	}
}

// A second node of a name ends and says why; the others answer all the while. One whose old address
// is silent waits until the members have given that up, and has the name then.
func TestNameTwice(t *testing.T) {
	m := newMachines(t)
	m.formed()
	m.answers("n1", "n2", "n3")
	stop := make(chan struct{})
	watched := make(chan error, 1)
	go func() {
		for {
			for _, name := range []string{"n1", "n2", "n3"} {
				if err := checks(t.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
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
	twin := m.startAt(m.at("n4"), "n2", "twin")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if code, err := twin.Wait(ctx); code != 1 || err != nil {
		t.Errorf("the second n2: exit code %d, %v", code, err)
	}
	if want := "a node called n2 runs at " + m.at("n2") + ":7956"; !strings.Contains(twin.Stderr(), want) {
		t.Errorf("it does not say %q:\n%s", want, twin.Stderr())
	}
	close(stop)
	if err := <-watched; err != nil {
		t.Error(err)
	}

	m.kill("n2")
	m.startAt(m.at("n5"), "n2", "n2")
	m.until("n2 has moved", func() error {
		return checks(t.Context(), m.api("n5"), "good", revokdv1.Verdict_VERDICT_ACTIVE)
	})
}

// logged returns an error unless a node has logged a line so many times.
func (m *machines) logged(name, line string, times int) error {
	if n := strings.Count(m.procs[name].Stderr(), line); n != times {
		return fmt.Errorf("%s has logged %q %d times", name, line, n)
	}
	return nil
}

// ready reports what /readyz says. Liveness does not depend on it.
func (m *machines) ready(name string) (ready bool, why string) {
	m.Helper()
	for _, page := range []string{"healthz", "readyz"} {
		res, err := http.Get("http://" + m.at(name) + ":7950/" + page)
		if err != nil {
			m.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil {
			m.Fatal(err)
		}
		if ready, why = res.StatusCode == http.StatusOK, string(text); !ready && page == "healthz" {
			m.Fatalf("%s is not alive: %s", name, why)
		}
	}
	return ready, why
}

// A node is ready when it gives real answers: not a node that is cut off from the majority, nor one
// that has started and finds too few.
func TestReadyAnswers(t *testing.T) {
	m := newMachines(t)
	flags := []string{"--bootstrap-expect", "3", "--max-staleness", "2s"}
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		m.start(name, flags...)
	}
	becomes := func(name string, want bool, says string) {
		t.Helper()
		m.until(fmt.Sprintf("%s ready: %v", name, want), func() error {
			ready, why := m.ready(name)
			err := checks(t.Context(), m.api(name), "good", revokdv1.Verdict_VERDICT_ACTIVE)
			if ready != want || (err == nil) != want || !strings.Contains(why, says) {
				return fmt.Errorf("%s, %w", why, err)
			}
			return nil
		})
	}
	for _, name := range names {
		becomes(name, true, "")
	}
	m.kill("n2", "n3")
	becomes("n1", false, "nobody gossips at "+m.at("n2"))
	m.until("the log says why, once", func() error { return m.logged("n1", "checks are answered Unknown", 1) })
	m.kill("n1")
	m.start("n1", flags...)
	becomes("n1", false, "no other node is connected")
	if list := m.must("members", "--addr", m.at("n1")+":7950"); strings.Count(list, "unseen") != 2 {
		t.Errorf("voters that were not seen since the start:\n%s", list)
	}
	m.until("the log says why, after a start too", func() error { return m.logged("n1", "checks are answered Unknown", 1) })
	m.start("n3", flags...)
	becomes("n1", true, "")
	m.until("the log says that it is over", func() error { return m.logged("n1", "checks get real answers again", 1) })
	becomes("n3", true, "")
}

// A node that has lost its disk is started with --bootstrap-expect 1, which was left in its
// settings. It is one of the three again, and calls nothing active that was revoked.
func TestLeftoverFlag(t *testing.T) {
	m := newMachines(t)
	m.formed()
	m.kill("n1")
	m.lose("n1")
	m.start("n1", "--bootstrap-expect", "1")
	m.until("n1 answers", func() error {
		if err := checks(t.Context(), m.api("n1"), "gone", revokdv1.Verdict_VERDICT_ACTIVE); err == nil {
			t.Fatalf("n1 calls a revoked token active:\n%s", m.procs["n1"].Stderr())
		}
		return checks(t.Context(), m.api("n1"), "good", revokdv1.Verdict_VERDICT_ACTIVE)
	})
	m.answers("n1", "n2", "n3")
	if out := m.must("voters", "--addr", m.at("n1")+":7950"); !strings.Contains(out, ": n1, n2, n3;") {
		t.Errorf("voters: %s", out)
	}
}
