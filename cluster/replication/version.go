//go:build !nextversion

package replication

// protocolVersion is the protocol version of this program. A peer with another version is not refused for that reason: see wire.go, and docs/operations/upgrade.md on
// upgrades.
const protocolVersion = 1

// outgoing returns b with the message from start on as it is sent. This version sends it unchanged.
func outgoing(b []byte, _ int) []byte { return b }
