//go:build long && unix

// Package oracle_test plays seeded histories on real nodes and on a model of the manual, and compares the answers.
// It needs Linux.
package oracle_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
