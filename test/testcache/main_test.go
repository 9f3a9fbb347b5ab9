//go:build long && unix

// Package testcache_test checks that go test does not report a cached pass after the program has changed.
// It needs a git checkout.
package testcache_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
