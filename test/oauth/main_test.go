//go:build long && unix

// Package oauth_test runs programs that revoke and introspect tokens by OAuth 2.0, which .ci/oauth installs.
// The tests need root, for a network namespace.
package oauth_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
