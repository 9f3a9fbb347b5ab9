//go:build !linux

package rawsock

import "net"

// New returns nil, because raw system calls are only implemented for Linux.
func New(net.Conn) Conn { return nil }
