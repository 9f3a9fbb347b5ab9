// Package sweep sizes exhaustive tests. By default they run a fixed sample, which keeps go test ./... fast.
// With REVOKD_SWEEP=full they run every case; CI does that for each package that imports this one.
package sweep

import (
	"os"
	"testing"
)

// Full reports whether every case is to be run. A misspelled setting fails the test, because it would otherwise
// turn the full run into a sample.
func Full(t testing.TB) bool {
	t.Helper()
	setting := os.Getenv("REVOKD_SWEEP")
	if setting != "" && setting != "full" {
		t.Fatalf("REVOKD_SWEEP is %q, want full or nothing", setting)
	}
	return setting == "full"
}

// Size returns sample by default, and full in a full sweep.
func Size[T any](t testing.TB, sample, full T) T {
	t.Helper()
	if Full(t) {
		return full
	}
	return sample
}
