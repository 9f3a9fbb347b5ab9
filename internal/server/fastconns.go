package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// fastConns tracks the connections that the fast path has hijacked from net/http, so that shutdown can close them. It
// also implements net.Listener: net/http accepts from it the connections that the fast path hands back.
type fastConns struct {
	addr          net.Addr
	returnedConns chan net.Conn // carries connections from handBack to Accept
	closed        chan struct{}
	closing       atomic.Bool // Close has been called; written under mu

	mu      sync.Mutex
	conns   map[*fastConn]struct{} // guarded by mu
	running sync.WaitGroup         // counts the entries of conns
}

func newFastConns(addr net.Addr) *fastConns {
	return &fastConns{
		addr: addr, returnedConns: make(chan net.Conn), closed: make(chan struct{}),
		conns: map[*fastConn]struct{}{},
	}
}

// add registers a connection, unless the server is shutting down. If it returns true, the caller must call remove.
func (l *fastConns) add(c *fastConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closing.Load() {
		return false
	}
	l.conns[c] = struct{}{}
	l.running.Add(1)
	return true
}

func (l *fastConns) remove(c *fastConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
	l.running.Done()
}

// handBack passes a connection to net/http. It returns false if the server is shutting down.
func (l *fastConns) handBack(c net.Conn) bool {
	select {
	case l.returnedConns <- c:
		return true
	case <-l.closed:
		return false
	}
}

func (l *fastConns) Addr() net.Addr { return l.addr }

func (l *fastConns) Accept() (net.Conn, error) {
	select {
	case c := <-l.returnedConns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the idle connections. Each busy connection is closed after its current response.
func (l *fastConns) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closing.Swap(true) {
		close(l.closed)
	}
	for c := range l.conns {
		if c.state.CompareAndSwap(connIdle, connClosing) {
			_ = c.stream.SetReadDeadline(expiredDeadline) // wakes the connection's goroutine, which closes it
		}
	}
	return nil
}

// drain waits for the running requests, and interrupts them when ctx ends. It reports whether it had to interrupt any.
func (l *fastConns) drain(ctx context.Context) (interrupted bool) {
	_ = l.Close()

	var some atomic.Bool
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for c := range l.conns {
			some.Store(true)
			_ = c.acceptedConn.Close() // the connection's goroutine then fails and exits
			c.ctx.cancel()
		}
	})()

	l.running.Wait()
	return some.Load()
}

// returnedConn is a connection that the fast path has returned to net/http.
type returnedConn struct {
	net.Conn
	accepted *conn
	unread   []byte // bytes that the fast path has received and net/http has not read yet
}

func (r *returnedConn) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		return r.Conn.Read(p)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// CloseWrite forwards to the TLS connection, so that net/http closes it in the same way as one that was never hijacked.
func (r *returnedConn) CloseWrite() error {
	if c, ok := r.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}
