// These are the tests of package edge that call it with grpc-go. If they were in that package's directory, "go mod
// tidy" would bring gRPC into every application that imports revokdtest or embedded.

package edgetest_test

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/revokd/revokd/internal/testkit/leaktest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // hundreds of short-lived nodes on a small heap would spend a fifth of the time in the GC
	os.Exit(leaktest.Run(m))
}
