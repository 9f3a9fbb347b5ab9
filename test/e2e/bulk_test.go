//go:build unix

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestBulkSurvivesKill: revoke --from-file goes on by itself when the node is killed and comes back at its address.
func TestBulkSurvivesKill(t *testing.T) {
	t.Parallel()
	const lines = 40_000
	n := harness.NewNode(t, "")
	p, api := n.Start(t)

	h := harness.NewLedger(0)
	entries := make([]harness.Entry, lines)
	var text bytes.Buffer
	for i := range entries {
		entries[i] = h.NextEntry()
		for entries[i].N%16 < 3 { // skip the entries that do not revoke a jti
			entries[i] = h.NextEntry()
		}
		fmt.Fprintf(&text, `{"jti":%q,"iss":%q}`+"\n", entries[i].ID(), harness.Issuer)
	}
	path := filepath.Join(n.Home, "ids.ndjson")
	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.Program, "revoke", "--addr", p.URL, "--from-file", path)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Env = &output, &output, n.Env
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	// Kill the node early in the import, and restart it at the same address.
	held := int64(0)
	for held < 1000 {
		res, err := api.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		held = res.Msg.GetRecords()
	}
	p.Kill()
	if held > lines/2 {
		t.Fatalf("invalid run: %d of %d lines were there before the kill", held, lines)
	}
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: []string{n.Program, "agent", "--dev", "--api-addr", strings.TrimPrefix(p.URL, "http://")}, Env: n.Env, Dir: n.Home,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)

	if err := cmd.Wait(); err != nil {
		t.Fatalf("revoke --from-file = %v, want success:\n%s", err, output.String())
	}
	if !strings.Contains(output.String(), "40000 lines: ") || !strings.Contains(output.String(), " 0 refused") {
		t.Errorf("revoke --from-file printed %q, want 40000 lines and 0 refused", output.String())
	}
	if missing := harness.Lost(t, harness.Client(t, p.URL), entries); len(missing) > 0 {
		t.Errorf("%d of %d revocations are not there", len(missing), lines)
	}
	if _, err := os.Stat(path + ".revokd-progress"); !os.IsNotExist(err) {
		t.Errorf("Stat(the progress file) = %v, want it removed", err)
	}
	t.Logf("%s", output.String())
}
