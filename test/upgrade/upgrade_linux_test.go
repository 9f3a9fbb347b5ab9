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

// TestUpgrade: a cluster under load goes over to a later version and back, node by node. Nothing that a majority has acknowledged is lost, nobody calls a token active that it must not, what
// the later version has written and this one does not understand stays, is passed on and makes tokens Unknown, and all nodes are level again after each step. A directory in a later
// format is refused and left as it is. REVOKD_UPGRADE_ROUNDS says how often (default 1).
func TestUpgrade(t *testing.T) {
	rounds := harness.FromEnv(t, "REVOKD_UPGRADE_ROUNDS", 1)
	tr := faultlab.NewTrial(t, 3, harness.Program(t, "faults"), 1, faultlab.AfterStart)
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
		tr.Roll(fmt.Sprint("upgrade ", round+1), tr.Next, &ids)
		tr.Settle(fmt.Sprintf("upgraded-%d", round+1), rng)
		tr.Roll(fmt.Sprint("roll-back ", round+1), "", &ids)
		tr.Settle(fmt.Sprintf("rolled-back-%d", round+1), rng)
		tr.Judge.Fault("upgrade/rolling")
		if len(tr.Judge.Violations()) > 0 || t.Failed() {
			break
		}
	}
	tr.StopLoad()
	tr.Settle("end", rng)
	tr.Final(tr.Marks)
	tr.SeesNew("at the end", ids)
	tr.Upgraded(rounds)
	refusesLater(tr, tr.Nodes[0])
}

// refusesLater puts the directory of a node that has ended into a later format, as a later version may once everybody has agreed to it.
func refusesLater(tr *faultlab.Trial, m *harness.Member) {
	t := tr.T
	t.Helper()
	path := tr.Path(m.Name + "/journal/FORMAT")
	format, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(format, []byte("journal 1\n")) {
		t.Fatalf("the later version has changed the format of the directory, and it could not have been rolled back: %s", format)
	}
	later := bytes.Replace(format, []byte("journal 1\n"), []byte("journal 2\n"), 1)
	if err := os.WriteFile(path, later, 0o600); err != nil {
		t.Fatal(err)
	}
	before := directory(t, tr.Path(m.Name+"/journal"))
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{Args: tr.Flags(m), Env: append([]string{"HOME=" + tr.Home, "PATH=" + os.Getenv("PATH")}, tr.Env(m)...), Dir: tr.Home, HTTP: m.HTTP, Unready: true})
	if err == nil {
		p.Kill()
		t.Fatal("a directory of a later version is taken")
	}
	if !strings.Contains(err.Error(), "the journal has a newer format: 2, this version reads up to 1") {
		t.Errorf("a directory of a later version: %v", err)
	}
	if after := directory(t, tr.Path(m.Name+"/journal")); after != before {
		t.Errorf("a directory of a later version is not left as it is:\n%s\n%s", before, after)
	}
}

// directory lists files with their sizes and times.
func directory(t *testing.T, path string) string {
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
