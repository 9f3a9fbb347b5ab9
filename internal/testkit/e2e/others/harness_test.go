//go:build long

package others

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/e2e"
)

// program is the path of the real program, built from this tree.
var program string

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "revokd-others")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "revokd")
	build := exec.Command("go", "build", "-o", program, "./cmd/revokd")
	build.Dir, build.Stdout, build.Stderr = filepath.Join("..", "..", "..", ".."), os.Stderr, os.Stderr
	if err := build.Run(); err != nil {
		return 1
	}
	return m.Run()
}

// agent starts a node as a process of its own, with home as its directory, and waits until it is ready. Its API listens on a free port of loopback, unless args
// say otherwise. The end of the test kills it.
func agent(t *testing.T, home string, args ...string) *e2e.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := e2e.Start(ctx, e2e.Config{
		Args: append([]string{program, "agent", "--api-addr", "127.0.0.1:0"}, args...), Env: []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, Dir: home,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}
