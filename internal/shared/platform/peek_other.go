//go:build !unix

package platform

import "net"

// Readable returns false, because this system cannot tell without waiting.
func Readable(net.Conn) bool { return false }
