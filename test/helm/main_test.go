//go:build long && unix

// Package helm_test follows the Kubernetes guide on a real kubelet, which .ci/kubelet installs.
package helm_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
