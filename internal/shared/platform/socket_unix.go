//go:build linux || darwin

package platform

import (
	"errors"
	"net"
	"syscall"
)

// stillConnected returns an error if c has been reset or closed.
func stillConnected(c net.Conn) error {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return errNoOwner
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { _, err = syscall.Getpeername(int(fd)) })
	return errors.Join(closed, err)
}
