//go:build !faults

package faults

import (
	"os"
	"path/filepath"
	"testing"
)

// Without the build tag faults, a control file has no effect.
func TestReleaseBuildIgnoresControlFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	if err := os.WriteFile(path, []byte("clock=1h\ndisk=ENOSPC\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(Env, path)
	if Value("disk") != "" || Value("clock") != "" {
		t.Errorf("Value(disk) = %q and Value(clock) = %q, want both empty", Value("disk"), Value("clock"))
	}
}
