// Package alloctest limits how much memory a function may allocate. Tests and fuzz targets use it to check that a small
// input cannot make a parser allocate much.
//
// It reads the allocation counter of the whole process, so other goroutines count too, and tests that use it cannot be
// parallel. Reading the counter stops the world, which is why .ci/fuzz gives each fuzz worker a single thread.
package alloctest

import (
	"runtime"
	"testing"
)

// Bytes returns how many bytes fn allocates.
func Bytes(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// AtMost fails the test if fn allocates more than most bytes. It takes the least of several measurements, to leave
// out other goroutines and the refilling of a [sync.Pool], so fn must do the same work each time.
func AtMost(t testing.TB, most int, fn func()) {
	t.Helper()
	least := ^uint64(0)
	for range measurements {
		least = min(least, Bytes(fn))
		if least <= uint64(most) {
			return
		}
	}
	t.Errorf("the function allocates %d bytes, want at most %d", least, most)
}
