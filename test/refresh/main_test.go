//go:build long && unix

// Package refresh_test rotates refresh tokens under faults, and checks the history against a model. It needs root,
// iproute2 and nftables.
package refresh_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
