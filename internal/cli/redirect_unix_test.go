//go:build unix

package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// runRedirected runs command with its stdout appended to a new file that has mode 0644 and the given content. If
// command ends in " 2>", stderr is redirected instead. It returns the file's path and final mode, and the output of the
// other stream.
func runRedirected(t *testing.T, command, content string, env ...string) (path string, mode os.FileMode, other string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "out")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(content); err != nil || f.Chmod(0o644) != nil {
		t.Fatal("cannot prepare the file", err)
	}

	var rest bytes.Buffer
	c := &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: f, Stderr: &rest, Environ: env}
	command, stderr := strings.CutSuffix(command, " 2>")
	if stderr {
		c.Stdout, c.Stderr = &rest, f
	}
	code := Run(strings.Fields(command), c)
	info, err := f.Stat()
	if code != cmdutil.ExitOK || err != nil {
		t.Fatalf("revokd %s: exit code %d, %v; want 0: %s", command, code, err, &rest)
	}
	return path, info.Mode(), rest.String()
}

// If a command prints a credential into an empty file, it makes that file private.
func TestRedirectedCredentialsGetMode0600(t *testing.T) {
	// Create the cluster secret and the JWT secret that the commands below need.
	secret, _, _ := runRedirected(t, "secret new", "")
	env := "REVOKD_CLUSTER_SECRET_FILE=" + secret
	key, _, _ := runRedirected(t, "keys generate", "")
	t.Chdir(filepath.Dir(key)) // the file "out" there serves as the JWT secret

	// Each command's stdout, or with " 2>" its stderr, goes to an empty file of mode 0644. Without --json,
	// "credentials new" prints the token to stderr.
	const credentials = "credentials new --name a --role reader"
	for command, want := range map[string]os.FileMode{
		"secret new": 0o600, "secret next": 0o600, "secret token app": 0o600, "secret token app --json": 0o600,
		"url --nodes a": 0o600, "keys generate": 0o600, "dev token --sub a --jwt-secret-file out": 0o600,
		credentials + " --json": 0o600, credentials + " 2>": 0o600,
		credentials: 0o644, "secret ca": 0o644, // these print no secret
	} {
		if _, got, _ := runRedirected(t, command, "", env); got != want {
			t.Errorf("revokd %s: the file has mode %v, want %v", command, got, want)
		}
	}

	// A file that already has content keeps its mode, with a warning.
	_, mode, stderr := runRedirected(t, "url --nodes a", "REVOKD_URL=", env)
	if mode != 0o644 || !strings.Contains(stderr, "all users may read") {
		t.Errorf("revokd url >>file: mode %v, stderr %q; want the same mode and a warning", mode, stderr)
	}
}
