//go:build long && unix

// Package propagation_test measures how soon a revocation reaches every node.
package propagation_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
