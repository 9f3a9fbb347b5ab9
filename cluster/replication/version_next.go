//go:build nextversion

package replication

import "github.com/revokd/revokd/cluster/replication/internal/next"

// protocolVersion is a made-up later version, for tests of upgrades.
const protocolVersion = 4

// rewriteOutgoing rewrites the message in b[start:] as the made-up later version would send it.
func rewriteOutgoing(b []byte, start int) []byte {
	return append(b[:start], next.Message(b[start:])...)
}
