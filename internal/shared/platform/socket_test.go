//go:build linux || darwin

package platform

import (
	"io"
	"net"
	"os"
	"testing"
)

// connect returns a listener on addr, and both ends of a connection to its port on loopback.
func connect(t testing.TB, addr string) (ln net.Listener, dialed *net.TCPConn, accepted net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })

	// Bind first: a port that connect chooses may be shared with other connections, and then cannot be bound again.
	from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	if dialed, err = net.DialTCP("tcp", from, ln.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	if accepted, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return ln, dialed, accepted
}

// A peer has an owner also after it has finished sending, as nc -N does.
func TestOwnersOfOpenSockets(t *testing.T) {
	ln, dialed, accepted := connect(t, "127.0.0.1:0")
	if uid, err := ListenerOwner(ln.Addr()); uid != os.Geteuid() || err != nil {
		t.Errorf("ListenerOwner() = %d, %v, want %d", uid, err, os.Geteuid())
	}
	if uid, err := PeerOwner(accepted); uid != os.Geteuid() || err != nil {
		t.Errorf("PeerOwner() = %d, %v, want %d", uid, err, os.Geteuid())
	}

	dialed.CloseWrite()
	io.Copy(io.Discard, accepted)
	if uid, err := PeerOwner(accepted); uid != os.Geteuid() || err != nil {
		t.Errorf("PeerOwner() after CloseWrite = %d, %v, want %d", uid, err, os.Geteuid())
	}
}

func BenchmarkPeerOwner(b *testing.B) {
	_, _, accepted := connect(b, "127.0.0.1:0")
	for b.Loop() {
		if _, err := PeerOwner(accepted); err != nil {
			b.Fatal(err)
		}
	}
}
