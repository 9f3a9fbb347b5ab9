package cluster

import (
	"errors"
	"net"

	"github.com/hashicorp/memberlist"
)

// ErrAdvertise means that a node that listens on all interfaces found no address to advertise.
var ErrAdvertise = errors.New("this machine has no address to announce to other nodes")

// defaultAdvertiseAddr returns the address that a node bound to all interfaces advertises: the private address that
// memberlist finds, or else the source address of the default route.
func defaultAdvertiseAddr(base memberlist.Transport) (ip net.IP, port int, err error) {
	ip, port, err = base.FinalAdvertiseAddr("", 0)
	if err == nil && !ip.IsUnspecified() {
		return ip, port, nil
	}

	// memberlist has found no usable address. The transport still knows the port that it listens on.
	if t, ok := base.(interface{ GetAutoBindPort() int }); ok {
		port = t.GetAutoBindPort()
	}

	// Connecting a UDP socket makes the kernel choose a source address, and sends nothing. The destinations are
	// reserved for documentation (RFC 5737, RFC 3849).
	for _, remote := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		c, dialErr := net.Dial("udp", remote)
		if dialErr != nil {
			err = dialErr
			continue
		}
		ip = c.LocalAddr().(*net.UDPAddr).IP
		_ = c.Close()
		if ip.IsGlobalUnicast() { // includes private addresses
			return ip, port, nil
		}
	}
	return nil, 0, errors.Join(ErrAdvertise, err)
}
