//go:build long && nightly

package partition_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/applab"
)

// TestNightlyLibrariesGossip adds the three libraries.
func TestNightlyLibrariesGossip(t *testing.T) { withoutStreams(t, applab.LibraryServices(t, 3)) }
