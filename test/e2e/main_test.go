//go:build unix

// Package e2e_test has the tests of real revokd processes on loopback that run by default.
package e2e_test

import (
	"log"
	"os"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) {
	if os.Getenv(applicationVariable) == "" {
		harness.Main(m)
	} else if err := runApplication(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
