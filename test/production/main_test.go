//go:build long && unix

// Package production_test follows the page "Go to production" on machines with systemd, which are Linux namespaces. It
// needs root.
package production_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
