//go:build unix

package harness

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/internal/testkit/mutant"
)

// Program returns the path of revokd, built with a comma-separated list of build tags.
func Program(t *testing.T, tags string) string {
	t.Helper()
	return gobuild.Shared(t, gobuild.Root(t), "-tags", tags, "./cmd/revokd")
}

// Mutant is like [Program], but plants one of the known bugs in test/mutants/testdata.
func Mutant(t *testing.T, name, tags string) string {
	t.Helper()
	overlay, err := mutant.Overlay(t.TempDir(), name)
	if err != nil {
		t.Fatal(err)
	}
	return gobuild.Shared(t, gobuild.Root(t), "-overlay", overlay, "-tags", tags, "./cmd/revokd")
}

// TreeOf returns a copy of the tree of a commit.
func TreeOf(t *testing.T, commit string) string {
	t.Helper()
	tree := filepath.Join(gobuild.SharedDir(t), commit)
	if err := os.Mkdir(tree, 0o700); err == nil {
		unpack := exec.Command("bash", "-o", "pipefail", "-c",
			`git -C ../.. archive "$0" | tar -x -C "$1"`, commit, tree)
		if out, err := unpack.CombinedOutput(); err != nil {
			t.Fatalf("the tree of %s (git fetch --unshallow, if this clone lacks its history): %v\n%s",
				commit, err, out)
		}
	} else if !errors.Is(err, os.ErrExist) {
		t.Fatalf("creating the tree of %s: %v", commit, err)
	}
	return tree
}

// ProgramOf builds the program of a commit. It uses -trimpath, so that copies of a tree share the build cache.
func ProgramOf(t *testing.T, commit, tags string) string {
	t.Helper()
	return gobuild.Shared(t, TreeOf(t, commit), "-trimpath", "-tags", tags, "./cmd/revokd")
}
