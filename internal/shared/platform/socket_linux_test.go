package platform

import (
	"io"
	"net"
	"testing"
)

// Linux reports a closed socket as root's, and a listener in place of a socket that is gone. Neither is the peer.
func TestClosedPeerHasNoOwner(t *testing.T) {
	for name, linger := range map[string]int{"closed": -1, "reset": 0} {
		_, dialed, accepted := connect(t, "127.0.0.1:0")
		dialed.SetLinger(linger)
		dialed.Close()
		io.Copy(io.Discard, accepted)
		if uid, err := PeerOwner(accepted); err == nil {
			t.Errorf("PeerOwner() of a %s peer = %d, want an error", name, uid)
		}
	}

	ln, _, _ := connect(t, "127.0.0.1:0")
	stranger := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	if uid, err := socketOwner(addrPort(ln.Addr()), addrPort(stranger)); err == nil {
		t.Errorf("socketOwner() of a connection that a listener does not have = %d, want an error", uid)
	}
}

// What has the address of a peer that has reset its connection is not that peer.
func TestResetPeerHasNoSuccessor(t *testing.T) {
	ln, dialed, accepted := connect(t, "127.0.0.1:0")
	dialed.SetLinger(0)
	dialed.Close()
	io.Copy(io.Discard, accepted)

	successor, err := net.DialTCP("tcp", dialed.LocalAddr().(*net.TCPAddr), ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer successor.Close()
	if uid, err := PeerOwner(accepted); err == nil {
		t.Errorf("PeerOwner() = %d, want an error", uid)
	}
}
