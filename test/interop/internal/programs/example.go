//go:build long

package programs

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// Repository is the path of the repository's root from a directory directly below test/interop.
var Repository = filepath.Join("..", "..", "..")

// BuildExample builds a program of examples/ and returns its path.
func BuildExample(t *testing.T, name string) string {
	t.Helper()
	return gobuild.Shared(t, filepath.Join(Repository, "examples"), "./"+name)
}

var goBlock = regexp.MustCompile("(?s)```go\n(func .*?)```")

// GuideOf returns docs/guide/NAME.md, and checks that the Go function which it quotes is in examples/NAME.
func GuideOf(t *testing.T, name string) string {
	t.Helper()
	guide, errGuide := os.ReadFile(filepath.Join(Repository, "docs", "guide", name+".md"))
	source, errSource := os.ReadFile(filepath.Join(Repository, "examples", name, "main.go"))
	if err := errors.Join(errGuide, errSource); err != nil {
		t.Fatal(err)
	}
	if quoted := goBlock.FindSubmatch(guide); quoted == nil || !bytes.Contains(source, quoted[1]) {
		t.Errorf("%s.md does not quote a function of its example", name)
	}
	return string(guide)
}

var exampleURL = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// StartExample starts a program from [BuildExample] on a free port, and returns its URL. The end of the test kills it.
func StartExample(t *testing.T, path string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), path, "127.0.0.1:0")
	cmd.Env = env
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed

	log := bufio.NewReader(stderr)
	first, err := log.ReadString('\n') // the program gives up after a minute
	url := exampleURL.FindString(first)
	if url == "" {
		t.Fatalf("first line of %s = %q, %v; want its URL", filepath.Base(path), first, err)
	}
	go func() { _, _ = io.Copy(os.Stderr, log) }()
	return url
}
