//go:build unix

package harness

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

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Machines is a cluster in which each node has its own loopback address, as if on its own machine: n1 has Net+"1", and
// so on. The nodes can therefore use the default ports, as in the operations manual.
type Machines struct {
	*testing.T
	Program, Home, Net string
	Join               []string                      // --join addresses for nodes that start from now on
	Procs              map[string]*agentproc.Process // running nodes, by data directory

	apiPort, gossipPort string
}

// NewMachines marks the test as parallel, and prepares the files for a cluster in a random loopback subnet. It starts
// no node.
func NewMachines(t *testing.T) *Machines {
	t.Helper()
	return newMachines(t, "7950", "7956")
}

// NewMachinesOnFreePorts is like [NewMachines], for tests without the tag long. A developer's node that listens on all
// interfaces occupies the default ports of every loopback address.
func NewMachinesOnFreePorts(t *testing.T) *Machines {
	t.Helper()
	freePort := func() string {
		addr, err := agentproc.FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ := strings.Cut(addr, ":")
		return port
	}
	return newMachines(t, freePort(), freePort())
}

func newMachines(t *testing.T, apiPort, gossipPort string) *Machines {
	t.Helper()
	t.Parallel()
	var b [2]byte
	rand.Read(b[:])
	m := &Machines{
		T: t, Program: Program(t, ""), Home: t.TempDir(), apiPort: apiPort, gossipPort: gossipPort,
		Net: fmt.Sprintf("127.%d.%d.", 1+b[0]%254, b[1]), Procs: map[string]*agentproc.Process{},
	}
	m.Join = []string{m.GossipAddr("n1"), m.GossipAddr("n2"), m.GossipAddr("n3")}

	m.Must("setup", "--cluster", "test", "--node", "n1", "--out", "made")
	for name, text := range map[string]string{
		"fingerprint.key": "00112233445566778899aabbccddeeff",
		"issuers.json":    `{"issuers":[{"issuer":"` + Issuer + `","keys_file":"made/nodes/n1/jwks.json"}]}`,
	} {
		if err := os.WriteFile(m.Path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// Path returns the path of a file in Home.
func (m *Machines) Path(name string) string { return filepath.Join(m.Home, name) }

// At returns the IP address of a node.
func (m *Machines) At(name string) string {
	return m.Net + strings.TrimLeft(name, "abcdefghijklmnopqrstuvwxyz")
}

// APIAddr returns the address of a node's API.
func (m *Machines) APIAddr(name string) string { return m.At(name) + ":" + m.apiPort }

// GossipAddr returns the address at which a node gossips.
func (m *Machines) GossipAddr(name string) string { return m.At(name) + ":" + m.gossipPort }

// Start starts a node with extra flags, and waits until it listens. It does not wait for readiness.
func (m *Machines) Start(name string, flags ...string) *agentproc.Process {
	m.Helper()
	return m.StartAt(m.At(name), name, name, flags...)
}

// StartAt is like [Machines.Start], with an explicit IP address and data directory.
func (m *Machines) StartAt(at, name, dir string, flags ...string) *agentproc.Process {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), Patience)
	defer cancel()

	args := []string{
		m.Program, "agent", "--node-name", name, "--data-dir", m.Path(dir),
		"--api-addr", at + ":" + m.apiPort, "--gossip-addr", at + ":" + m.gossipPort,
		"--key-file", "fingerprint.key", "--issuers", "issuers.json",
	}
	for _, addr := range m.Join {
		args = append(args, "--join", addr)
	}
	args = append(args, flags...)

	p, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: m.Env(), Dir: m.Home, Unready: true})
	if err != nil {
		m.Fatalf("starting %s: %v", name, err)
	}
	m.Cleanup(p.Kill)
	m.Procs[dir] = p
	return p
}

// Kill kills nodes with SIGKILL.
func (m *Machines) Kill(names ...string) {
	for _, name := range names {
		m.Procs[name].Kill()
		delete(m.Procs, name)
	}
}

// LoseData deletes the data directories of stopped nodes.
func (m *Machines) LoseData(names ...string) {
	m.Helper()
	for _, name := range names {
		if err := os.RemoveAll(m.Path(name)); err != nil {
			m.Fatal(err)
		}
	}
}

