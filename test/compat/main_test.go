//go:build long && unix

// Package compat_test runs the nodes, clients and data of earlier releases with those of today. It needs the git
// history and network namespaces.
package compat_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
