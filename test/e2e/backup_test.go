//go:build unix

package e2e_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestBackupUnderLoad: what was acknowledged before a backup began is Revoked on a node that is restored from it.
func TestBackupUnderLoad(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, h, kill := n.UnderLoad(t)
	var before []harness.Entry
	for range 5 { // only the last backup is restored
		before = h.Snapshot()
		if err := os.RemoveAll(filepath.Join(n.Home, "b")); err != nil {
			t.Fatal(err)
		}
		n.Must(t, "backup", "b", "--addr", p.URL)
	}
	kill()

	other, output := n.Restore(t, "b")
	q, api := other.Start(t)
	if missing := harness.Lost(t, api, before); len(missing) > 0 {
		t.Errorf("%d of %d revocations are not there, the first %s\n%s", len(missing), len(before), missing[0].ID(), output)
	}
	harness.ExpectUnsentActive(t, api, 0)
	q.Kill()
	if len(before) < 100 {
		t.Errorf("invalid run: %d revocations before the backup, want at least 100", len(before))
	}
	t.Logf("%d acknowledged before the backup; %s", len(before), output)
}

// A node with a damaged journal refuses to start and says what is lost, as does journal verify. After journal repair it
// starts with all other revocations.
func TestDamage(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	_, h, kill := n.UnderLoad(t)
	for h.Acknowledged() < 2000 {
		time.Sleep(time.Millisecond) // between polls
	}
	kill()
	n.Must(t, "journal", "verify")

	// Flip a bit in a frame in the middle of the first segment.
	names, err := filepath.Glob(filepath.Join(n.Dir(), "journal", "wal", "*.wal"))
	if err != nil || len(names) == 0 {
		t.Fatalf("Glob = %q, %v; want at least one segment", names, err)
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	half := len(bytes.TrimRight(b, ".")) / 2 // without the preallocated space
	b[bytes.Index(b[half:], []byte{0x7f, 0xab, 0x46, '\n'})+half+40] ^= 1
	if err := os.WriteFile(names[0], b, 0o600); err != nil {
		t.Fatal(err)
	}

	// The advice names the program as it was called, unless that needs quotes, as a temporary directory may.
	if err := os.Symlink(n.Program, filepath.Join(n.Home, "revokd-here")); err != nil {
		t.Fatal(err)
	}
	n.Program = "./revokd-here"
	code, output := n.Try(t, "agent", "--dev", "--api-addr", "127.0.0.1:0")
	file := "wal/" + filepath.Base(names[0])
	for _, want := range []string{
		file + ": ", " bytes at offset ", "(about ",
		"`./revokd-here journal verify --data-dir ", "`./revokd-here journal repair --data-dir ",
	} {
		if code != 1 || !strings.Contains(output, want) {
			t.Errorf("revokd agent: exit code %d, want 1 and %q in\n%s", code, want, output)
		}
	}
	code, output = n.Try(t, "journal", "verify")
	if code != 1 || !strings.Contains(output, "lost  "+file+": ") {
		t.Errorf("journal verify: exit code %d, want 1 and a loss in %s:\n%s", code, file, output)
	}

	output = n.Must(t, "journal", "repair")
	n.Must(t, "journal", "verify")
	_, api := n.Start(t)
	missing := harness.Lost(t, api, h.Acked)
	// One frame is lost. It holds at most the writes that the ledger has in flight.
	if len(missing) == 0 || len(missing) > 4100 || len(missing) == len(h.Acked) {
		t.Errorf("%d of %d revocations are lost, want 1 to 4100 and not all", len(missing), len(h.Acked))
	}
	harness.ExpectUnsentActive(t, api, 0)
	t.Logf("%d acknowledged, %d lost; %s", len(h.Acked), len(missing), output)
}
