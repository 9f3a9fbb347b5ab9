// Package gobuild builds programs for tests, and makes go test rerun those tests when a program's source changes.
//
// The test cache knows only the test binary and the files that the test process opens. It cannot see what a go build
// subprocess reads, so without this package a test could print "ok (cached)" for a broken server. Every test that
// runs the go command to build a program must use [Build], [Shared] or [Track].
//
// The functions take the directory to build in and the arguments of go build, of which the package is the last. They
// are safe for concurrent use. They cannot be called from TestMain, because the cache records nothing before m.Run.
package gobuild

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// Root returns the root of the repository, relative to the working directory.
func Root(t testing.TB) string {
	t.Helper()
	root := "."
	for range 8 {
		if _, err := os.Stat(filepath.Join(root, "cmd", "revokd", "main.go")); err == nil {
			return root
		}
		root = filepath.Join(root, "..")
	}
	t.Fatal("no cmd/revokd in or above the working directory")
	return ""
}

// Build builds a program into the file out, which must be an absolute path.
func Build(t testing.TB, out, dir string, args ...string) {
	t.Helper()
	Track(t, dir, args...)
	if err := build(Root(t), out, dir, args); err != nil {
		t.Fatal(err)
	}
}

// build uses go run, with a launcher that copies the executable instead of starting it. Unlike go build, go run keeps
// the executable in the build cache, so an unchanged program is not linked again.
func build(root, out, dir string, args []string) error {
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil { // as go build -o does
		return err
	}

	source, err := filepath.Abs(filepath.Join(root, "internal", "testkit", "gobuild", "testdata", "copy.go"))
	if err != nil {
		return err
	}
	launcher := `go run "` + source + `"` // not %q: -exec understands quotes, but not backslash escapes
	cmd := goCommand(dir, slices.Concat([]string{"run", "-exec", launcher}, args, []string{out}))
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building %v: %w\n%s", args, err, output)
	}
	return nil
}

// goCommand prepares a run of the go command. With -trimpath it turns cgo off, as releases do, so that all such
// builds share their entries in the build cache.
func goCommand(dir string, args []string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	if slices.Contains(args, "-trimpath") {
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	}
	return cmd
}

var (
	programs  memo[string] // paths of the programs that Shared has built
	sharedDir string       // set once by makeSharedDir

	makeSharedDir = sync.OnceValue(func() (err error) {
		sharedDir, err = os.MkdirTemp("", "revokd-programs")
		return err
	})
)

// Shared builds a program once for all tests of the process, and returns its path. TestMain must call [RemoveShared].
func Shared(t testing.TB, dir string, args ...string) string {
	t.Helper()
	Track(t, dir, args...)

	root := Root(t)
	parent := SharedDir(t)
	path, err := programs.get(dir, args, func() (string, error) {
		own, err := os.MkdirTemp(parent, "")
		if err != nil {
			return "", err
		}
		out := filepath.Join(own, filepath.Base(args[len(args)-1]))
		return out, build(root, out, dir, args)
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// SharedDir returns a temporary directory that lasts until [RemoveShared].
func SharedDir(t testing.TB) string {
	t.Helper()
	if err := makeSharedDir(); err != nil {
		t.Fatal(err)
	}
	return sharedDir
}

// RemoveShared deletes [SharedDir] with the programs in it. No test may be running.
func RemoveShared() error { return os.RemoveAll(sharedDir) }

// memo computes one value for each build. Only callers that ask about the same build wait for each other.
type memo[T any] struct{ onces sync.Map }

func (m *memo[T]) get(dir string, args []string, compute func() (T, error)) (T, error) {
	once, _ := m.onces.LoadOrStore(fmt.Sprintf("%q %q", dir, args), sync.OnceValues(compute))
	return once.(func() (T, error))()
}
