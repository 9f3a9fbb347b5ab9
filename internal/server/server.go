// Package server serves the HTTP routes of all protocols on one port. It handles connections, limits and access to
// routes, and knows nothing about JWTs. The agent and revokd gateway both use it.
//
// # What it promises
//
//   - Every route says who may call it. With TLS or credentials, a path without a route is refused.
//   - Everything has a limit: connections, headers, bodies, the total size of all requests, and time.
//   - A web page cannot use a node on a developer's machine. Foreign Host names and cross-site requests are refused.
//   - Neither an error response nor the log contains a token, a key or the value of a claim.
//
// # Files
//
//   - server.go, serve.go: configuration, start and graceful shutdown.
//   - listener.go: limits on connections, and eviction of unauthenticated ones.
//   - handshake_queue.go: keeping a crowd of TLS handshakes from delaying the open connections.
//   - removed.go: closing connections whose CA or credentials were removed.
//   - shed.go, alone.go: sending callers to another node.
//   - route.go, handle.go: the routing table, and the checks that every request passes.
//   - body.go, deadline.go: limits on request bodies and on time.
//   - detach.go, late.go: writes whose caller has hung up, or has turned to another node.
//   - refuse.go, stats.go, health.go, handshake.go: error responses, metrics, health checks and locked-out clients.
//   - upgrade.go: switching a connection to another protocol.
//   - fast*.go: the HTTP/1.1 fast path, which serves the most frequent requests with the same handlers but without
//     net/http; see [Route.FastPathMethod].
//
// # Goroutines
//
// [New] starts nothing. [Server.Serve] runs an http.Server with a goroutine for each connection. It must be called
// once, and returns when all handlers have ended, so none outlives the node.
package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// Config of a [Server]. Zero fields mean the defaults.
type Config struct {
	Guard  *access.Guard   // required
	Health *health.Tracker // decides what /readyz answers; if nil, the server is always ready
	// Alone reports whether this node belongs to no cluster. If so, the server refuses clients that are configured with
	// several nodes, because this node lacks the revocations of the others. It may be nil.
	Alone func() bool
	// PeerReady reports whether another node of the cluster is ready. It may be nil.
	PeerReady func(context.Context) bool
	// Refused writes the audit entry for a request that is refused before its handler can read it. It may be nil.
	Refused func(context.Context, access.Call, error)

	// TLS is nil for a server that speaks plain HTTP. Otherwise its GetConfigForClient must be set.
	TLS *tls.Config
	// Hosts are the accepted Host names besides localhost, without ports. "*" means any name. Other names are refused,
	// to prevent DNS rebinding.
	Hosts  []string
	Limits Limits
	// Linger is how long Serve keeps accepting requests after shutdown has begun. /readyz fails during that time, so
	// that load balancers can stop sending traffic before the port closes.
	Linger time.Duration
	// Drain is how long running calls may continue after Linger. The default of 6 s is longer than a write waits for
	// other nodes, and still lets the node stop within Docker's 10 s grace period.
	Drain  time.Duration
	Logger hclog.Logger // required
}

// Limits of a [Server]. Zero fields mean the defaults.
type Limits struct {
	Connections int           // open connections on a port; further ones are closed. Default 10 000
	Untrusted   int           // unauthenticated connections; beyond that an old one is evicted. Default 1000
	Streams     int           // open calls of RevokeStream. Default 64
	Message     int           // bytes of a request. Default 1 MiB
	Batch       int           // bytes of a batch, and of one message in a stream. Default 8 MiB
	Total       int64         // bytes of all requests in progress. Default 64 MiB
	Headers     time.Duration // timeout for the headers of a request, and for a TLS handshake. Default 10 s
	Read        time.Duration // timeout for receiving a request, or sending one chunk of a response. Default 15 s
	Deadline    time.Duration // the longest that a call may run, whatever the caller asks for. Default 30 s
	Idle        time.Duration // timeout for a connection without calls, or a stream without messages. Default 2 min
}

// Share returns how many unauthenticated connections one client network may hold before its new connections evict its
// own old ones, rather than those of other networks.
func (l Limits) Share() int { return max(1, l.Untrusted/10) }

// Fixed limits.
const (
	MaxHeaderBytes  = 16 << 10
	MaxProxyHeaders = 64 << 10 // header limit of Proxy routes; larger, because proxies forward all cookies
	HTTP2Streams    = 250      // concurrent streams on one connection
	http2ConnWindow = 512 << 10
	// http2StreamWindow is the flow-control window of one stream. It is smaller than the connection's, so that a
	// stalled stream does not block the others, and large enough for a message from another node.
	http2StreamWindow = 256 << 10
	grpcPrefixBytes   = 5 // the length prefix of a gRPC message
)

