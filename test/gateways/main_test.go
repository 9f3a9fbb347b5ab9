//go:build long && unix

// Package gateways_test puts nginx, Caddy and HAProxy in front of applications. The script .ci/gateways installs them.
// The tests need root, for network namespaces.
package gateways_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
