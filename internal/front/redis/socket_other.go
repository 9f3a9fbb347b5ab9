//go:build !linux

package redis

import "net"

// direct returns nil, because this system has no faster form of a connection.
func direct(net.Conn) socket { return nil }
