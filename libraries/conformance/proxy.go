package main

import (
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// proxy is a TCP proxy between the library and a real node. It delays and splits the data, and can cut connections.
type proxy struct {
	listener net.Listener
	target   func() string         // chooses the address for a new connection
	busy     atomic.Int64          // time of the latest traffic, in Unix nanoseconds
	delay    atomic.Pointer[delay] // if not nil, requests are held back
	latency  atomic.Int64          // nanoseconds by which each read is delayed

	mu    sync.Mutex // guards the fields below
	shut  bool       // new connections are closed at once
	conns []net.Conn // the connections accepted since the last cut
}

// delay holds back the library's requests, as packet loss does. They arrive even if the library has hung up since.
type delay struct {
	holding atomic.Bool   // a request has been held back
	release chan struct{} // closed to let the requests pass
}

// startProxy starts a proxy on a free port of host. The certificates of the targets must be valid for that host.
func startProxy(host string, target func() string) (*proxy, error) {
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return nil, err
	}

	p := &proxy{listener: listener, target: target}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(conn)
		}
	}()
	return p, nil
}

// serve relays one connection of the library to a node.
func (p *proxy) serve(library net.Conn) {
	defer library.Close()
	node, err := net.Dial("tcp", p.target())
	if err != nil {
		return
	}

	p.mu.Lock()
	shut := p.shut
	p.conns = append(p.conns, library)
	p.mu.Unlock()
	if shut {
		_ = node.Close()
		return
	}

	go p.relay(node, library, true)
	p.relay(library, node, false)
}

// relay copies data, and delays the second half of some reads, so that responses arrive in fragments and out of order.
func (p *proxy) relay(to, from net.Conn, requests bool) {
	defer to.Close()
	for buffer := make([]byte, 16<<10); ; {
		n, err := from.Read(buffer)
		piece := buffer[:n]
		if n > 0 {
			p.busy.Store(time.Now().UnixNano())
		}

		time.Sleep(time.Duration(p.latency.Load()))
		if d := p.delay.Load(); d != nil && requests && n > 0 {
			d.holding.Store(true)
			<-d.release
		}

		if n > 1 && rand.IntN(8) == 0 {
			_, _ = to.Write(piece[:n/2]) // the next write reports a failure
			piece = piece[n/2:]
			time.Sleep(rand.N(3 * time.Millisecond))
		}
		if _, failure := to.Write(piece); failure != nil || err != nil {
			return
		}
	}
}

// cut closes all connections. If shut is true, new ones are closed too, until open is called.
func (p *proxy) cut(shut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		_ = conn.Close() // it may be closed already
	}
	p.shut, p.conns = shut, nil
}

// open lets new connections through again.
func (p *proxy) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shut = false
}

func (p *proxy) close() {
	_ = p.listener.Close()
	p.cut(true)
}
