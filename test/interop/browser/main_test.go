//go:build long

// Package browser_test uses the console and an example in Chromium, which .ci/console installs.
package browser_test

import (
	"testing"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

func TestMain(m *testing.M) { programs.Main(m) }
