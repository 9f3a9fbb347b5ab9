//go:build long && unix

// Package interop_test has long tests that run revokd with real web frameworks, gateways and OAuth programs.
package interop_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
