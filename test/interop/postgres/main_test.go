//go:build long

// Package postgres_test follows the guide about API keys with a real PostgreSQL, which .ci/rotation installs.
package postgres_test

import (
	"testing"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

func TestMain(m *testing.M) { programs.Main(m) }
