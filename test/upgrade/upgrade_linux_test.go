//go:build long

package upgrade_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestUpgrade upgrades a cluster under load to a later version and back, node by node. No acknowledged revocation is
// lost, and no revoked token passes late. The current version keeps and replicates records that it does not understand,
// and answers Unknown for their tokens. REVOKD_UPGRADE_ROUNDS is the number of rounds (default 1).
func TestUpgrade(t *testing.T) {
	rounds := harness.FromEnv(t, "REVOKD_UPGRADE_ROUNDS", 1)
	tr := faultlab.NewTrial(t, 3, harness.Program(t, "faults"), 1, faultlab.LagAfterStart)
	tr.Next = harness.Program(t, faultlab.NextTags)
	rng := rand.New(rand.NewPCG(1, 0))
	tr.StartLoad(2000)
	defer func() {
		if t.Failed() {
			for _, m := range tr.Running() {
				t.Logf("%s:\n%s", m.Name, harness.Tail(m.Proc.Stderr()))
			}
		}
	}()
	defer tr.StopLoad()

	var ids []string
	for round := range rounds {
		tr.RollOut(fmt.Sprint("upgrade ", round+1), tr.Next, &ids)
		tr.Settle(fmt.Sprintf("upgraded-%d", round+1), rng)
		tr.RollOut(fmt.Sprint("roll-back ", round+1), "", &ids)
		tr.Settle(fmt.Sprintf("rolled-back-%d", round+1), rng)
		tr.Judge.Fault("upgrade/rolling")
		if len(tr.Judge.Violations()) > 0 || t.Failed() {
			break
		}
	}

	tr.StopLoad()
	tr.Settle("end", rng)
	tr.CheckFinal(tr.Marks)
	tr.CheckNewClass("at the end", ids)
	tr.JudgeUpgrades(rounds)
	expectLaterFormatRefused(tr, tr.Nodes[0])
}

// expectLaterFormatRefused marks the journal of a stopped node as being in a later format. The node must refuse to
// start, and leave the directory unchanged.
func expectLaterFormatRefused(tr *faultlab.Trial, m *harness.Member) {
	t := tr.T
	t.Helper()
	path := tr.Path(m.Name + "/journal/FORMAT")
	format, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(format, []byte("journal 1\n")) {
		t.Fatalf("FORMAT after the upgrade = %q, want journal 1, which allows a roll-back", format)
	}
	later := bytes.Replace(format, []byte("journal 1\n"), []byte("journal 2\n"), 1)
	if err := os.WriteFile(path, later, 0o600); err != nil {
		t.Fatal(err)
	}

	before := listFiles(t, tr.Path(m.Name+"/journal"))
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, tr.AgentConfig(m, true))
	if err == nil {
		p.Kill()
		t.Fatal("the node starts with a journal in a later format, want an error")
	}
	if !strings.Contains(err.Error(), "the journal has a newer format: 2, this version reads up to 1") {
		t.Errorf("start with a journal in a later format: %v, want an error that names both formats", err)
	}
	if after := listFiles(t, tr.Path(m.Name+"/journal")); after != before {
		t.Errorf("the directory after the refused start:\n%s\nwant it unchanged:\n%s", after, before)
	}
}

// listFiles lists files with their sizes and times.
func listFiles(t *testing.T, path string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(path, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		fmt.Fprintln(&b, name, info.Size(), info.ModTime())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}
