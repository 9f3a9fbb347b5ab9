package admin_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// postBackup sends POST /backup, and returns the response and its body. header is empty, or one name and its value.
func postBackup(f *apitest.Fixture, header ...string) (*http.Response, string) {
	f.Helper()
	r, err := http.NewRequestWithContext(f.Context(), http.MethodPost, f.URL+"/backup", nil)
	if err != nil {
		f.Fatal(err)
	}
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	return f.Do(r)
}

// POST /backup sends a valid backup without claim values. It refuses a request from a web page, and a second backup at
// the same time. If the journal is damaged, the caller gets nothing that could pass for a backup.
func TestBackupIsValidOrFailsVisibly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := apitest.Start(t, apitest.OnDisk(dir))
	f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: apitest.Canary})+`"}`)

	// The backup has the one revocation, but not its user id (apitest.Canary).
	res, image := postBackup(f)
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "application/octet-stream" {
		t.Fatalf("POST /backup = %s: %s, want 200 with application/octet-stream", res.Status, image)
	}
	if info, err := node.CheckBackup(strings.NewReader(image)); err != nil || info.Records != 1 {
		t.Errorf("CheckBackup = %+v, %v, want 1 record", info, err)
	}
	f.NoSecrets("the backup", image)

	// Browsers send this header when a page of another site makes the request.
	if res, _ := postBackup(f, "Sec-Fetch-Site", "cross-site"); res.StatusCode != http.StatusForbidden {
		t.Errorf("POST /backup from a web page = %s, want 403", res.Status)
	}

	// A backup is refused while another one holds the only slot.
	f.Server.Admin.Backups <- struct{}{}
	if res, body := postBackup(f); res.StatusCode != http.StatusTooManyRequests ||
		res.Header.Get("Retry-After") != "5" || !strings.Contains(body, "resource_exhausted") {
		t.Errorf("POST /backup during another backup = %s: %s, want 429 with Retry-After: 5", res.Status, body)
	}
	<-f.Server.Admin.Backups

	// Damage the journal. The response must break off, and not just lack the damaged record.
	names, err := filepath.Glob(dir + "/wal/*.wal")
	if err != nil || len(names) != 1 {
		t.Fatalf("Glob(wal/*.wal) = %q, %v, want one file", names, err)
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-1] ^= 1
	if err := os.WriteFile(names[0], b, 0o600); err != nil {
		t.Fatal(err)
	}

	// The connection may break before the response headers arrive, so an error from Do is fine too.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/backup", nil)
	if err != nil {
		t.Fatal(err)
	}
	if res, err := f.HTTP.Do(r); err == nil {
		part, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err == nil {
			t.Errorf("reading the backup of a damaged journal succeeded, want a truncated response")
		}
		if _, err := node.CheckBackup(bytes.NewReader(part)); !errors.Is(err, journal.ErrBackup) {
			t.Errorf("CheckBackup(truncated response) = %v, want %v", err, journal.ErrBackup)
		}
	}
	apitest.Eventually(t, "the interruption is logged", func() bool {
		return strings.Contains(f.Logs.String(), "a backup was interrupted")
	})
}

// A node refuses a backup if it has no journal, or is not ready.
func TestBackupNeedsReadyNodeWithDisk(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	if res, body := postBackup(f); res.StatusCode != http.StatusBadRequest ||
		!strings.Contains(body, "failed_precondition") {
		t.Errorf("POST /backup without a journal = %s: %s, want 400 failed_precondition", res.Status, body)
	}

	f = apitest.Start(t, apitest.OnDisk(t.TempDir()), func(c *apitest.Setup) { c.NoRun = true })
	if res, body := postBackup(f); res.StatusCode != http.StatusServiceUnavailable ||
		!strings.Contains(body, "unavailable") {
		t.Errorf("POST /backup before the node is ready = %s: %s, want 503 unavailable", res.Status, body)
	}
}
