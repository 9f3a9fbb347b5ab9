//go:build !linux || race

package server

import (
	"io"
	"net"
)

// quickSocket returns the connection itself. The race detector needs the system calls of package net to learn that a
// write comes before the read at the other end.
func quickSocket(c net.Conn) io.ReadWriter { return c }
