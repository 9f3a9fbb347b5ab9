// Package docs tests the manual and the deployment files against the program: it runs the examples, follows the links,
// and compares flags, fields, metrics and error messages.
package docs

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revokd/revokd/internal/cli"
	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// TestMain installs this test binary as revokd in PATH. The binary links the whole program, so a change to the program
// invalidates the cached test results.
func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"revokd": func() { os.Exit(cli.Main("", "", "")) }})
}

// command runs a command line in this process.
func command(environ []string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	c := &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Environ: append(environ, "HOME=/home/user")}
	return cli.Run(args, c), out.String(), errs.String()
}
