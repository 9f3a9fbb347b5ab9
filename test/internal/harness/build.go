//go:build unix

package harness

import (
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
