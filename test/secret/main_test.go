//go:build long && unix

// Package secret_test runs clusters that derive their credentials from a cluster secret. It needs root, iproute2 and
// nftables. Its nightly test also needs the git history and the libraries in REVOKD_SERVICES.
package secret_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
