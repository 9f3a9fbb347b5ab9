//go:build long && nightly && unix

// Package libraries_test checks that applications in Python, Node.js and Java notice nothing while a minority of the
// nodes fails. It needs network namespaces, and the libraries in REVOKD_SERVICES.
package libraries_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
