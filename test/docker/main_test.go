//go:build long && unix

// Package docker_test runs the compose file on a Docker Engine.
package docker_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
