//go:build unix

package harness

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

// These releases came before the commit in .ci/promised. Their data still opens and their Go clients still work, but
// their nodes need not form a cluster with today's.
const (
	FirstRelease   = "06a678b439ba0fd04333d1ef9cc12eab89149efe" // 0.1
	SecondRelease  = "68432e62f3032b302bc1153bb51e7543d07dc823" // 0.2 adds a node's own key, and redis-values.json
	ThirdRelease   = "cbd89d5ddc570e928e7f7c4e436ec1e2e1f4a9fe" // 0.3 adds parts, rotation marks and Redis values
	FourthRelease  = "6e5ca4b2274b5ed5107fe80bc2e972310c46c53f" // 0.4 adds the cluster secret and stored settings
	FifthRelease   = "b861ec46f71d39e225d420cc3a663591ea7d1686" // 0.5 adds long lifetimes and withdrawn ids
	SixthRelease   = "6a4b1317e87657a410b20cbcd47d4a71a744e057" // 0.6 adds lowered lifetimes and many issuers
	SeventhRelease = "d7cfe8c6edba257782509489afbca128899c0022" // 0.7 adds journal ids and verified keys
)

// PromisedCommit returns the commit in .ci/promised. Today's nodes must form a cluster with its nodes, and read all of
// their data.
func PromisedCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(ReadFile(t, filepath.Join("..", "..", ".ci", "promised")))
}

// PromisedProgram builds the program of [PromisedCommit].
func PromisedProgram(t *testing.T, tags string) string {
	t.Helper()
	return ProgramOf(t, PromisedCommit(t), tags)
}

// ProgramOf builds the program of a commit. It uses -trimpath, so that copies of a tree share the build cache.
func ProgramOf(t *testing.T, commit, tags string) string {
	t.Helper()
	return gobuild.Shared(t, TreeOf(t, commit), "-trimpath", "-tags", tags, "./cmd/revokd")
}
