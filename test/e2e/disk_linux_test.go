package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// revoke sends an entry and remembers it if it is acknowledged.
func revoke(t *testing.T, api revokdv1connect.RevocationServiceClient, h *harness.Ledger) error {
	t.Helper()
	e := h.NextEntry()
	_, err := api.Revoke(t.Context(), connect.NewRequest(e.Request(time.Now())))
	if err == nil {
		h.Ack(e)
	}
	return err
}

// refused fails unless the node refuses a write with a code and words that say why, goes on with checks, and is not ready for the same reason.
func refused(t *testing.T, p *agentproc.Process, api revokdv1connect.RevocationServiceClient, h *harness.Ledger, code connect.Code, why string) {
	t.Helper()
	if err := revoke(t, api, h); connect.CodeOf(err) != code || !strings.Contains(err.Error(), "disk") {
		t.Errorf("write: %v, want %s", err, code)
	}
	if missing := harness.Lost(t, api, h.Acked); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged revocations are not revoked", len(missing), len(h.Acked))
	}
	if status, waiting := readiness(t, p); status != http.StatusServiceUnavailable || !strings.Contains(waiting, why) {
		t.Errorf("/readyz: %d, %q; want the reason %q", status, waiting, why)
	}
}

// again waits until the node takes writes again and is ready.
func again(t *testing.T, p *agentproc.Process, api revokdv1connect.RevocationServiceClient, h *harness.Ledger) {
	t.Helper()
	var err error
	for end := time.Now().Add(harness.Patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) { // it looks at the disk ten times a second
		err = revoke(t, api, h)
		if err == nil {
			if status, waiting := readiness(t, p); status != http.StatusOK {
				t.Errorf("/readyz: %d, %s", status, waiting)
			}
			return
		}
	}
	t.Fatalf("no writes though the cause is gone: %v", err)
}

func readiness(t *testing.T, p *agentproc.Process) (status int, waiting string) {
	t.Helper()
	res, err := http.Get(p.URL + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var answer struct{ WaitingFor []string }
	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, strings.Join(answer.WaitingFor, "; ")
}

// after starts the node again after a kill: everything acknowledged is revoked.
func after(t *testing.T, n *harness.Node, p *agentproc.Process, h *harness.Ledger) {
	t.Helper()
	p.Kill()
	p, api := n.Start(t)
	if missing := harness.Lost(t, api, h.Acked); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged revocations were forgotten", len(missing), len(h.Acked))
	}
	if err := revoke(t, api, h); err != nil {
		t.Errorf("write after the restart: %v", err)
	}
	p.Kill()
}

// TestDiskFails: the disk of a running node fails. It says so, acknowledges nothing more, goes on with checks; it takes writes
// again by itself when space returns, and after an error of the device only when it is started again.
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
				if err := revoke(t, api, h); err != nil {
					t.Fatal(err)
				}
			}
			n.Fault(t, "disk="+disk)
			for range 3 {
				refused(t, p, api, h, test.code, test.why)
			}
			n.Fault(t, "")
			if test.heals {
				again(t, p, api, h)
			} else {
				refused(t, p, api, h, test.code, test.why)
			}
			after(t, n, p, h)
		})
	}
}

// startFails starts an agent that must not start, and returns what it says.
func startFails(t *testing.T, n *harness.Node) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{Args: []string{n.Program, "agent", "--dev", "--api-addr", "127.0.0.1:0"}, Env: n.Env, Dir: n.Home})
	if err == nil {
		p.Kill()
		t.Fatal("the agent starts")
	}
	if ctx.Err() != nil || !strings.Contains(err.Error(), "ended with exit code 1") {
		t.Errorf("the agent does not end with code 1: %v", err)
	}
	return err.Error()
}

// TestTwoProcesses: the second agent on one directory does not start, and the first one does not notice.
func TestTwoProcesses(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	if said := startFails(t, n); !strings.Contains(said, "in use by another process") || !strings.Contains(said, n.Home) {
		t.Errorf("the second agent says: %s", said)
	}
	if err := revoke(t, api, h); err != nil {
		t.Error(err)
	}
	after(t, n, p, h)
}

// TestDirectoryRemoved: somebody removes the data under a running node. It refuses writes, goes on with checks, and does not
// begin a new directory that would hide what has gone.
func TestDirectoryRemoved(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	h := harness.NewLedger(0)
	for range 20 {
		if err := revoke(t, api, h); err != nil {
			t.Fatal(err)
		}
	}
	data := filepath.Join(n.Home, ".local", "state", "revokd")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		refused(t, p, api, h, connect.CodeUnavailable, "removed")
	}
	if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory was made again: %v", err)
	}
	p.Kill()
}