// Env returns the environment for a process, with more variables added.
func (m *Machines) Env(more ...string) []string {
	return environ(m.Home, more...)
}

// Try runs a revokd command and returns its combined output.
func (m *Machines) Try(args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(m.Context(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, m.Program, args...)
	cmd.Env, cmd.Dir = m.Env(), m.Home
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Must is like [Machines.Try], but ends the test if the command fails.
func (m *Machines) Must(args ...string) string {
	m.Helper()
	out, err := m.Try(args...)
	if err != nil {
		m.Fatalf("revokd %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// API returns an API client for a node.
func (m *Machines) API(name string) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(http.DefaultClient, "http://"+m.APIAddr(name))
}

// Until polls until ok returns nil. After [Patience] it prints the nodes' logs and ends the test.
func (m *Machines) Until(what string, ok func() error) {
	m.Helper()
	if err := wait.Poll(Patience, 20*time.Millisecond, ok); err != nil {
		for name, p := range m.Procs {
			m.Logf("%s:\n%s", name, p.Stderr())
		}
		m.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

// AwaitAnswers waits until the nodes answer Active for the jti "good" and Revoked for the jti "gone".
func (m *Machines) AwaitAnswers(names ...string) {
	m.Helper()
	for _, name := range names {
		m.Until(name+" answers", func() error {
			return errors.Join(
				ExpectVerdict(m.Context(), m.API(name), "good", revokdv1.Verdict_VERDICT_ACTIVE),
				ExpectVerdict(m.Context(), m.API(name), "gone", revokdv1.Verdict_VERDICT_REVOKED),
			)
		})
	}
}

// Form starts three nodes, revokes the jti "gone" at n3, and has n3 write newest.backup. One node does both because a
// node stores its own writes differently from replicated ones, and the backup must be shown to include them.
func (m *Machines) Form() {
	m.Helper()
	for _, name := range []string{"n1", "n2", "n3"} {
		m.Start(name, "--bootstrap-expect", "3")
	}
	m.Until("a revocation is acknowledged by all", func() error {
		return Revoke(m.Context(), m.API("n3"), "gone", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
	})
	m.Until("n3 makes a backup", func() error {
		out, err := m.Try("backup", "newest.backup", "--addr", m.APIAddr("n3"))
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return err
	})
}

// ManualCommands returns the commands of the first sh block in a section of a page in docs/operations, without
// comments.
func ManualCommands(t *testing.T, page, section string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/operations/" + page)
	if err != nil {
		t.Fatal(err)
	}

	_, rest, found := strings.Cut(string(text), "\n## "+section+"\n")
	_, rest, fenced := strings.Cut(rest, "\n```sh\n")
	block, _, ends := strings.Cut(rest, "\n```\n")
	if !found || !fenced || !ends {
		t.Fatalf("%s has no sh block in the section %q", page, section)
	}

	for line := range strings.Lines(block) {
		line, _, _ = strings.Cut(line, " #")
		if strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// Readiness returns the result and the body of /readyz. It ends the test if /healthz fails, because liveness must not
// depend on readiness.
func (m *Machines) Readiness(name string) (ready bool, why string) {
	m.Helper()
	for _, page := range []string{"healthz", "readyz"} {
		res, err := http.Get("http://" + m.APIAddr(name) + "/" + page)
		if err != nil {
			m.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil {
			m.Fatal(err)
		}
		ready, why = res.StatusCode == http.StatusOK, string(text)
		if !ready && page == "healthz" {
			m.Fatalf("%s: GET /healthz = %s, %s; want 200", name, res.Status, why)
		}
	}
	return ready, why
}

// MustOn runs [Machines.CommandOn] and returns the combined output. It ends the test if the command fails.
func (m *Machines) MustOn(name string, env []string, args ...string) string {
	m.Helper()
	out, err := m.CommandOn(name, env, args...).CombinedOutput()
	if err != nil {
		m.Fatalf("on %s: revokd %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// CommandOn prepares a revokd command that has the node's directory as its home and working directory.
func (m *Machines) CommandOn(name string, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.Context(), m.Program, args...)
	cmd.Dir, cmd.Env = m.Path(name), environ(m.Path(name), env...)
	return cmd
}
