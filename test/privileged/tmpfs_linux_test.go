//go:build long

package privileged_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// mountTmpfs mounts a small file system on the node's home directory.
func mountTmpfs(t *testing.T, n *harness.Node, size string) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("mounting a small file system needs root")
	}
	if err := syscall.Mount("revokd-test", n.Home, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("a file system cannot be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(n.Home, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// A node that has filled a real file system refuses writes, accepts them again when there is space, and loses nothing.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "", "REVOKD_AUDIT_ON_FAILURE=continue")
	mountTmpfs(t, n, "1m")
	ballast := filepath.Join(n.Home, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 300<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	p, api := n.Start(t)
	h := harness.NewLedger(0)

	var full error
	for full == nil {
		batch := make([]harness.Entry, 200)
		req := &revokdv1.RevokeBatchRequest{}
		for i := range batch {
			batch[i] = h.NextEntry()
			req.Items = append(req.Items, batch[i].Request(time.Now()))
		}
		_, full = api.RevokeBatch(t.Context(), connect.NewRequest(req))
		if full == nil {
			h.Ack(batch...)
		}
		if len(h.Acked) > 200_000 {
			t.Fatal("the disk is not full after 200000 revocations")
		}
	}
	if connect.CodeOf(full) != connect.CodeResourceExhausted {
		t.Errorf("RevokeBatch on a full disk = %v, want ResourceExhausted", full)
	}
	for harness.RevokeNext(t, api, h) == nil { // single revocations may still fit
	}
	harness.ExpectWritesRefused(t, p, api, h, connect.CodeResourceExhausted, "full")

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	harness.AwaitWritable(t, p, api, h)
	t.Logf("%d acknowledged", len(h.Acked))
	harness.ExpectNothingLost(t, n, p, h)
}

// TestReadOnlyDirectory: a node that cannot write does not start, and names the directory.
func TestReadOnlyDirectory(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	mountTmpfs(t, n, "1m")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	if err := harness.RevokeNext(t, api, h); err != nil {
		t.Fatal(err)
	}
	p.Kill()

	remount := func(flags uintptr) {
		t.Helper()
		if err := syscall.Mount("revokd-test", n.Home, "tmpfs", syscall.MS_REMOUNT|flags, ""); err != nil {
			t.Fatal(err)
		}
	}
	remount(syscall.MS_RDONLY)
	said := harness.StartFails(t, n)
	if !strings.Contains(said, "read-only file system") || !strings.Contains(said, n.Home) {
		t.Errorf("the agent failed with %q, want it to name the read-only directory", said)
	}
	remount(0)
	harness.ExpectNothingLost(t, n, p, h)
}
