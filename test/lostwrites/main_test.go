//go:build long && unix

// Package lostwrites_test crashes a node between sending a record and its fsync, or lets its disk hang or fill up. It
// needs root, iproute2, nftables and the git history.
package lostwrites_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
