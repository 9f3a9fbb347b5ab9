package cmdutil

import (
	"bytes"
	"context"
	"net"
	"sync"

	"github.com/revokd/revokd/internal/shared/transport"
)

// http1Servers is the set of addresses that have answered HTTP/2 in HTTP/1. The errors of net/http do not always tell:
// an answer that comes before the request has begun is reported as a closed connection.
type http1Servers struct{ addrs sync.Map }

// watch looks at the first bytes of each connection of t, which must not use TLS.
func (s *http1Servers) watch(t *transport.Transport) {
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &sniffedConn{Conn: conn, onHTTP1: func() { s.addrs.Store(addr, nil) }}, nil
	}
}

func (s *http1Servers) has(addr string) bool {
	_, ok := s.addrs.Load(addr)
	return ok
}

// sniffedConn calls onHTTP1 if its first read begins with a status line.
type sniffedConn struct {
	net.Conn
	onHTTP1 func()
	sniffed bool
}

func (c *sniffedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.sniffed && bytes.HasPrefix(p[:n], []byte("HTTP/1.")) {
		c.onHTTP1()
	}
	c.sniffed = true
	return n, err
}
