//go:build unix

// Package e2e_test has the tests of real revokd processes on loopback that run by default.
package e2e_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
