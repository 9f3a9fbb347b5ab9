package admin_test

import (
	"os"
	"testing"

	"github.com/revokd/revokd/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }
