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
	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

// listener limits the connections of a port. Unauthenticated connections have a lower limit of their own, so that a
// flood of them takes neither memory nor connections from authenticated callers.
//
// At either limit a new connection is accepted, and an unauthenticated one is evicted: the oldest from the same network
// if that network exceeds [Limits.Share], and otherwise the oldest of all. So every client has some time to
// authenticate, and an attacker mostly evicts its own connections. If there is none to evict, the new connection is
// closed.
type listener struct {
	net.Listener
	server *Server

	mu              sync.Mutex // guards the fields below
	open            int        // number of connections, authenticated or not
	unauthenticated list.List  // unauthenticated connections, oldest first
	// byNetwork has the same connections as unauthenticated, by client network.
	byNetwork map[netip.Prefix]*list.List
}

func (s *Server) newListener(ln net.Listener) *listener {
	return &listener{Listener: ln, server: s, byNetwork: map[netip.Prefix]*list.List{}}
}

// Limit applies the connection limits to the listener of another protocol. Pass its connections to [Server.Open].
func (s *Server) Limit(ln net.Listener) net.Listener { return s.newListener(ln) }

// Open prepares a connection that was accepted from a [Server.Limit] listener, and does the TLS handshake if the server
// has TLS. It returns a context for [MarkCaller], the connection to use, and a description of the client for access
// checks.
func (s *Server) Open(ctx context.Context, c net.Conn) (context.Context, net.Conn, access.Sender, error) {
	ctx = s.ConnContext(ctx, c)
	sender := senderOf(ctx)
	sender.Addr = c.RemoteAddr().String()
	if s.TLS == nil {
		if own, ok := c.(*conn); ok {
			c = own.Conn // unwrap it, so that the caller can reach the underlying socket
		}
		return ctx, c, sender, nil
	}

	secure := tls.Server(c, s.serverTLS)
	handshake, cancel := context.WithTimeout(ctx, s.Limits.Headers)
	defer cancel()
	err := secure.HandshakeContext(handshake)
	sender.TLS = new(secure.ConnectionState())
	return ctx, secure, sender, err
}

// Accept returns the next connection that the limits admit.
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

// conn is an accepted connection that counts against the limits of its listener.
type conn struct {
	net.Conn
	listener        *listener
	network         netip.Prefix
	reconnectSignal chan struct{}   // closed when the client should reconnect; see [Shed]
	ctx             context.Context // ends when the connection is closed
	cancel          context.CancelFunc

	// authenticated is set once the connection may no longer be evicted. It is atomic so that requests can test it
	// without taking listener.mu.
	authenticated atomic.Bool
	// credentialRemoved is set by [conn.closeAfterGrace] when the client's credential or CA is no longer configured.
	credentialRemoved atomic.Bool
	// callers lists the callers that have authenticated on this connection. Readers need no lock, and writers hold
	// listener.mu.
	callers atomic.Pointer[[]*access.Caller]

	// awaitedCertificate is set if the client had not given up when the server answered its ClientHello. It has if the
	// node was paused, for example. Only the goroutine of the handshake uses it.
	awaitedCertificate bool
	turn               atomic.Pointer[handshakeQueue] // set while the handshake has its turn there

	// Only the goroutine that serves HTTP/1 changes these:
	socket          io.ReadWriter // Conn, or a rawsock.Conn over it on the fast path and after an upgrade
	backoffRequests int           // requests to leave to net/http before the fast path tries again
	// tls is the TLS state, saved when the fast path hijacks the connection. net/http cannot obtain it from the wrapped
	// connection that it later gets back.
	tls *tls.ConnectionState

	// Guarded by listener.mu:
	unregistered bool // no longer counted in listener.open
	// listElem and networkElem are the connection's elements in listener.unauthenticated and listener.byNetwork. They
	// are nil once it has authenticated.
	listElem, networkElem *list.Element
}

