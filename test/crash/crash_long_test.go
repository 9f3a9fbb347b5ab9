//go:build long && unix

package crash_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestCrashLoopFindsMutant: the same loop finds a node that acknowledges before it writes.
func TestCrashLoopFindsMutant(t *testing.T) {
	n := harness.NewNode(t, "")
	n.Program = harness.Mutant(t, "ack-before-write", "")
	if crashLoop(t, n, 30, crashSeed(t), true) == 0 {
		t.Error("30 rounds did not find a node that acknowledges before it writes")
	}
}

// TestCrashLoopLosesWrites: the same loop, but each kill loses what the node enforces and has not yet written, as a
// power cut would. None of that was acknowledged.
func TestCrashLoopLosesWrites(t *testing.T) {
	t.Parallel()
	rounds := harness.FromEnv(t, "REVOKD_CRASH_ROUNDS", 10)
	if forgotten := crashLoop(t, harness.NewFaultyNode(t), rounds, crashSeed(t), false); forgotten != 0 {
		t.Errorf("%d acknowledged revocations were forgotten", forgotten)
	}
}
