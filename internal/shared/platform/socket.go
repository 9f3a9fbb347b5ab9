package platform

import (
	"errors"
	"net"
	"net/netip"
)

var errNoOwner = errors.New("no process of this machine has that socket")

// PeerOwner returns the user id of the other end of a TCP connection within this machine. It fails if that end has been
// closed, and on systems other than Linux and macOS.
func PeerOwner(c net.Conn) (uid int, err error) {
	uid, err = socketOwner(addrPort(c.RemoteAddr()), addrPort(c.LocalAddr()))
	if err != nil {
		return 0, err
	}
	// After a reset, what the peer has sent can still be read, while another user's socket may have its address.
	return uid, stillConnected(c)
}

// ListenerOwner returns the user id of the TCP listener at an address of this machine.
func ListenerOwner(addr net.Addr) (uid int, err error) {
	return socketOwner(addrPort(addr), netip.AddrPort{})
}

func addrPort(addr net.Addr) netip.AddrPort {
	at, _ := netip.ParseAddrPort(addr.String()) // the zero value matches no socket
	return at
}
