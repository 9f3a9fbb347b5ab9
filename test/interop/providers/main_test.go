//go:build long

// Package providers_test logs users out through real identity providers, behind nginx.
// The scripts .ci/hydra and .ci/keycloak build or install the providers that are separate programs.
package providers_test

import (
	"testing"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

func TestMain(m *testing.M) { programs.Main(m) }
