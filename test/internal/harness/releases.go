//go:build unix

package harness

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// These releases came before the commit in .ci/promised. Their data still opens and their Go clients still work, but
// their nodes need not form a cluster with today's.
const (
	FirstRelease  = "06a678b439ba0fd04333d1ef9cc12eab89149efe" // 0.1
	SecondRelease = "68432e62f3032b302bc1153bb51e7543d07dc823" // 0.2 adds a node's own key, and redis-values.json
	ThirdRelease  = "cbd89d5ddc570e928e7f7c4e436ec1e2e1f4a9fe" // 0.3 adds parts, rotation marks and Redis values
	FourthRelease = "6e5ca4b2274b5ed5107fe80bc2e972310c46c53f" // 0.4 adds the cluster secret and stored settings
	FifthRelease  = "b861ec46f71d39e225d420cc3a663591ea7d1686" // 0.5 adds long lifetimes and withdrawn ids
)

func PromisedCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(ReadFile(t, filepath.Join("..", "..", ".ci", "promised")))
}

// PromisedProgram builds the program of the commit that .ci/promised names: it and those after it work in
// one cluster, and its data is opened whole.
func PromisedProgram(t *testing.T, tags string) string {
	t.Helper()
	return ProgramOf(t, PromisedCommit(t), tags)
}

// ProgramOf builds the program of a commit. With -trimpath the build cache serves a tree wherever the tree is.
func ProgramOf(t *testing.T, commit, tags string) string {
	t.Helper()
	return gobuild.Shared(t, TreeOf(t, commit), "-trimpath", "-tags", tags, "./cmd/revokd")
}
