//go:build !nextversion

package replication

// protocolVersion is sent in the hello frame. Peers may differ in it: see wire.go and docs/operations/maintain.md.
// Version 2 accepts twice as many origins of one node.
const protocolVersion = 2

// rewriteOutgoing returns b unchanged. With the build tag nextversion, it rewrites the message as a later release
// would.
func rewriteOutgoing(b []byte, _ int) []byte { return b }
