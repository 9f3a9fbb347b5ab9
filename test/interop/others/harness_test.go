//go:build long

package others

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/gobuild"
)

func TestMain(m *testing.M) {
	code := m.Run()
	if err := gobuild.RemoveShared(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// program returns the path of revokd, built from this tree.
func program(t *testing.T) string {
	t.Helper()
	return gobuild.Shared(t, repository, "./cmd/revokd")
}

// agent starts a node as a process of its own, with home as its directory, and waits until it is ready. Its API listens on a free port of loopback, unless args
// say otherwise. The end of the test kills it.
func agent(t *testing.T, home string, args ...string) *agentproc.Process {
	t.Helper()
	args = append([]string{program(t), "agent", "--api-addr", "127.0.0.1:0"}, args...)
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
