//go:build long && unix

// Package issuers_test checks how the settings of issuers spread in a cluster: a thousand issuers, and token lifetimes.
package issuers_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
