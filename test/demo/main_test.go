//go:build long && unix

// Package demo_test runs the command revokd demo.
package demo_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
