//go:build long

package privileged_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// A container sees an edit of a file that is mounted by itself, but not a new file in its place. The node reports that,
// also if the old file keeps a name. With the directory mounted, it uses the new file.
func TestReplacedFileOfContainer(t *testing.T) {
	t.Parallel()
	const secret = "a secret of an application of 32 bytes"
	const file, directory = "host/secret inside/secret", "host inside"
	for _, c := range []struct {
		mount string
		keep  func(old, backup string) error // what the host does before it puts the new file in place
	}{
		{file, func(_, _ string) error { return nil }},
		{file, os.Rename},
		{file, os.Link},
		{directory, os.Link},
	} {
		mount, reported := c.mount, c.mount == file
		n := harness.NewNode(t, "")
		at := func(path string) string { return filepath.Join(n.Home, path) }
		write := func(path, text string) error { return os.WriteFile(at(path), []byte(text), 0o600) }
		if err := errors.Join(
			os.Mkdir(at("host"), 0o700), os.Mkdir(at("inside"), 0o700),
			write("host/secret", secret), write("inside/secret", ""),
		); err != nil {
			t.Fatal(err)
		}

		p, err := agentproc.Start(t.Context(), agentproc.Config{
			Dir: n.Home, Env: append(n.Env, "PATH="+os.Getenv("PATH")),
			Args: []string{
				"unshare", "--map-root-user", "--mount", "sh", "-c", "mount --bind " + mount + ` && exec "$@"`, "sh",
				n.Program, "agent", "--data-dir=data", "--api-addr=127.0.0.1:0", "--jwt-secret-file=inside/secret",
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		await := func(what string, reloads int, replaced bool) {
			harness.WaitFor(t, what+" with the mount "+mount, func() error {
				res, err := http.Get(p.URL + "/readyz")
				if err != nil {
					return err
				}
				defer res.Body.Close()
				page, _ := io.ReadAll(res.Body)
				if strings.Count(p.Stderr(), "changed files are in use") != reloads ||
					strings.Contains(string(page), "file_replaced") != replaced {
					return errors.New(string(page) + p.Stderr())
				}
				return nil
			})
		}

		if err := write("host/secret", secret+", edited"); err != nil {
			t.Fatal(err)
		}
		await("an edit is in use", 1, false)

		err = errors.Join(write("host/next", secret+", new"), c.keep(at("host/secret"), at("host/backup")),
			os.Rename(at("host/next"), at("host/secret")))
		if err != nil {
			t.Fatal(err)
		}
		if reported {
			await("the new file is reported", 1, true)
		} else {
			await("the new file is in use", 2, false)
		}
	}
}
