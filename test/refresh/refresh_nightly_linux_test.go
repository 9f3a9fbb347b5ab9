//go:build long && nightly

package refresh_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/faultlab"
)

// The model catches the planted bugs that show only after a grace period or a partition.
func TestNightlyRefreshFindsMutants(t *testing.T) {
	findsMutant(t, "rotate-endless-grace", lateThief, noFault)
	findsMutant(t, "no-fresh-read", loggedOut, func(r *refreshRun) { r.cut(faultlab.Partition) })
}
