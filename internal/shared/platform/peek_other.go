//go:build !unix

package platform

import "net"

// Peek reports nothing, because this system cannot tell without waiting.
func Peek(net.Conn) (data, ended bool) { return false, false }
