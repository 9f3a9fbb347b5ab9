package revokdtest

import (
	"context"
	"errors"
	"net"
	"sync"
)

// address is what the client dials and the node sees. No socket has it.
var address = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7950}

var errCut = errors.New("revokdtest: the connection is cut")

// network joins the client and the node with pipes, and hands the node the connections of its port if it has one. It is
// the client's dialer and the node's [net.Listener].
type network struct {
	incoming chan net.Conn
	closed   chan struct{}
	close    sync.Once

	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func newNetwork() *network {
	return &network{incoming: make(chan net.Conn), closed: make(chan struct{})}
}

func (n *network) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	if !n.add(ours) {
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

// forward passes the connections of port on to the node, until port is closed.
func (n *network) forward(port net.Listener) {
	for {
		c, err := port.Accept()
		if err != nil {
			return
		}
		if !n.add(c) {
			_ = c.Close() // the port stays open during a cut, so that no other program takes it
			continue
		}

		select {
		case n.incoming <- c:
		case <-n.closed:
		}
	}
}

func (n *network) add(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.down {
		n.conns = append(n.conns, c)
	}
	return !n.down
}

// cut closes all connections and refuses new ones, until restore.
func (n *network) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		_ = c.Close() // it may be closed already
	}
	n.down = true
	n.conns = nil
}

func (n *network) restore() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = false
}

func (n *network) Accept() (net.Conn, error) {
	select {
	case c := <-n.incoming:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *network) Close() error {
	n.close.Do(func() { close(n.closed) })
	return nil
}

func (n *network) Addr() net.Addr { return address }
