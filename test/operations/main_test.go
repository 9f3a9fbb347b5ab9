//go:build long && unix

// Package operations_test follows the procedures of the operations manual: troubleshooting, resizing and key rotation.
package operations_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
