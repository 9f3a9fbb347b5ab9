package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// leans has the connections on the lean path, of which net/http knows nothing. It is also the listener from which
// net/http accepts the connections that are handed back.
type leans struct {
	addr    net.Addr
	back    chan net.Conn
	closed  chan struct{}
	closing atomic.Bool // closed is closed; changes under mu

	mu      sync.Mutex
	all     map[*lean]struct{}
	running sync.WaitGroup
}

func newLeans(addr net.Addr) *leans {
	return &leans{addr: addr, back: make(chan net.Conn), closed: make(chan struct{}), all: map[*lean]struct{}{}}
}

// add reports whether the lean path still takes connections. The caller must then call remove.
func (l *leans) add(c *lean) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closing.Load() {
		return false
	}
	l.all[c] = struct{}{}
	l.running.Add(1)
	return true
}

func (l *leans) remove(c *lean) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, c)
	l.running.Done()
}

// handBack reports whether net/http has taken a connection.
func (l *leans) handBack(c net.Conn) bool {
	select {
	case l.back <- c:
		return true
	case <-l.closed:
		return false
	}
}

func (l *leans) Addr() net.Addr { return l.addr }

func (l *leans) Accept() (net.Conn, error) {
	select {
	case c := <-l.back:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the idle connections. The others end with their answers.
func (l *leans) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closing.Swap(true) {
		close(l.closed)
	}
	for c := range l.all {
		if c.state.CompareAndSwap(idle, dismissed) {
			_ = c.stream.SetReadDeadline(longAgo) // its goroutine closes it
		}
	}
	return nil
}

// drain waits for the last answers. When ctx ends it interrupts the calls, and reports whether there were any.
func (l *leans) drain(ctx context.Context) (interrupted bool) {
	_ = l.Close()
	var some atomic.Bool
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for c := range l.all {
			some.Store(true)
			_ = c.own.Close() // its goroutine notices that
			c.hangup.cancel()
		}
	})()
	l.running.Wait()
	return some.Load()
}

// returned is a connection that net/http gets back.
type returned struct {
	net.Conn
	own  *conn
	left []byte // has arrived, and net/http has not read it yet
}

func (r *returned) Read(p []byte) (int, error) {
	if len(r.left) == 0 {
		return r.Conn.Read(p)
	}
	n := copy(p, r.left)
	r.left = r.left[n:]
	return n, nil
}

// CloseWrite lets net/http end a connection with TLS as it ends one that it has never given away.
func (r *returned) CloseWrite() error {
	if c, ok := r.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}
