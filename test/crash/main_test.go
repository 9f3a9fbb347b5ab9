//go:build unix

// Package crash_test kills a node under load, and checks that it has kept every acknowledged revocation.
package crash_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
