//go:build long

// Package redis_test talks to revokd with client libraries of Redis, and compares its answers with those of Redis. The
// script .ci/redis installs them.
package redis_test

import (
	"testing"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

func TestMain(m *testing.M) { programs.Main(m) }
