//go:build long && unix

// Package clients_test checks how Go clients start, idle and fail over beside real nodes.
// It needs the git history, to build the last release.
package clients_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
