//go:build long && unix

// Package balancer_test checks how clients of every language choose a node, and leave a bad one behind a load balancer.
// It needs network namespaces, HAProxy, Caddy, and the libraries in REVOKD_SERVICES.
package balancer_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
