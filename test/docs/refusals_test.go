package docs

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands say what is wrong with an address where no node is, and with a file that they cannot use. The scripts of
// internal/cli hold the other messages.
func TestRefusalsWithoutNode(t *testing.T) {
	t.Parallel() // it waits for timeouts and retries

	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	web := httptest.NewUnstartedServer(http.NotFoundHandler())
	web.Config.Protocols = new(http.Protocols)
	web.Config.Protocols.SetUnencryptedHTTP2(true)
	web.Start()
	defer web.Close()
	ends := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer ends.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	dir := t.TempDir()
	for name, text := range map[string]string{
		"old.json": "{\"sub\":\"\xcf\xe5\xf2\xf0\"}", "large.json": strings.Repeat(" ", cmdutil.MaxInput+1),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		code       int
		line, says string
	}{
		{1, "status --addr " + other.URL, "is this a revokd node"},
		{1, "health --addr " + web.URL, "is this a revokd node"},
		{1, "dev token --addr " + web.URL, "mints no tokens"},
		{1, "dev token --addr " + web.URL, "pass the same --jwt-secret-file"},
		{1, "status --timeout 1s --addr " + ends.URL, "does it want TLS?"},
		{1, "status --timeout 100ms --addr " + silent.Addr().String(), "no answer from"},
		{1, "revoke --user 1 --timeout 100ms --addr " + silent.Addr().String(), "it may have been carried out"},
		{1, "check --claims @old.json", "not a text file"},
		{2, "check --claims @large.json", "too large"},
	} {
		words := strings.Fields(c.line)
		if name, ok := strings.CutPrefix(words[len(words)-1], "@"); ok {
			words[len(words)-1] = "@" + filepath.Join(dir, name) // only now, because dir may contain spaces
		}
		if code, _, stderr := command(nil, words...); code != c.code || !strings.Contains(stderr, c.says) {
			t.Errorf("revokd %s: exit code %d and %q, want %d and %q", c.line, code, stderr, c.code, c.says)
		}
	}
}