// validate fills in the defaults, and rejects negative limits.
func (c *Config) validate() error {
	c.Health = cmp.Or(c.Health, new(health.Tracker))
	l := &c.Limits
	negative := false
	for v, usual := range map[*int]int{
		&l.Connections: 10_000, &l.Untrusted: 1000, &l.Streams: 64, &l.Message: 1 << 20, &l.Batch: 8 << 20,
	} {
		negative = negative || *v < 0
		*v = cmp.Or(*v, usual)
	}
	for v, seconds := range map[*time.Duration]time.Duration{
		&l.Headers: 10, &l.Read: 15, &l.Deadline: 30, &l.Idle: 120, &c.Drain: 6, &c.Linger: 0,
	} {
		negative = negative || *v < 0
		*v = cmp.Or(*v, seconds*time.Second)
	}
	l.Total = cmp.Or(l.Total, 64<<20)

	if negative || l.Total < 0 {
		return fmt.Errorf("server: limits: %w: not negative", revocation.ErrInvalid)
	}
	return nil
}

// Server serves routes. See the package comment.
type Server struct {
	Config // with the defaults filled in; not to be changed

	routes          map[string]*Route
	subtreeRoutes   []*Route
	interceptor     Interceptor                   // may be nil
	fastConns       atomic.Pointer[fastConns]     // set by Serve
	reconnectSignal atomic.Pointer[chan struct{}] // each new connection gets this channel; Shed closes and replaces it
	runID           string                        // random; identifies this run of the process
	errorWriter     *connect.ErrorWriter
	stats           stats
	serverTLS       *tls.Config // Config.TLS plus the handshake hook of [Server.tlsConfig]; nil without TLS
	handshakes      handshakeQueue
	pendingBytes    atomic.Int64 // bytes of all requests in progress

	// A call of a route with [Route.Revokes] continues after its caller has disconnected. detachedSlots limits these
	// calls, and detachedCtx is their parent context. A shutdown cancels it after the duration [Config.Drain].
	detachedSlots  Slots
	detachedCtx    context.Context
	cancelDetached context.CancelFunc

	beside atomic.Pointer[chan struct{}] // see [Server.Beside]

	drained         chan struct{} // closed when the running calls have ended too
	draining        chan struct{} // closed when it no longer accepts requests
	stopping        chan struct{} // closed when the context of Serve has ended
	mu              sync.RWMutex  // guards ended; held for reading during runningHandlers.Add
	ended           bool          // no further handler may begin
	runningHandlers sync.WaitGroup
}

// New returns a Server with the routes for health and readiness. Errors match [revocation.ErrInvalid].
func New(cfg Config) (*Server, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	s := &Server{Config: cfg, routes: map[string]*Route{}, errorWriter: connect.NewErrorWriter()}
	s.stopping, s.draining, s.drained = make(chan struct{}), make(chan struct{}), make(chan struct{})
	s.runID = rand.Text()[:8]
	s.reconnectSignal.Store(new(make(chan struct{})))
	s.detachedSlots = make(Slots, cfg.Limits.Connections)
	s.detachedCtx, s.cancelDetached = context.WithCancel(context.Background())
	s.stats.init()
	s.serverTLS = s.tlsConfig()

	return s, s.Add(
		Route{Path: "/healthz", Method: http.MethodGet, Open: Anybody, Handler: healthz},
		Route{Path: "/readyz", Method: http.MethodGet, Open: Anybody, Handler: s.readyz},
	)
}

// Stopping returns a channel that is closed when shutdown begins. Streams must end then.
func (s *Server) Stopping() <-chan struct{} { return s.stopping }

// Draining returns a channel that is closed [Config.Linger] after that of Stopping.
func (s *Server) Draining() <-chan struct{} { return s.draining }

// Drained returns a channel that is closed after that of Draining, when the running calls have ended. Only an upgraded
// connection may wait for it, because any other stream counts as such a call.
func (s *Server) Drained() <-chan struct{} { return s.drained }

// Beside makes another port count as a running call, until done is called.
func (s *Server) Beside() (done func()) {
	ended := make(chan struct{})
	s.beside.Store(&ended)
	return func() { close(ended) }
}

// isAllowedHost reports whether a Host header names this server.
func (s *Server) isAllowedHost(host string) bool {
	name := hostName(host)
	return bearer.Loopback(name) ||
		slices.ContainsFunc(s.Hosts, func(own string) bool { return own == "*" || strings.EqualFold(own, name) })
}
