//go:build long && unix

// Package privileged_test has the tests of single nodes that need root: mounts, other accounts, cgroups and listeners
// beyond loopback. It also needs Linux with a loop device, and unshare, ip, mkfs.ext4 and fsfreeze.
package privileged_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
