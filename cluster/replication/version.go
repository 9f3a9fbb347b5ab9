//go:build !nextversion

package replication

// protocolVersion is sent in the hello frame. Peers from minProtocolVersion on can work together.
const protocolVersion = 3

// rewriteOutgoing returns b unchanged. With the build tag nextversion, it rewrites the message as a later release
// would.
func rewriteOutgoing(b []byte, _ int) []byte { return b }
