//go:build !linux

package rawsock

import "net"

// New returns nil, because raw system calls are only implemented for Linux.
func New(net.Conn) Conn { return nil }

// LowerRTO does nothing, because the socket option is specific to Linux.
func LowerRTO(net.Conn) {}
