package node

import (
	"math"
	"runtime/debug"
	"testing"
)

// The replication log shrinks with the heap's limit, and keeps its full size without one.
func TestLogFitsHeapLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for limit, want := range map[int64]int{math.MaxInt64: 40 << 20, 128 << 20: 16 << 20, 16 << 20: 4 << 20} {
		debug.SetMemoryLimit(limit)
		if got := logBytes(); got != want {
			t.Errorf("logBytes() under a limit of %d = %d, want %d", limit, got, want)
		}
	}
}
