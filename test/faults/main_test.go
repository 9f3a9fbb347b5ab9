//go:build long && unix

// Package faults_test has long tests that put real clusters under crashes, partitions, load and upgrades.
package faults_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
