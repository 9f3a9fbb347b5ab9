//go:build unix

package platform

import (
	"net"
	"syscall"
)

// Readable reports whether data or the end of the stream is waiting at the socket c. It neither waits nor consumes.
func Readable(c net.Conn) (readable bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only if c is closed
			_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			readable = err != syscall.EAGAIN // the sockets of package net do not block
		})
	}
	return readable
}
