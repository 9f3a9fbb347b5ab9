package journal_test

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the sweeps copy files all the time, and their live heap is tiny
	os.Exit(m.Run())
}

// sized is sweep.Size, except that the tag long also asks for the full size.
func sized(t testing.TB, sample, full int) int {
	t.Helper()
	if sparse == 1 {
		return full
	}
	return sweep.Size(t, sample, full)
}

// stride is the distance between the cases that a sweep tries. That of the sample is a prime, so that it reaches every
// position in a byte and in a frame.
func stride(t testing.TB) int {
	t.Helper()
	return sized(t, 67, sparse)
}
