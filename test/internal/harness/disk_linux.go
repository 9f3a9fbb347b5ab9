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
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// RevokeNext sends the ledger's next entry, and records it if it is acknowledged.
func RevokeNext(t *testing.T, api revokdv1connect.RevocationServiceClient, h *Ledger) error {
	t.Helper()
	e := h.NextEntry()
	_, err := api.Revoke(t.Context(), connect.NewRequest(e.Request(time.Now())))
	if err == nil {
		h.Ack(e)
	}
	return err
}

// ExpectWritesRefused checks that the node refuses a write with code and blames its disk, that it still answers checks,
// and that /readyz fails with a reason that contains why.
func ExpectWritesRefused(
	t *testing.T, p *agentproc.Process, api revokdv1connect.RevocationServiceClient, h *Ledger,
	code connect.Code, why string,
) {
	t.Helper()
	if err := RevokeNext(t, api, h); connect.CodeOf(err) != code || !strings.Contains(err.Error(), "disk") {
		t.Errorf("Revoke = %v, want %s because of the disk", err, code)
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
	wait.ForSuccess(t, Patience, "the node accepts writes again", func() error { return RevokeNext(t, api, h) })
	if status, waiting := readiness(t, p); status != http.StatusOK {
		t.Errorf("GET /readyz = %d, waiting for %q; want 200", status, waiting)
	}
}

// readiness returns the status of /readyz, and what the node is waiting for.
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

// ExpectNothingLost kills and restarts the node, and checks that it has every acknowledged entry and accepts a write.
// It leaves the node stopped.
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

// StartFails starts the agent, checks that it exits with code 1, and returns the text of that failure.
func StartFails(t *testing.T, n *Node) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, n.config())
	if err == nil {
		p.Kill()
		t.Fatal("the agent started, want it to fail")
	}

	if ctx.Err() != nil || !strings.Contains(err.Error(), "ended with exit code 1") {
		t.Errorf("starting the agent: %v, want exit code 1", err)
	}
	return err.Error()
}
