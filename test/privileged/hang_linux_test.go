//go:build long

package privileged_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/test/internal/harness"
)

// A node whose file system is frozen refuses writes and reports a hung disk. It recovers when the file system thaws.
func TestDiskHangs(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s (needs root and a loop device): %v: %s", args[0], err, out)
		}
	}

	image := filepath.Join(t.TempDir(), "image")
	run("mkfs.ext4", "-q", image, "64M")
	run("mount", "-o", "loop", image, n.Home)
	t.Cleanup(func() { run("umount", "--lazy", n.Home) })
	p, api := n.Start(t)
	t.Cleanup(func() { _ = exec.Command("fsfreeze", "--unfreeze", n.Home).Run() }) // fails if it is not frozen
	h := harness.NewLedger(0)
	metrics := func() string {
		res, err := http.Get(p.URL + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		page, _ := io.ReadAll(res.Body)
		return string(page)
	}

	// A process that is stopped during a commit does not blame its disk.
	run("fsfreeze", "--freeze", n.Home)
	written := make(chan error, 1)
	go func() { written <- harness.RevokeNext(t, api, h) }()
	time.Sleep(500 * time.Millisecond) // the commit has begun
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads { // kill could choose the one that waits for the disk, and so stop none
		id, _ := strconv.Atoi(thread.Name())
		if err := syscall.Tgkill(p.Pid(), id, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(6 * time.Second) // longer than a commit may take before the disk counts as hung
	if err := syscall.Kill(p.Pid(), syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	time.Sleep(500 * time.Millisecond) // its timers fire
	run("fsfreeze", "--unfreeze", n.Home)
	if err := <-written; err != nil || strings.Contains(p.Stderr(), "hung") {
		t.Fatalf("Revoke across SIGSTOP = %v, want nil and no hung disk in the log:\n%s", err, p.Stderr())
	}

	// A waiting write fails in time for a command to try another node.
	run("fsfreeze", "--freeze", n.Home)
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
	defer cancel()
	_, err = api.Revoke(ctx, connect.NewRequest(h.NextEntry().Request(time.Now())))
	if harness.ErrorKind(err) != "disk" {
		t.Errorf("Revoke on a frozen file system = %v, want the kind disk", err)
	}
	harness.ExpectWritesRefused(t, p, api, h, connect.CodeUnavailable, "hung")
	if !strings.Contains(metrics(), "revokd_journal_failed 1") {
		t.Error("revokd_journal_failed is not 1")
	}
	for _, command := range []string{"health", "status"} {
		if _, out := n.Try(t, command, "--addr", p.URL); !strings.Contains(out, "hung") {
			t.Errorf("revokd %s = %q, want it to report a hung disk", command, out)
		}
	}
	if !strings.Contains(p.Stderr(), "the journal refuses writes") {
		t.Errorf("the log does not say that the journal refuses writes:\n%s", p.Stderr())
	}

	run("fsfreeze", "--unfreeze", n.Home)
	harness.AwaitWritable(t, p, api, h)
	if !strings.Contains(metrics(), "revokd_journal_failed 0") {
		t.Error("revokd_journal_failed is not 0 again")
	}
	harness.ExpectNothingLost(t, n, p, h)
}
