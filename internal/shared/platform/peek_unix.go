//go:build unix

package platform

import (
	"net"
	"syscall"
)

// Peek reports whether data is waiting at the socket c, or else whether the connection has ended. It neither waits nor
// consumes.
func Peek(c net.Conn) (data, ended bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false, false
	}

	closed := raw.Control(func(fd uintptr) {
		n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
		data = n > 0
		ended = !data && err != syscall.EAGAIN && err != syscall.EINTR // the sockets of package net do not block
	})
	return data, ended || closed != nil
}
