//go:build long && unix

package testcache_test

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/mutant"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNightlyCachedPass checks, in a copy of the tree, that go test reruns the tests that start revokd after any change
// to its sources, in this module and in another one.
func TestNightlyCachedPass(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	tree := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		path := filepath.Join(tree, name)
		old := time.Now().Add(-time.Minute) // go test caches nothing that depends on a file of the last two seconds
		err := errors.Join(
			os.MkdirAll(filepath.Dir(path), 0o700),
			os.WriteFile(path, []byte(content), 0o600),
			os.Chtimes(path, old, old),
		)
		if err != nil {
			t.Fatal(err)
		}
	}

	files, err := exec.Command("git", "-C", root, "ls-files", "-z", "-co", "--exclude-standard").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq(string(files), "\x00") {
		if info, err := os.Stat(filepath.Join(root, name)); err == nil && info.Mode().IsRegular() {
			write(name, harness.ReadFile(t, filepath.Join(root, name)))
		}
	}

	type suite struct{ module, pkg, test string }
	grpc, example := suite{".", "./test/e2e", "TestGRPC"}, suite{"examples", "./webapp", "TestWebapp"}
	const passed, cached, failed = "passed", "cached", "failed"
	expect := func(when string, s suite, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", "test", "-run", "^"+s.test+"$", s.pkg)
		cmd.Dir = filepath.Join(tree, s.module)
		cmd.Env = append(cmd.Environ(), "GOFLAGS=") // it could hold -count=1
		out, err := cmd.CombinedOutput()

		got := passed
		switch {
		case strings.Contains(string(out), "--- FAIL: "+s.test):
			got = failed
		case err != nil || strings.Contains(string(out), "no tests to run"):
			t.Fatalf("%s: %s did not run: %v\n%s", when, s.test, err, out)
		case strings.Contains(string(out), "(cached)"):
			got = cached
		}
		if got != want {
			t.Fatalf("%s: go test -run %s = %s, want %s\n%s", when, s.test, got, want, out)
		}
	}
	rerunsOnce := func(when string) {
		t.Helper()
		for _, s := range []suite{grpc, example} {
			expect(when, s, passed)
			expect("again "+when, s, cached)
		}
	}

	rerunsOnce("at the start")
	for _, name := range []string{"go.mod", "internal/shared/faults/on.go", "internal/front/console/style.css"} {
		write(name, harness.ReadFile(t, filepath.Join(tree, name))+"\n")
		rerunsOnce("after a change to " + name)
	}
	write("cmd/revokd/added.go", "package main\n")
	rerunsOnce("after a file was added")
	write("docs/added.md", "# No source\n")
	expect("after a change to the manual", grpc, cached)

	// A planted bug must turn the cached pass into a failure.
	path, err := mutant.Overlay(t.TempDir(), "revoked-is-active")
	if err != nil {
		t.Fatal(err)
	}
	var overlay struct{ Replace map[string]string }
	if err := json.Unmarshal([]byte(harness.ReadFile(t, path)), &overlay); err != nil {
		t.Fatal(err)
	}
	for source, patched := range overlay.Replace {
		write(strings.TrimPrefix(source, root), harness.ReadFile(t, patched))
	}
	expect("with a server that accepts revoked tokens", grpc, failed)
}
