//go:build long && unix

// Package applications_test checks that Go applications notice nothing while a minority of the nodes fails. It needs
// root, iproute2 and nftables.
package applications_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
