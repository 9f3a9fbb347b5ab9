//go:build long && unix

// Package upgrade_test takes a cluster to a synthetic later version and back. It needs root, iproute2 and nftables.
package upgrade_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
