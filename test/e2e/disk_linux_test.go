package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/test/internal/harness"
)

// A node whose disk fails refuses writes, says why, and still answers checks. It recovers by itself from a full disk,
// but from an I/O error only after a restart.
func TestDiskFails(t *testing.T) {
	t.Parallel()
	for disk, test := range map[string]struct {
		code  connect.Code
		why   string
		heals bool
	}{
		"ENOSPC":    {connect.CodeResourceExhausted, "full", true},
		"EIO-write": {connect.CodeUnavailable, "failed", false},
		"EIO-fsync": {connect.CodeUnavailable, "failed", false},
	} {
		t.Run(disk, func(t *testing.T) {
			n := harness.NewFaultyNode(t, "REVOKD_AUDIT_ON_FAILURE=continue")
			p, api := n.Start(t)
			h := harness.NewLedger(0)
			for range 20 {
				if err := harness.RevokeNext(t, api, h); err != nil {
					t.Fatal(err)
				}
			}

			n.Fault(t, "disk="+disk)
			for range 3 {
				harness.ExpectWritesRefused(t, p, api, h, test.code, test.why)
			}

			n.Fault(t, "")
			if test.heals {
				harness.AwaitWritable(t, p, api, h)
			} else {
				harness.ExpectWritesRefused(t, p, api, h, test.code, test.why)
			}
			harness.ExpectNothingLost(t, n, p, h)
		})
	}
}

// TestTwoProcesses: the second agent on one directory does not start, and the first one does not notice.
func TestTwoProcesses(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	said := harness.StartFails(t, n)
	if !strings.Contains(said, "in use by another process") || !strings.Contains(said, n.Home) {
		t.Errorf("the second agent failed with %q, want it to name the directory in use", said)
	}

	if err := harness.RevokeNext(t, api, h); err != nil {
		t.Error(err)
	}
	harness.ExpectNothingLost(t, n, p, h)
}

// TestDirectoryRemoved: somebody removes the data under a running node. It refuses writes, goes on with checks, and does not
// begin a new directory that would hide what has gone.
func TestDirectoryRemoved(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	for range 20 {
		if err := harness.RevokeNext(t, api, h); err != nil {
			t.Fatal(err)
		}
	}

	data := filepath.Join(n.Home, ".local", "state", "revokd")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		harness.ExpectWritesRefused(t, p, api, h, connect.CodeUnavailable, "removed")
	}
	if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(the data directory) = %v, want ErrNotExist", err)
	}
	p.Kill()
}
