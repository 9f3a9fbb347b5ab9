package app

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/testkit/logtest"
)

// A node without TLS whose credentials file has no valid token says so, in its log and to its callers.
func TestCredentialsWithoutValidTokenAreNamed(t *testing.T) {
	t.Parallel()
	const want = "--credentials file has no valid token"
	expired := "tokens: [{name: a, role: admin, expires: 2020-01-01T00:00:00Z, sha256: " +
		strings.Repeat("a", 64) + "}]"
	for _, text := range []string{"", "tokens:\n", expired} {
		dir, log := t.TempDir(), new(logtest.Buffer)
		cfg := AgentConfig{Dev: true, DataDir: dir, APIAddr: "127.0.0.1:0", CredentialsFile: filepath.Join(dir, "c")}
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		if err := os.WriteFile(cfg.CredentialsFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		url := startAgent(t, cfg).url + "/revokd.v1.RevocationService/Check"
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log with the credentials %q is\n%s\nwant %q in it", text, log, want)
		}

		for _, header := range []http.Header{{}, {"Authorization": {"Bearer " + strings.Repeat("b", 32)}}} {
			req, _ := http.NewRequest(http.MethodPost, url, strings.NewReader("{}")) // the URL is the node's own
			req.Header, req.Close = header, true
			req.Header.Set("Content-Type", "application/json")
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(res.Body) // a short body fails below
			res.Body.Close()
			if res.StatusCode != http.StatusUnauthorized || !strings.Contains(string(body), want) {
				t.Errorf("Check with the credentials %q = %s %s, want 401 and %q", text, res.Status, body, want)
			}
		}
	}
}
