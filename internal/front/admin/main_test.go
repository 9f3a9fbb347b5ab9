package admin_test

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/revokd/revokd/internal/testkit/leaktest"
)

func TestMain(m *testing.M) {
	// memberlist's Shutdown does not wait for a probe, which ends by its own timeout seconds later.
	os.Exit(leaktest.Run(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode")))
}
