//go:build long && unix

// Package nemesis_test puts a cluster through rounds of mixed faults, and checks the history of its answers. It needs
// root, iproute2 and nftables.
package nemesis_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
