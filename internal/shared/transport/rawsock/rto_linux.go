package rawsock

import (
	"net"

	"golang.org/x/sys/unix"
)

// LowerRTO lowers the minimum retransmission timeout of a TCP connection from 200 ms to about 5 ms, so that a lost
// segment stalls it only briefly. The kernel adds the measured round trip. Call it on both ends, because it also
// shortens the delay of ACKs, which the other end would take for losses. It does nothing before Linux 6.15.
func LowerRTO(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		// The kernel rounds the value up to timer ticks, and refuses fewer than two. With 100 ticks a second it
		// therefore refuses 5 ms, and 20 ms is the minimum.
		if err := unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_RTO_MIN_US, 5_000); err != nil {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_RTO_MIN_US, 20_000)
		}
	})
}
