package edge_test

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // hundreds of short-lived nodes on a small heap would spend a fifth of the time in the GC
	goleak.VerifyTestMain(m)
}
