//go:build !race

package server

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// socket reads and writes without telling Go's scheduler about its system calls. The scheduler expects that each of
// them may block, and wakes threads for that case. On a socket of package net they never block. One goroutine may read
// while another one writes.
type socket struct {
	raw         syscall.RawConn
	read, write transfer
}

// transfer is a system call. It has one function for all its uses, so that none allocates.
type transfer struct {
	try   func(fd uintptr) (done bool)
	p     []byte
	n     int
	errno syscall.Errno
}

// quickSocket returns a cheaper way to read and write a connection, or the connection itself.
func quickSocket(c net.Conn) io.ReadWriter {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	s := &socket{raw: raw}
	s.read.init(syscall.SYS_READ)
	s.write.init(syscall.SYS_WRITE)
	return s
}

func (t *transfer) init(call uintptr) {
	t.try = func(fd uintptr) bool {
		for {
			n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&t.p[0])), uintptr(len(t.p)))
			if t.n, t.errno = int(n), errno; errno != syscall.EINTR {
				return errno != syscall.EAGAIN
			}
		}
	}
}

// result returns the result of the call. err is that of the wait for it.
func (t *transfer) result(name string, err error) (int, error) {
	switch t.p = nil; {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, &net.OpError{Op: name, Net: "tcp", Err: os.NewSyscallError(name, t.errno)}
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

func (s *socket) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	s.read.p = p
	return s.read.result("read", s.raw.Read(s.read.try))
}

func (s *socket) Write(p []byte) (written int, err error) {
	for n := 0; written < len(p) && err == nil; written += n {
		s.write.p = p[written:]
		n, err = s.write.result("write", s.raw.Write(s.write.try))
	}
	return written, err
}
