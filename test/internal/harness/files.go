//go:build unix

package harness

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func MustRun(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// WritePublic writes a file that every user can reach and read, whatever the umask is.
func WritePublic(t *testing.T, path, text string) {
	t.Helper()
	MustRun(t, "install", "-D", "-m", "644", os.DevNull, path)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
