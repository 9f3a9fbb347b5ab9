//go:build long && unix

// Package partition_test puts a cluster through partitions, packet loss and unauthenticated peers. It needs root,
// iproute2, nftables and the git history. Its nightly test also needs the libraries in REVOKD_SERVICES.
package partition_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
