//go:build unix

package harness

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Node is a single agent, by default in development mode. Its data directory survives restarts.
type Node struct {
	Program string
	Home    string
	Env     []string
	Control string // path of the control file of package faults; empty unless made by NewFaultyNode
	Keyless bool   // run with --no-issuer in place of --dev
}

// NewNode prepares a node with build tags and extra environment variables. It does not start the node.
func NewNode(t *testing.T, tags string, env ...string) *Node {
	t.Helper()
	n := &Node{Program: Program(t, tags), Home: t.TempDir()}
	n.Env = environ(n.Home, env...)
	return n
}

// NewFaultyNode is like [NewNode], for a node that follows [Node.Fault].
func NewFaultyNode(t *testing.T, env ...string) *Node {
	t.Helper()
	control := filepath.Join(t.TempDir(), "faults")
	n := NewNode(t, "faults", append(env, "REVOKD_FAULTS="+control)...)
	n.Control = control
	n.Fault(t, "")
	return n
}

// Fault replaces the content of the node's control file, and gives the node time to read it.
func (n *Node) Fault(t *testing.T, content string) {
	t.Helper()
	err := os.WriteFile(n.Control+".new", []byte(content), 0o600)
	if err = errors.Join(err, os.Rename(n.Control+".new", n.Control)); err != nil {
		t.Fatal(err)
	}
	time.Sleep(FaultDelay)
}

// Start starts the agent and waits until it is ready. It returns the process and an API client.
func (n *Node) Start(t *testing.T) (*agentproc.Process, revokdv1connect.RevocationServiceClient) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, n.config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p, Client(t, p.URL)
}

func (n *Node) config() agentproc.Config {
	args := []string{n.Program, "agent", "--api-addr", "127.0.0.1:0"}
	if n.Keyless {
		args = append(args, "--no-issuer", "--node-name", "dev")
	} else {
		args = append(args, "--dev")
	}
	return agentproc.Config{Args: args, Env: n.Env, Dir: n.Home}
}

// Try runs a revokd command in the node's environment, and returns its exit code and combined output.
func (n *Node) Try(t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.Program, args...)
	cmd.Env, cmd.Dir = n.Env, n.Home
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() < 0 {
		t.Fatalf("revokd %s did not start, or was killed: %v\n%s", strings.Join(args, " "), err, out)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// Must is like [Node.Try], but ends the test unless the exit code is 0.
func (n *Node) Must(t *testing.T, args ...string) string {
	t.Helper()
	code, output := n.Try(t, args...)
	if code != 0 {
		t.Fatalf("revokd %s: exit code %d, want 0\n%s", strings.Join(args, " "), code, output)
	}
	return output
}

// Dir returns the data directory.
func (n *Node) Dir() string { return filepath.Join(n.Home, ".local", "state", "revokd", "dev") }

// UnderLoad starts the node and its writers, and waits for the first acknowledgement. kill kills the node and waits for
// the writers.
func (n *Node) UnderLoad(t *testing.T) (p *agentproc.Process, h *Ledger, kill func()) {
	t.Helper()
	p, api := n.Start(t)
	h = NewLedger(0)
	written := make(chan error, 1)
	go func() { written <- h.Write(t.Context(), api) }()
	select {
	case <-h.First:
	case err := <-written:
		t.Fatalf("the writers ended before anything was acknowledged: %v", err)
	}
	return p, h, func() {
		p.Kill()
		if err := <-written; err != nil {
			t.Fatalf("%v; log:\n%s", err, p.Stderr())
		}
	}
}

// Restore restores a backup of n into a new node that runs this tree's program. It also returns the command's output.
func (n *Node) Restore(t *testing.T, backup string) (other *Node, output string) {
	t.Helper()
	other = NewNode(t, "")
	other.Keyless = n.Keyless
	keyFile := "identity.json" // has the fingerprint key, which no backup has
	if n.Keyless {
		keyFile = "fingerprint.key"
	}

	key, err := os.ReadFile(filepath.Join(n.Dir(), keyFile))
	if err == nil {
		err = os.MkdirAll(other.Dir(), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(other.Dir(), keyFile), key, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	output = other.Must(t, "restore", filepath.Join(n.Home, backup), "--node-name", "dev")
	other.Must(t, "journal", "verify")
	return other, output
}

// KillAtStart starts the agent and kills it after the given time at the latest, perhaps while it replays its journal.
func (n *Node) KillAtStart(t *testing.T, after time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), after)
	defer cancel()
	// Start kills the agent if it is not ready when ctx ends.
	p, err := agentproc.Start(ctx, n.config())
	if err == nil {
		p.Kill()
	}
}
