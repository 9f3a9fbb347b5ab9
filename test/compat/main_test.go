//go:build long && unix

// Package compat_test opens the data of every release with today's program, and runs the nodes, Go clients and commands
// of the last release beside today's nodes. It needs the git history and network namespaces.
package compat_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
