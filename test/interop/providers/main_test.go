//go:build long

// Package providers_test logs users out through real identity providers, behind nginx.
package providers_test

import (
	"testing"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

func TestMain(m *testing.M) { programs.Main(m) }
