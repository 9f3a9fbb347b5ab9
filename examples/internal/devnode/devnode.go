// Package devnode starts a development node for the tests of the examples: the real program, built from this repository, as a process of its own.
package devnode

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// Start builds and starts a node, with more flags of the agent, and returns where its API is. The end of the test kills it.
func Start(t *testing.T, flags ...string) (addr string) {
	t.Helper()
	home := t.TempDir()
	program := filepath.Join(home, "revokd")
	gobuild.Build(t, program, gobuild.Root(t), "./cmd/revokd")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append([]string{program, "agent", "--dev", "--api-addr", "127.0.0.1:0"}, flags...), Env: []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, Dir: home,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return strings.TrimPrefix(p.URL, "http://")
}

// Open returns a client that is level with a node. The end of the test closes it.
func Open(t *testing.T, addr string) *client.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}
