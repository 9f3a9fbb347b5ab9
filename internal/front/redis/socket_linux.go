package redis

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// tcpSocket implements [socket]. It does not tell Go's scheduler about its system calls. The scheduler expects that
// each of them may block, and wakes threads for that case. On a socket of package net they never block. That saves a
// quarter of the processor time of a lone GET.
type tcpSocket struct {
	net.Conn
	raw syscall.RawConn

	// These fields belong to the goroutine that reads.
	fd      uintptr
	empty   bool // the last read found nothing
	drained bool // the last read left nothing behind, not even the end of the stream

	// These fields belong to the goroutine that writes.
	write func(fd uintptr) bool // one function for all calls, so that none allocates
	rest  []byte
}

// direct returns a faster form of a connection, or nil if there is none.
func direct(c net.Conn) socket {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	// With TCP_INQ each read says whether more is waiting. Linux before 4.18 refuses the option, which costs a second
	// read.
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_INQ, 1) })
	s := &tcpSocket{Conn: c, raw: raw}
	s.write = func(fd uintptr) bool {
		s.rest = s.rest[send(fd, s.rest):]
		return true
	}
	return s
}

// serve stays within one read of package net for as long as it can. Each new read forgets whether the socket is ready,
// and would have to ask the system.
func (s *tcpSocket) serve(turn func() progress) {
	var last progress
	ready := func(fd uintptr) (done bool) {
		s.fd = fd
		last = turn()
		// TCP_INQ does not report a reset, but the write of an answer does.
		return last == ended || !s.empty && !(s.drained && last == answered)
	}
	for s.raw.Read(ready) == nil && last != ended {
	}
}

func (s *tcpSocket) Read(p []byte) (int, error) {
	var queue struct {
		unix.Cmsghdr
		bytes int32 // at least 1 after the end of the stream
	}
	data := unix.Iovec{Base: unsafe.SliceData(p)}
	data.SetLen(len(p))
	msg := unix.Msghdr{Iov: &data, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&queue))}
	msg.SetControllen(int(unsafe.Sizeof(queue)))
	n, _, errno := syscall.RawSyscall(unix.SYS_RECVMSG, s.fd, uintptr(unsafe.Pointer(&msg)), 0)
	received(s.fd)
	s.empty, s.drained = errno == unix.EAGAIN, queue.Type == unix.TCP_CM_INQ && queue.bytes == 0
	switch {
	case errno == unix.EAGAIN, errno == unix.EINTR:
		return 0, nil
	case errno != 0:
		return 0, os.NewSyscallError("recvmsg", errno)
	case n == 0 && len(p) > 0:
		return 0, io.EOF
	}
	return int(n), nil
}

func (s *tcpSocket) offer(p []byte) (rest []byte) {
	s.rest = p
	_ = s.raw.Write(s.write) // the write of the rest finds the same error
	rest, s.rest = s.rest, nil
	return rest
}

func (s *tcpSocket) Write(p []byte) (int, error) {
	rest := s.offer(p)
	if len(rest) == 0 {
		return len(p), nil
	}
	n, err := s.Conn.Write(rest)
	return len(p) - len(rest) + n, err
}
