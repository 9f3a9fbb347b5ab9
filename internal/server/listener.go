package server

import (
	"container/list"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/access"
)

// listener limits the connections of a port. A connection belongs to a stranger until its sender is authenticated. The
// number of strangers is limited, so a flood of them takes neither memory nor connections from known callers.
//
// A new stranger is accepted, and an old one is closed instead. That is the oldest from the same network if the network
// has more than its share, and otherwise the oldest of all. So every stranger has some time to authenticate, and an
// attacker mostly closes its own connections. Beyond Limits.Connections a new connection must replace a stranger.
type listener struct {
	net.Listener
	server *Server

	mu       sync.Mutex
	open     int
	waiting  list.List // strangers, oldest first
	networks map[netip.Prefix]*list.List
}

func (s *Server) newListener(ln net.Listener) *listener {
	return &listener{Listener: ln, server: s, networks: map[netip.Prefix]*list.List{}}
}

// Limit applies the limits of connections to the port of another protocol. Pass its connections to [Server.Open].
func (s *Server) Limit(ln net.Listener) net.Listener { return s.newListener(ln) }

// Open finishes the TLS handshake of a connection from [Server.Limit]. It returns the connection to use, its sender,
// and a context for [MarkAuthenticated].
func (s *Server) Open(ctx context.Context, c net.Conn) (context.Context, net.Conn, access.Sender, error) {
	ctx = s.ConnContext(ctx, c)
	sender := access.Sender{Addr: c.RemoteAddr().String(), Zone: zoneOf(ctx)}
	if s.TLS == nil {
		if own, ok := c.(*conn); ok {
			c = own.Conn // the protocol may use the socket directly
		}
		return ctx, c, sender, nil
	}
	secure := tls.Server(c, s.TLS)
	handshake, cancel := context.WithTimeout(ctx, s.Limits.Headers)
	defer cancel()
	err := secure.HandshakeContext(handshake)
	sender.TLS = new(secure.ConnectionState())
	return ctx, secure, sender, err
}

// Accept returns the next connection that may stay.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if admitted := l.admit(c); admitted != nil {
			return admitted, nil
		}
		_ = c.Close()
	}
}

// conn is an accepted connection.
type conn struct {
	net.Conn
	listener *listener
	from     netip.Prefix

	known atomic.Bool // atomic, so that requests of known callers need no lock

	// Only the goroutine that serves HTTP/1 changes these:
	socket io.ReadWriter        // Conn, or its quickSocket while the lean path has the connection
	pause  int                  // requests until the lean path tries again
	tls    *tls.ConnectionState // of a connection that the lean path has had; net/http does not look for it again

	// Guarded by listener.mu:
	gone     bool
	all, own *list.Element // elements of listener.waiting and of the list of its network; nil if the caller is known
}

// admit makes room for a connection if necessary. It returns nil if that is impossible.
func (l *listener) admit(raw net.Conn) *conn {
	c := &conn{Conn: raw, socket: raw, listener: l, from: network(raw.RemoteAddr())}
	l.mu.Lock()
	var evicted *conn
	if limits := &l.server.Limits; l.open >= limits.Connections || l.waiting.Len() >= limits.Strangers {
		if evicted = l.victim(c.from); evicted == nil {
			l.mu.Unlock()
			l.server.stats.dropped.Add(1)
			return nil
		}
		l.leave(evicted)
	}
	l.open++
	own := l.networks[c.from]
	if own == nil {
		own = list.New()
		l.networks[c.from] = own
	}
	c.all, c.own = l.waiting.PushBack(c), own.PushBack(c)
	l.server.stats.open.Add(1)
	l.mu.Unlock()
	if evicted != nil {
		l.server.stats.evicted.Add(1)
		_ = evicted.Conn.Close() // its handler notices that and closes it again
	}
	return c
}

// victim returns the connection to close for a new one from a network; mu is held.
func (l *listener) victim(from netip.Prefix) *conn {
	crowd := l.networks[from]
	if crowd == nil || crowd.Len() <= l.server.Limits.Share() {
		crowd = &l.waiting
	}
	if oldest := crowd.Front(); oldest != nil {
		return oldest.Value.(*conn)
	}
	return nil
}

// strangersStay is how long connections without a complete request may stay when the server ends.
const strangersStay = 500 * time.Millisecond

// dismiss closes the connections of strangers, so that the server does not wait for them.
func (l *listener) dismiss() {
	l.mu.Lock()
	var all []*conn
	for e := l.waiting.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*conn))
	}
	l.mu.Unlock()
	for _, c := range all {
		_ = c.Conn.Close() // its handler notices that and closes it again
	}
}

// leave removes a conn from all counters, once; mu is held.
func (l *listener) leave(c *conn) {
	if c.gone {
		return
	}
	c.gone = true
	l.open--
	l.server.stats.open.Add(-1)
	l.removeStranger(c)
}

// removeStranger removes a conn from the strangers; mu is held.
func (l *listener) removeStranger(c *conn) {
	if c.all == nil {
		return
	}
	l.waiting.Remove(c.all)
	own := l.networks[c.from]
	own.Remove(c.own)
	if own.Len() == 0 {
		delete(l.networks, c.from)
	}
	c.all, c.own = nil, nil
}

func (c *conn) Read(p []byte) (int, error)  { return c.socket.Read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.socket.Write(p) }

func (c *conn) Close() error {
	c.listener.mu.Lock()
	c.listener.leave(c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}

// network returns the range of addresses that one sender can use: a single address in IPv4, and a /64 in IPv6.
func network(a net.Addr) netip.Prefix {
	ip := access.AddrOf(a.String())
	p, _ := ip.Prefix(min(64, ip.BitLen())) // zero if the address is not one of TCP
	return p
}

type (
	connKey struct{}
	zoneKey struct{}
)

// ConnContext returns the context for the requests of a connection.
func (s *Server) ConnContext(ctx context.Context, c net.Conn) context.Context {
	switch outer := c.(type) {
	case *tls.Conn:
		c = outer.NetConn()
	case *returned:
		c = outer.own
	}
	return context.WithValue(context.WithValue(ctx, zoneKey{}, s.Guard.Zone(c)), connKey{}, c)
}

func zoneOf(ctx context.Context) access.Zone {
	zone, _ := ctx.Value(zoneKey{}).(access.Zone)
	return zone
}

// MarkAuthenticated says that the connection of a request does not belong to a stranger.
func MarkAuthenticated(ctx context.Context) {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		c.markAuthenticated()
	}
}

func (c *conn) markAuthenticated() {
	if c.known.Load() || c.known.Swap(true) {
		return
	}
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.listener.removeStranger(c)
}
