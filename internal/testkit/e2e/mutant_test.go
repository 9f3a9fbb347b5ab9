//go:build long && unix

package e2e_test

import (
	"os"
	"path/filepath"
	"testing"
)

// TestCrashLoopFindsMutant: the same loop finds a node that acknowledges before it writes.
func TestCrashLoopFindsMutant(t *testing.T) {
	control := filepath.Join(t.TempDir(), "faults")
	if err := os.WriteFile(control, []byte("mutant=ack-before-write\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if crashes(t, newNode(t, "faults", "REVOKD_FAULTS="+control), 30, crashSeed(t), true) == 0 {
		t.Error("30 rounds did not find a node that acknowledges before it writes")
	}
}
