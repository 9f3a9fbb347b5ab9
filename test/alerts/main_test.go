//go:build long && unix

// Package alerts_test evaluates the alert rules, also on the metrics of real nodes. It needs promtool.
package alerts_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
