// Package memnet is a network in memory, for package revokdtest and the tests of package client. Unlike a socket, it
// lets the time of a synctest bubble advance while goroutines wait for data.
package memnet

import (
	"context"
	"errors"
	"net"
	"sync"
)

// address is the address that every Network reports. No socket is opened for it.
var address = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7950}

// errCut is the error of Dial between Cut and Restore. Its text names revokdtest, the public package through which
// users see it.
var errCut = errors.New("revokdtest: the connection is cut")

// Network joins clients and one server with pipes. It is the clients' dialer and the server's [net.Listener], and is
// safe for concurrent use.
type Network struct {
	incoming  chan net.Conn // the server's ends of new connections, for Accept
	closed    chan struct{} // closed by Close
	closeOnce sync.Once

	mu    sync.Mutex // guards the fields below
	down  bool       // true between Cut and Restore
	conns []net.Conn // all connections since the last Cut, including closed ones
}

// New returns a network without connections.
func New() *Network {
	return &Network{incoming: make(chan net.Conn), closed: make(chan struct{})}
}

// Dial connects to the server, whatever the address. It waits until the server accepts the connection.
func (n *Network) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	if !n.track(ours) {
		return nil, errCut
	}

	select {
	case n.incoming <- theirs:
		return ours, nil
	case <-n.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Forward passes the connections of port on to the server, until port is closed.
func (n *Network) Forward(port net.Listener) {
	for {
		c, err := port.Accept()
		if err != nil {
			return
		}
		if !n.track(c) {
			_ = c.Close() // the listener stays open during a cut, or another program could take its port
			continue
		}

		select {
		case n.incoming <- c:
		case <-n.closed:
		}
	}
}

// track records c, so that Cut can close it. During a cut it returns false instead.
func (n *Network) track(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.down {
		n.conns = append(n.conns, c)
	}
	return !n.down
}

// Cut closes all connections and refuses new ones, until [Network.Restore].
func (n *Network) Cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		_ = c.Close() // it may be closed already
	}
	n.down = true
	n.conns = nil
}

// Restore allows new connections again after [Network.Cut].
func (n *Network) Restore() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = false
}

// Accept waits for the next connection, and returns the server's end of it.
func (n *Network) Accept() (net.Conn, error) {
	select {
	case c := <-n.incoming:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

// Close makes Accept and Dial fail. Existing connections stay open.
func (n *Network) Close() error {
	n.closeOnce.Do(func() { close(n.closed) })
	return nil
}

// Addr returns a fixed loopback address.
func (n *Network) Addr() net.Addr { return address }
