//go:build !nextversion

package replication

// protocolVersion is sent in the hello frame. Peers with different versions can work together (see
// docs/operations/maintain.md). Version 2 accepts twice as many origins per node as version 1.
const protocolVersion = 2

// rewriteOutgoing returns b unchanged. With the build tag nextversion, it rewrites the message as a later release
// would.
func rewriteOutgoing(b []byte, _ int) []byte { return b }
