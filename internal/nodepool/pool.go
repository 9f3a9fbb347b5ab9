// Package nodepool calls the nodes of a cluster. It resolves their names, keeps the connections, and tries another node
// when one fails or is silent. It knows nothing of records.
//
// # Goroutines
//
// [Call] starts a goroutine for each attempt, and waits for their end before it returns.
package nodepool

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/transport"
)

// Config of a [Pool].
type Config struct {
	Addrs []string    // host:port, or dns+name:port for all addresses of a name
	TLS   *tls.Config // nil: no TLS
	// Dial and LookupHost replace those of package net, unless they are nil.
	Dial       func(ctx context.Context, network, addr string) (net.Conn, error)
	LookupHost func(ctx context.Context, host string) ([]string, error)

	Authorize func(http.RoundTripper) http.RoundTripper // adds the bearer token, if there is one
	Wrap      func(http.RoundTripper) http.RoundTripper // sees all calls; may be nil
	Reword    func(error) error                         // puts the error of a node in the application's words

	Backoff backoff.Exponential // between two rounds of attempts
	Clock   clock.Clock
	Logger  hclog.Logger
}

// Owner has what the user of a [Pool] has learned about the nodes. The pool holds no lock when it calls these.
type Owner struct {
	Sorted      func(addrs []string) []string // returns a copy, in the order in which to try them
	Balanced    func() bool                   // reports whether the only address may be that of a load balancer
	Held        func(addr string) bool        // reports whether that node has just said that writes wait for a lease
	BeforeWrite func(context.Context, Node)   // runs before each attempt of a write
}

// Pool is the nodes of one cluster. It is safe for concurrent use.
type Pool struct {
	cfg   Config
	owner Owner

	// The layers of the transport, from the bottom up.
	conns   *transport.Transport
	members *transport.Members
	bare    http.RoundTripper
	http    *http.Client

	known atomic.Pointer[[]string] // the result of Known; replaced under mu

	mu       sync.Mutex
	resolved map[string][]string // the last addresses of each entry of Config.Addrs
	refusals map[string]refusal  // by kind: see Explain
}

// Node is the means to call one node.
type Node struct {
	Addr, URL string
	HTTP      *http.Client      // sends the credential
	Bare      http.RoundTripper // adds no bearer token
}

// New returns a pool that has no connection yet.
func New(cfg Config, owner Owner) *Pool {
	p := &Pool{
		cfg: cfg, owner: owner, conns: transport.New(cfg.TLS, cfg.Dial),
		resolved: map[string][]string{}, refusals: map[string]refusal{},
	}
	p.conns.Budget = new(transport.Budget)
	p.members = &transport.Members{Base: p.conns, Addrs: p.Known, Mono: cfg.Clock.Mono}
	p.bare = &transport.Deadlines{Base: p.members}
	p.http = &http.Client{Transport: cfg.Authorize(p.bare)}
	if cfg.Wrap != nil {
		p.http.Transport = cfg.Wrap(p.http.Transport)
	}
	p.update("", nil)
	return p
}

// Run closes the connections to nodes whose CA has been removed, until ctx ends.
func (p *Pool) Run(ctx context.Context) { p.conns.Watch(ctx) }

// Close closes all connections.
func (p *Pool) Close() error { return p.conns.Close() }

// Node returns the node at addr.
func (p *Pool) Node(addr string) Node {
	scheme := "http://"
	if p.cfg.TLS != nil {
		scheme = "https://"
	}
	return Node{Addr: addr, URL: scheme + addr, HTTP: p.http, Bare: p.bare}
}

// Separate returns an HTTP client with connections of its own, for a download behind which no call must queue.
func (p *Pool) Separate() (_ *http.Client, closeAll func() error) {
	conns := transport.New(p.cfg.TLS, p.cfg.Dial)
	return &http.Client{Transport: p.cfg.Authorize(conns)}, conns.Close
}

// CloseIdle closes the unused connections.
func (p *Pool) CloseIdle() { p.http.CloseIdleConnections() }

// Reconnect makes later calls use new connections, which a load balancer may give to other nodes.
func (p *Pool) Reconnect() { p.conns.Reconnect() }

// UsesAlone reports whether calls go to a single node, although the other addresses may come to lead to a cluster.
func (p *Pool) UsesAlone() bool { return p.members.UsesAlone() }

// TimeShare returns 1/n of the time that ctx has left, or limit if that is less.
func (p *Pool) TimeShare(ctx context.Context, limit time.Duration, n int) time.Duration {
	if end, ok := ctx.Deadline(); ok && n > 0 {
		return min(limit, end.Sub(p.cfg.Clock.Now())/time.Duration(n))
	}
	return limit
}
