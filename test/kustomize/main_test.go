//go:build long && unix

// Package kustomize_test follows the Kustomize guide on a real kubelet, which .ci/kubelet installs.
package kustomize_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
