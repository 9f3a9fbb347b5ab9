//go:build long

// Package programs builds and starts revokd and its examples.
package programs

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// Patience is how long a test waits for what takes a moment on a quiet machine.
const Patience = time.Minute

// Program returns the path of revokd, built from this tree.
func Program(t *testing.T) string {
	t.Helper()
	return gobuild.Shared(t, Repository, "./cmd/revokd")
}

// Agent starts a node as a process of its own, with home as its directory, and waits until it is ready. Its API listens
// on a free port of loopback, unless args say otherwise. The end of the test kills it.
func Agent(t *testing.T, home string, args ...string) *agentproc.Process {
	t.Helper()
	args = append([]string{Program(t), "agent", "--api-addr", "127.0.0.1:0"}, args...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: args, Env: []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, Dir: home,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// FreeAddress returns a loopback address with a free port, for a program that cannot pick one itself.
func FreeAddress(t *testing.T) string {
	t.Helper()
	addr, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Main runs the tests, removes the programs that they have built, and exits.
func Main(m *testing.M) {
	code := m.Run()
	if err := gobuild.RemoveShared(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}
