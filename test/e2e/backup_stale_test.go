//go:build unix

package e2e_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// lastBackup returns the time of a node's last good backup from its metrics.
func lastBackup(t *testing.T, url string) int64 {
	t.Helper()
	res, err := http.Get(url + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	found := regexp.MustCompile(`\nrevokd_backup_last_success_timestamp_seconds (.*)`).FindSubmatch(page)
	if err != nil || found == nil {
		t.Fatalf("GET /metrics has no time of the last backup: %v", err)
	}
	seconds, err := strconv.ParseFloat(string(found[1]), 64)
	if err != nil {
		t.Fatal(err)
	}
	return int64(seconds)
}

// A node without a quorum refuses a backup at once, although it is still ready. Neither a refused nor a forced backup
// displaces a good one.
func TestBackupOfStaleNode(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3, "--max-staleness", "1h", "--ack-timeout", "2s")
	cli, stale := harness.NewNode(t, ""), f.Nodes[2].Proc.URL
	dir := t.TempDir()
	files := func(pattern string) []string {
		names, _ := filepath.Glob(filepath.Join(dir, pattern))
		return names
	}

	// What another node has acknowledged is in the backup, and --force changes nothing while the node is fresh.
	quorum := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM}
	if _, err := f.Revoke(t.Context(), f.Nodes[0], "gone", quorum); err != nil {
		t.Fatal(err)
	}
	out := cli.Must(t, "backup", dir, "--keep", "1", "--force", "--addr", stale)
	if strings.Contains(out, "stale.backup") || strings.Contains(out, " 0 records") || lastBackup(t, stale) == 0 {
		t.Fatalf("backup --force of a fresh node: %s, want a good backup with the record", out)
	}
	good := filepath.Join(dir, "revokd-20200101T000000Z.backup")
	if err := os.Rename(files("*")[0], good); err != nil {
		t.Fatal(err)
	}
	counted := lastBackup(t, stale)

	f.Kill(f.Nodes[0])
	f.Kill(f.Nodes[1])
	code, out := cli.Try(t, "backup", dir, "--keep", "1", "--addr", stale)
	if code != 1 || !strings.Contains(out, "reaches no quorum") || len(files("*")) != 1 {
		t.Errorf("backup: exit code %d, %s, files %v; want a refusal and only the good backup", code, out, files("*"))
	}

	// The first address is that of a node that is down.
	cli.Env = append(cli.Env, "REVOKD_URL=http://"+strings.Join(harness.Addrs(f.Nodes...), ","))
	out = cli.Must(t, "backup", dir, "--keep", "1", "--force")
	if !strings.Contains(out, "warning: ") || len(files("*Z.stale.backup")) != 1 || len(files("*")) != 2 {
		t.Errorf("backup --force: %s, files %v; want a warning, and a stale backup beside the good one",
			out, files("*"))
	}
	if got := lastBackup(t, stale); got != counted {
		t.Errorf("after a refused and a forced backup the last good one is of %d, want %d", got, counted)
	}

	cli.Env = nil
	out = cli.Must(t, "restore", dir, filepath.Join(f.Home, "n1", "elsewhere"), "--key-file", keyOf(t, f))
	if !strings.Contains(out, good) {
		t.Errorf("restore: %s, want it to take %s", out, good)
	}
}

// keyOf returns a file with the fingerprint key of a fleet.
func keyOf(t *testing.T, f *harness.Fleet) string {
	t.Helper()
	identity := harness.ReadFile(t, filepath.Join(f.Home, "n1", "identity.json"))
	key := regexp.MustCompile(`"[0-9a-f]{32}"`).FindString(identity)
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(strings.Trim(key, `"`)), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The time of the last backup survives a restart. A backup counts only when its file has been stored.
func TestLastBackupSurvivesRestart(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, _ := n.Start(t)
	res, err := http.Post(p.URL+"/backup?confirm=true", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, res.Body)
	res.Body.Close()
	if got := lastBackup(t, p.URL); got != 0 || err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("after a backup that nobody has stored (%s, %v) the last one is of %d, want 0", res.Status, err, got)
	}

	before := time.Now().Unix()
	n.Must(t, "backup", "b", "--addr", p.URL)
	made := lastBackup(t, p.URL)
	p.Kill()
	p, _ = n.Start(t)
	if got := lastBackup(t, p.URL); got != made || made < before {
		t.Errorf("the last backup is of %d, and after a restart of %d; want the same, from %d on", made, got, before)
	}
}
