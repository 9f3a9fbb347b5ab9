package journal_test

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // these tests make much garbage with a tiny live heap, so the default collects too often
	os.Exit(m.Run())
}

// sweepSize is sweep.Size, except that the tag long also asks for the full size.
func sweepSize(t testing.TB, sample, full int) int {
	t.Helper()
	if fullStride == 1 {
		return full
	}
	return sweep.Size(t, sample, full)
}

// stride returns n such that an exhaustive test tries only every n-th case. The default is a prime, so that the cases
// still cover every position in a byte and in a frame.
func stride(t testing.TB) int {
	t.Helper()
	return sweepSize(t, 67, fullStride)
}
