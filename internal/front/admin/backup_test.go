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
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
)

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

func TestBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := apitest.Start(t, apitest.OnDisk(dir))
	f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: apitest.Canary})+`"}`)
	res, image := postBackup(f)
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "application/octet-stream" {
		t.Fatalf("%s: %s", res.Status, image)
	}
	if info, err := node.CheckBackup(strings.NewReader(image)); err != nil || info.Records != 1 {
		t.Errorf("%+v, %v", info, err)
	}
	f.NoSecrets("the backup", image)
	if res, _ := postBackup(f, "Sec-Fetch-Site", "cross-site"); res.StatusCode != http.StatusForbidden {
		t.Errorf("from a web page: %s", res.Status)
	}

	// One at a time.
	f.Server.Admin.Backups <- struct{}{}
	if res, body := postBackup(f); res.StatusCode != http.StatusTooManyRequests || res.Header.Get("Retry-After") != "5" || !strings.Contains(body, "resource_exhausted") {
		t.Errorf("%s: %s", res.Status, body)
	}
	<-f.Server.Admin.Backups

	// What cannot be read is not left out: the answer is cut off, and is no backup.
	names, err := filepath.Glob(dir + "/wal/*.wal")
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-1] ^= 1
	if err := os.WriteFile(names[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/backup", nil)
	if err != nil {
		t.Fatal(err)
	}
	if res, err := f.HTTP.Do(r); err == nil {
		part, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err == nil {
			t.Error("the answer was not cut off")
		}
		if _, err := node.CheckBackup(bytes.NewReader(part)); !errors.Is(err, journal.ErrBackup) {
			t.Errorf("%v", err)
		}
	}
	apitest.Eventually(t, "the log tells of it", func() bool { return strings.Contains(f.Logs.String(), "a backup was interrupted") })
}

func TestBackupRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	if res, body := postBackup(f); res.StatusCode != http.StatusBadRequest || !strings.Contains(body, "failed_precondition") {
		t.Errorf("memory: %s: %s", res.Status, body)
	}
	f = apitest.Start(t, apitest.OnDisk(t.TempDir()), func(c *apitest.Setup) { c.NoRun = true })
	if res, body := postBackup(f); res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(body, "unavailable") {
		t.Errorf("not ready: %s: %s", res.Status, body)
	}
}
