//go:build long && unix

package e2e_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestCrashLoopFindsMutant: the same loop finds a node that acknowledges before it writes.
func TestCrashLoopFindsMutant(t *testing.T) {
	n := harness.NewNode(t, "")
	n.Program = harness.Mutant(t, "ack-before-write", "")
	if crashes(t, n, 30, crashSeed(t), true) == 0 {
		t.Error("30 rounds did not find a node that acknowledges before it writes")
	}
}
