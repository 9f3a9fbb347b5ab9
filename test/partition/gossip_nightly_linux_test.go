//go:build long && nightly

package partition_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/applab"
)

// TestNightlyLibrariesGossip is TestPartitionOfStreams with the three libraries as further clients.
func TestNightlyLibrariesGossip(t *testing.T) { withoutStreams(t, applab.LibraryServices(t, 3)) }