// admit registers a new connection, and evicts another one if necessary. It returns nil if there is no room.
func (l *listener) admit(raw net.Conn) *conn {
	c := &conn{
		Conn: raw, socket: raw, listener: l, network: clientNetwork(raw.RemoteAddr()),
		reconnectSignal: *l.server.reconnectSignal.Load(),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.callers.Store(new([]*access.Caller))

	l.mu.Lock()
	var evicted *conn
	if limits := &l.server.Limits; l.open >= limits.Connections || l.unauthenticated.Len() >= limits.Untrusted {
		evicted = l.evictionCandidate(c.network)
		if evicted == nil {
			l.mu.Unlock()
			l.server.stats.refusedConns.Add(1)
			return nil
		}
		l.unregister(evicted)
	}

	// Every connection starts as unauthenticated.
	l.open++
	sameNetwork := l.byNetwork[c.network]
	if sameNetwork == nil {
		sameNetwork = list.New()
		l.byNetwork[c.network] = sameNetwork
	}
	c.listElem = l.unauthenticated.PushBack(c)
	c.networkElem = sameNetwork.PushBack(c)
	l.server.stats.openConns.Add(1)
	l.mu.Unlock()

	if evicted != nil {
		l.server.stats.evictedConns.Add(1)
		_ = evicted.Conn.Close() // the goroutine that serves it fails to read, and cleans up
	}
	return c
}

// evictionCandidate returns the connection to evict to make room for a new one from the given network, or nil; mu is
// held.
func (l *listener) evictionCandidate(from netip.Prefix) *conn {
	candidates := l.byNetwork[from]
	if candidates == nil || candidates.Len() <= l.server.Limits.Share() {
		candidates = &l.unauthenticated
	}
	if oldest := candidates.Front(); oldest != nil {
		return oldest.Value.(*conn)
	}
	return nil
}

// unauthenticatedGrace is how long unauthenticated connections may stay open during shutdown.
const unauthenticatedGrace = 500 * time.Millisecond

// closeUnauthenticated closes all unauthenticated connections, so that shutdown does not wait for them.
func (l *listener) closeUnauthenticated() {
	l.mu.Lock()
	var all []*conn
	for e := l.unauthenticated.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*conn))
	}
	l.mu.Unlock()
	for _, c := range all {
		_ = c.Conn.Close() // the goroutine that serves it fails to read, and cleans up
	}
}

// unregister removes a conn from all counters and lists. It is idempotent; mu is held.
func (l *listener) unregister(c *conn) {
	if c.unregistered {
		return
	}
	c.unregistered = true
	l.open--
	l.server.stats.openConns.Add(-1)
	l.removeUnauthenticated(c)
}

// removeUnauthenticated removes a conn from the lists of unauthenticated connections; mu is held.
func (l *listener) removeUnauthenticated(c *conn) {
	if c.listElem == nil {
		return
	}
	l.unauthenticated.Remove(c.listElem)
	sameNetwork := l.byNetwork[c.network]
	sameNetwork.Remove(c.networkElem)
	if sameNetwork.Len() == 0 {
		delete(l.byNetwork, c.network)
	}
	c.listElem, c.networkElem = nil, nil
}

func (c *conn) Read(p []byte) (int, error) {
	c.endTurn()
	return c.socket.Read(p)
}

func (c *conn) Write(p []byte) (int, error) {
	c.endTurn()
	return c.socket.Write(p)
}

func (c *conn) Close() error {
	c.endTurn()
	c.listener.mu.Lock()
	c.listener.unregister(c)
	c.listener.mu.Unlock()
	defer c.cancel()
	return c.Conn.Close()
}

// clientNetwork returns the range of addresses that one sender can use: a single address in IPv4, and a /64 in IPv6.
func clientNetwork(a net.Addr) netip.Prefix {
	ip := access.AddrOf(a.String())
	p, _ := ip.Prefix(min(64, ip.BitLen())) // the zero Prefix if a is not an IP address
	return p
}

type (
	connKey   struct{}
	senderKey struct{}
)

// ConnContext returns the context for the requests of a connection.
func (s *Server) ConnContext(ctx context.Context, c net.Conn) context.Context {
	switch outer := c.(type) {
	case *tls.Conn:
		c = outer.NetConn()
	case *returnedConn:
		c = outer.accepted
	}
	ctx = context.WithValue(ctx, connKey{}, c)
	if own, ok := c.(*conn); ok {
		c = own.Conn
	}
	return context.WithValue(ctx, senderKey{}, s.Guard.SenderOf(c))
}

// senderOf returns what the senders on a request's connection have in common.
func senderOf(ctx context.Context) access.Sender {
	sender, _ := ctx.Value(senderKey{}).(access.Sender)
	return sender
}

// LowerRTO lowers the TCP retransmission timeout of a request's connection, so that a lost packet stalls it only
// briefly; see [rawsock.LowerRTO].
func LowerRTO(ctx context.Context) {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		rawsock.LowerRTO(c.Conn)
	}
}

// MarkAuthenticated marks the connection of a request as authenticated, which protects it from eviction.
func MarkAuthenticated(ctx context.Context) {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		c.markAuthenticated()
	}
}

func (c *conn) markAuthenticated() {
	if c.authenticated.Load() || c.authenticated.Swap(true) {
		return
	}
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.listener.removeUnauthenticated(c)
}
