//go:build long

package compat_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNodeWithoutLeasesIsRefused: today's nodes do not replicate with a node of 0.9, whose writes would return before
// the holders of leases have them. They log the reason, and that node accepts no token.
func TestNodeWithoutLeasesIsRefused(t *testing.T) {
	program := harness.ReleaseProgram(t, "0.9", "")
	f := harness.NewFleet(t, 3)
	seed := f.Nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	old, err := agentproc.Start(ctx, agentproc.Config{
		Env: harness.NewNode(t, "").Env, Dir: f.Home, Unready: true,
		Args: []string{
			program, "agent", "--dev", "--node-name=old", "--data-dir", f.Home, "--api-addr=127.0.0.1:0",
			"--join", harness.Addrs(seed)[0],
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(old.Kill)

	for _, m := range f.Nodes {
		f.Until(m.Name+" says why it refuses the node", func() error {
			if !strings.Contains(m.Proc.Stderr(), "its release is too old") {
				return errors.New(old.Stderr())
			}
			return nil
		})
	}
	if _, err := f.Revoke(t.Context(), seed, "revoked", nil); err != nil {
		t.Fatalf("Revoke beside the refused node: %v", err)
	}

	if old.Ready(t.Context()) {
		t.Error("the refused node is ready, want it unready")
	}
	res, err := harness.Client(t, old.URL).Check(t.Context(), connect.NewRequest(harness.CheckRequest("revoked")))
	if err == nil && res.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_UNKNOWN {
		t.Errorf("Check at the refused node = %v, want unknown or an error", res.Msg)
	}
}
