//go:build long && unix

// Package secret_test runs clusters that derive their credentials from a cluster secret. It needs root, iproute2 and
// nftables.
package secret_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
