// Command revokd runs a node (revokd agent) and talks to one (most other commands). See revokd --help.
//
// Exit codes: 0 done, or the token is active; 1 error; 2 wrong usage; 3 the token is revoked; 4 the node cannot judge the token.
//
// # Goroutines
//
// The goroutines of a node and of a gateway belong to internal/app. The command starts these:
//
//   - One goroutine waits for SIGINT and SIGTERM until the command ends. The first signal cancels the command, and the
//     second one ends the process.
//   - The commands agent and gateway write their log through a goroutine that ends with the process. A reader of the
//     log that has stopped must not stop them: a caller waits at most a second for room, and then lines are dropped. A
//     short goroutine reports their number later.
//   - Commands that send a list read it in one goroutine. Each stream has a sender and a receiver, which end with it.
//     The command must not wait for a reader that is blocked on its input.
//   - The command import reads its source in one more goroutine, and bench starts one for each caller. Both commands
//     wait for them.
package main

import (
	"os"

	// An image from scratch has no certificate authorities, but the keys of issuers are fetched over https. This package adds those of Mozilla. The
	// authorities of the system win.
	_ "golang.org/x/crypto/x509roots/fallback"
)

func main() {
	os.Exit(run(os.Args[1:], &cli{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ()}))
}
