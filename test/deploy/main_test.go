//go:build long && unix

// Package deploy_test has long tests that run the deployment files, and the procedures of the operations manual.
package deploy_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
