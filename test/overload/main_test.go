//go:build long && unix

// Package overload_test sends bad input and excessive load to nodes, while other clients must be served. It needs an
// idle machine.
package overload_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
