//go:build long && unix

// Package compose_test runs what Docker Compose makes of the compose file, in Linux namespaces. It needs root, Docker
// Compose and Prometheus, but no Docker Engine.
package compose_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
