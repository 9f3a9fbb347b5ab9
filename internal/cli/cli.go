// Package cli is the command line of revokd: it builds the command tree, runs a command, and maps its error to an exit
// code. The commands are in subpackages:
//
//   - agentcmd: agent, gateway, sidecar, config, validate
//   - tokencmd: logout, revoke, block, unblock, blocks, withdraw, import, check, explain, rotate, dev, bench
//   - clustercmd: status, health, members, followers, join, leave, voters, keys
//   - datacmd: backup, restore, journal, audit
//   - democmd: demo
//   - doctorcmd: doctor
//   - setupcmd: setup, ca, credentials
//
// Three files list commands by name: help.go groups them for --help, guess.go suggests one for an unknown word, and
// destructive.go lists those that ask for confirmation.
//
// Package cmdutil has the flags, output and node connection that they share. The black-box tests of all commands are in
// this package, so that the whole program is linked into one test binary and not into five.
//
// # Goroutines
//
// The goroutines of a node and of a gateway belong to internal/app. The commands start these:
//
//   - One goroutine waits for SIGINT and SIGTERM until the command ends. The first signal cancels the command, and the
//     second one ends the process.
//   - agent, gateway and sidecar write their log through a goroutine that ends with the process, so that a stalled log
//     reader cannot block them. See [cmdutil.LogWriter].
//   - Commands that send a list read it in one goroutine, and do not wait for that goroutine if it is blocked on its
//     input. Each stream has a sender and a receiver, which end with the stream.
//   - A confirmation prompt reads its answer in a goroutine, which an interrupted command does not wait for.
//   - import reads Redis in one more goroutine, and bench starts one for each worker. Both commands wait for them.
package cli

import (
	"os"
	"runtime/debug"

	// Mozilla's root CAs, used only if the system has none. An image built from scratch needs them to fetch JWKS.
	_ "golang.org/x/crypto/x509roots/fallback"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Main runs the command line of this process and returns its exit code. The arguments identify the build; empty ones
// are filled in from the source and from the build information of the Go toolchain.
func Main(version, commit, date string) int {
	c := &cmdutil.Env{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Environ: os.Environ()}
	info, _ := debug.ReadBuildInfo()
	c.Version, c.Commit, c.Date = buildVersion(version, commit, date, info)
	return Run(os.Args[1:], c)
}
