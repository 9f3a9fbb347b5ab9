package rawsock

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

type conn struct {
	net.Conn
	raw syscall.RawConn

	read        transfer // owned by the reading goroutine
	serveReader nonblockingReader
	write       transfer // owned by the writing goroutine
}

// New wraps c. It returns nil if c is not a *net.TCPConn. It makes no system call.
func New(c net.Conn) Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	s := &conn{Conn: c, raw: raw}
	s.read.init(sysRead)
	s.write.init(sysWrite)
	return s
}

// transfer holds the arguments and results of a read or a write, so that one callback for [syscall.RawConn] serves all
// calls and none of them allocates.
type transfer struct {
	try    func(fd uintptr) (done bool) // the callback; false makes the poller wait for the socket and call it again
	p      []byte
	noWait bool // give up if the socket is not ready
	n      int
	errno  syscall.Errno
}

func (t *transfer) init(call func(fd uintptr, p []byte) (int, syscall.Errno)) {
	t.try = func(fd uintptr) bool {
		for {
			t.n, t.errno = call(fd, t.p)
			if t.errno != syscall.EINTR {
				return t.errno != syscall.EAGAIN || t.noWait
			}
		}
	}
}

// result returns the outcome of the transfer. err is the poller's error, such as an expired deadline.
func (t *transfer) result(op string, err error) (int, error) {
	t.p = nil
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, &net.OpError{Op: op, Net: "tcp", Err: os.NewSyscallError(op, t.errno)}
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.read.p = p
	return c.read.result("read", c.raw.Read(c.read.try))
}

func (c *conn) Write(p []byte) (written int, err error) {
	for n := 0; written < len(p) && err == nil; written += n {
		c.write.p = p[written:]
		n, err = c.write.result("write", c.raw.Write(c.write.try))
	}
	return written, err
}

func (c *conn) TryWrite(p []byte) (rest []byte) {
	t := &c.write
	t.p = p
	t.noWait = true
	if c.raw.Write(t.try) == nil && t.errno == 0 {
		p = p[t.n:]
	}
	t.p = nil
	t.noWait = false
	return p
}

// Serve stays inside one RawConn.Read for as long as it can. Each new RawConn.Read resets the poller's readiness flag,
// so it must try a read before it may wait, which costs a system call.
func (c *conn) Serve(turn func(io.Reader) Progress) {
	// With TCP_INQ each read reports whether more data is queued. Linux before 4.18 rejects the option, and then a
	// second read has to find that out.
	_ = c.raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_INQ, 1) })

	r := &c.serveReader
	ready := func(fd uintptr) (done bool) {
		r.fd = fd
		r.last = turn(r)
		// Returning false waits for the poller, which is safe only if nothing is left to read. That is certain if the
		// read found no data (r.empty). r.drained says the same without an extra read, but misses a connection reset.
		// So rely on it only after a response was written, because a reset would have made that write fail.
		return r.last == Ended || !r.empty && !(r.drained && r.last == Answered)
	}
	for c.raw.Read(ready) == nil && r.last != Ended {
	}
}

// nonblockingReader is the non-blocking reader that Serve passes to its callback. A turn is one call of that callback.
type nonblockingReader struct {
	fd      uintptr  // the socket; valid only while Serve's callback runs
	empty   bool     // the last read found no data
	drained bool     // the last read left nothing queued, not even the end of the stream
	last    Progress // what Serve's callback returned last
}

func (r *nonblockingReader) Read(p []byte) (int, error) {
	var queue struct { // the control message of TCP_INQ
		unix.Cmsghdr
		bytes int32 // still queued; at least 1 if the peer has closed the stream
	}
	data := unix.Iovec{Base: unsafe.SliceData(p)}
	data.SetLen(len(p))
	msg := unix.Msghdr{Iov: &data, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&queue))}
	msg.SetControllen(int(unsafe.Sizeof(queue)))

	n, _, errno := syscall.RawSyscall(unix.SYS_RECVMSG, r.fd, uintptr(unsafe.Pointer(&msg)), 0)
	raceAcquire(r.fd)
	r.empty = errno == unix.EAGAIN
	r.drained = queue.Type == unix.TCP_CM_INQ && queue.bytes == 0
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
