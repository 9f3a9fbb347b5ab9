// Command revokd runs a node (revokd agent) and talks to one (most other commands). See revokd --help.
package main

import (
	"os"

	"github.com/revokd/revokd/internal/cli"
)

// The linker sets these variables in releases.
var (
	version = "" // such as v1.2.3
	commit  = ""
	date    = "" // date of the commit, not of the build, so that a release is reproducible
)

func main() { os.Exit(cli.Main(version, commit, date)) }
