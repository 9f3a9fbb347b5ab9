package e2e_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

var threeNodes = []string{"n1", "n2", "n3"}

// Machines that return under new names form no empty cluster beside their data, at any start, and name the remedy.
func TestRenamedMachinesFormNoEmptyCluster(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()

	for range 2 {
		m.Kill(threeNodes...)
		for _, name := range threeNodes {
			m.StartAt(m.At(name), "ip-"+name, name, "--bootstrap-expect", "3")
		}
		m.Until("the nodes have met", func() error {
			if out, _ := m.Try("members", "--addr", m.APIAddr("n1")); strings.Count(out, "alive") < 3 {
				return errors.New(out)
			}
			return nil
		})
		time.Sleep(3 * time.Second) // nothing must happen for longer than it takes to form a cluster
		for _, name := range threeNodes {
			if ready, why := m.Readiness(name); ready || !strings.Contains(why, "--node-name "+name) {
				t.Fatalf("%s: /readyz = %t, %q; want false, and its former name", name, ready, why)
			}
		}
	}

	m.Kill(threeNodes...)
	for _, name := range threeNodes {
		m.Start(name, "--bootstrap-expect", "3")
	}
	m.AwaitAnswers(threeNodes...)
}

// A copy of a live member's disk does not keep a machine from joining under its own name.
func TestClonedMachineJoins(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.Kill("n1")
	if err := os.CopyFS(m.Path("n4"), os.DirFS(m.Path("n1"))); err != nil {
		t.Fatal(err)
	}
	m.Start("n1", "--bootstrap-expect", "3")

	m.Start("n4", "--bootstrap-expect", "3")
	m.AwaitAnswers("n1", "n4")
	m.Must("voters", "add", "n4", "--addr", m.APIAddr("n1"))
}

// Empty nodes form a cluster with a node whose data is in their data directory, even if they start before it.
func TestSharedDataDirectory(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.Kill(threeNodes...)
	m.Must("restore", "newest.backup", "--node-name", "n1", "--data-dir", "shared", "--key-file", "fingerprint.key")

	for _, name := range []string{"n3", "n2", "n1"} {
		m.StartAt(m.At(name), name, "shared", "--bootstrap-expect", "3")
	}
	m.AwaitAnswers(threeNodes...)
}

// The backups of a lost cluster outlast those of its empty successor, and count again for each node after a restore.
func TestEmptyClusterDisplacesNoBackup(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	const good = "backups/revokd-20200101T000000Z.backup"
	err := errors.Join(os.Mkdir(m.Path("backups"), 0o700), os.Link(m.Path("newest.backup"), m.Path(good)))
	if err != nil {
		t.Fatal(err)
	}

	// startAndBackUp starts all nodes, and returns the output of a nightly job on n2.
	startAndBackUp := func(gone revokdv1.Verdict) (out string) {
		for _, name := range threeNodes {
			m.Start(name, "--bootstrap-expect", "3")
		}
		m.Until("n2 makes a backup", func() error {
			err := harness.ExpectVerdict(t.Context(), m.API("n2"), "gone", gone)
			if err == nil {
				out, err = m.Try("backup", "backups", "--keep", "1", "--addr", m.APIAddr("n2"))
			}
			return err
		})
		return out
	}
	restore := func(from string) (string, error) {
		m.Kill(threeNodes...)
		m.LoseData(threeNodes...)
		return m.Try("restore", from, "--node-name", "n1", "--data-dir", "n1", "--key-file", "fingerprint.key")
	}

	m.Kill(threeNodes...)
	m.LoseData(threeNodes...)
	if out := startAndBackUp(revokdv1.Verdict_VERDICT_ACTIVE); !strings.Contains(out, "warning: "+good) {
		t.Errorf("backup(the empty cluster) = %q, want a warning that names %s", out, good)
	}
	m.Until("n1 makes a backup", func() error { // not within the same second
		out, err := m.Try("backup", "backups", "--keep", "1", "--addr", m.APIAddr("n1"))
		if strings.Contains(out, "note:") {
			t.Errorf("backup(another node of the empty cluster) = %q, want no note on that of n2", out)
		}
		return err
	})
	if out, err := restore("backups"); err == nil || !strings.Contains(out, good) {
		t.Fatalf("restore(the directory) = %q, %v; want an error that names %s", out, err, good)
	}

	m.Must("restore", good, "--node-name", "n1", "--data-dir", "n1", "--key-file", "fingerprint.key")
	out := startAndBackUp(revokdv1.Verdict_VERDICT_REVOKED)
	if files, _ := os.ReadDir(m.Path("backups")); len(files) != 1 || strings.Contains(out, good) {
		t.Errorf("backup(the restored cluster) = %q and leaves %v, want one file and no warning", out, files)
	}
	if out, err := restore("backups"); err != nil {
		t.Errorf("restore(the directory) = %q, %v; want success", out, err)
	}
}
