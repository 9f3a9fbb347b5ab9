//go:build unix

package harness

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// RevokeNext sends an entry and remembers it if it is acknowledged.
func RevokeNext(t *testing.T, api revokdv1connect.RevocationServiceClient, h *Ledger) error {
	t.Helper()
	e := h.NextEntry()
	_, err := api.Revoke(t.Context(), connect.NewRequest(e.Request(time.Now())))
	if err == nil {
		h.Ack(e)
	}
	return err
}

// ExpectWritesRefused fails unless the node refuses a write with a code and words that say why, goes on with checks, and is not ready for the same reason.
func ExpectWritesRefused(t *testing.T, p *agentproc.Process, api revokdv1connect.RevocationServiceClient, h *Ledger, code connect.Code, why string) {
	t.Helper()
	if err := RevokeNext(t, api, h); connect.CodeOf(err) != code || !strings.Contains(err.Error(), "disk") {
		t.Errorf("write: %v, want %s", err, code)
	}
	if missing := Lost(t, api, h.Acked); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged revocations are not revoked", len(missing), len(h.Acked))
	}
	if status, waiting := readiness(t, p); status != http.StatusServiceUnavailable || !strings.Contains(waiting, why) {
		t.Errorf("/readyz: %d, %q; want the reason %q", status, waiting, why)
	}
}

// AwaitWritable waits until the node takes writes again and is ready.
func AwaitWritable(t *testing.T, p *agentproc.Process, api revokdv1connect.RevocationServiceClient, h *Ledger) {
	t.Helper()
	var err error
	for end := time.Now().Add(Patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) { // it looks at the disk ten times a second
		err = RevokeNext(t, api, h)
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

// ExpectNothingLost starts the node again after a kill: everything acknowledged is revoked.
func ExpectNothingLost(t *testing.T, n *Node, p *agentproc.Process, h *Ledger) {
	t.Helper()
	p.Kill()
	p, api := n.Start(t)
	if missing := Lost(t, api, h.Acked); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged revocations were forgotten", len(missing), len(h.Acked))
	}
	if err := RevokeNext(t, api, h); err != nil {
		t.Errorf("write after the restart: %v", err)
	}
	p.Kill()
}

// StartFails starts an agent that must not start, and returns what it says.
func StartFails(t *testing.T, n *Node) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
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
