// Package transport connects clients, nodes and commands to the API of a node. It uses HTTP/2, which bidirectional
// streams need. It uses HTTP/1.1 for protocol upgrades, and for unary calls to a host while an upgraded stream to it is
// open (see upgrade.go). A [Budget] limits its dials to addresses that do not answer.
//
// It sends each message of a Connect stream in one write. Connect itself writes a message's five-byte prefix
// separately, which would cost a frame, a TLS record, a packet and a wake-up of the receiver. A Transport may be used
// concurrently. Its zero value is not usable.
//
// # Goroutines
//
// [DialPeer] starts one goroutine that schedules extra dials, and one for each extra dial. All exit before it returns.
package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/trust"
)

const (
	dialTimeout      = 3 * time.Second
	handshakeTimeout = 5 * time.Second
	// recheckEvery is how often [Transport.Watch] verifies the certificates of the open connections again.
	recheckEvery = time.Second
	// idleTimeout is how long an unused connection is kept. It is shorter than the server's idle timeout, so that no
	// call uses a connection that the server is closing.
	idleTimeout = 90 * time.Second
	// maxFrameBytes is the largest accepted frame. It has room for most messages of replication, which the default of
	// 16 KiB would split.
	maxFrameBytes = 256 << 10
)

// errHandshakeTimeout is the error of a TLS handshake that takes too long. It deliberately does not match
// [context.DeadlineExceeded], from which callers conclude that the request may have reached the node.
var errHandshakeTimeout = errors.New("TLS handshake timeout")

// errDropped marks the failure of a TLS handshake in which the server has sent nothing.
var errDropped = errors.New("no answer to the TLS handshake")

// Transport is an [http.Transport] that sends each stream message in one write, and whose Close ends all connections.
// CloseIdleConnections alone would miss those that are being dialed or have just lost their last stream.
type Transport struct {
	*http.Transport
	// Trusted tracks the open TLS connections, so that they can be closed when their CA is removed. It may be replaced
	// by a shared set before the first request.
	Trusted *trust.Set
	// Budget, if it is set before the first request, limits the dials.
	Budget *Budget

	// pool is the connection pool for new calls. It starts as the embedded Transport, and Reconnect replaces it with a
	// clone.
	pool atomic.Pointer[http.Transport]
	// config is nil if TLS is off. TLSClientConfig cannot tell that, because net/http always fills it in.
	config *tls.Config
	dial   func(ctx context.Context, network, addr string) (net.Conn, error)

	justReconnected atomic.Bool        // Reconnect has run within the last reconnectEvery
	cancelDials     context.CancelFunc // cancels all dials, which net/http lets outlive their requests

	mu           sync.Mutex // guards the fields below
	openConns    map[*trackedConn]struct{}
	pendingDials map[chan struct{}]struct{} // a channel is closed when its dial has ended
	closed       bool

	upgrades      map[*upgradedConn]struct{} // all upgrades that may still have open connections
	upgradeByHost map[string]*upgradedConn   // for each host, the latest upgrade, while its stream is open
}

// New returns a transport that identifies itself with cfg, or uses no TLS if cfg is nil. It notices a dead connection
// within seconds. dial opens connections. If it is nil, a dialer with a timeout of 3 s is used.
func New(cfg *tls.Config, dial func(ctx context.Context, network, addr string) (net.Conn, error)) *Transport {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}

	dials, endDials := context.WithCancel(context.Background())
	t := &Transport{
		Trusted: new(trust.Set), config: cfg, dial: dial, openConns: map[*trackedConn]struct{}{}, cancelDials: endDials,
	}
	t.pendingDials = map[chan struct{}]struct{}{}
	t.upgrades = map[*upgradedConn]struct{}{}
	t.upgradeByHost = map[string]*upgradedConn{}

	// cfg is cloned, because http.Transport adds to its NextProtos and callers may share it.
	t.Transport = &http.Transport{
		Protocols: new(http.Protocols), TLSClientConfig: cfg.Clone(), IdleConnTimeout: idleTimeout,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			end, ok := t.beginDial()
			if !ok {
				return nil, net.ErrClosed
			}
			defer end()

			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(dials, cancel)()
			c, peer, err := t.Budget.dial(ctx, addr, func() (net.Conn, error) { return dial(ctx, network, addr) })
			switch {
			case err == nil:
				return t.track(c, peer)
			case dials.Err() != nil:
				return nil, net.ErrClosed
			}
			return nil, err
		},
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: 5 * time.Second, PingTimeout: 3 * time.Second, MaxReadFrameSize: maxFrameBytes,
		},
	}

	if cfg != nil {
		t.DialTLSContext = t.dialTLS
	}
	t.Protocols.SetUnencryptedHTTP2(cfg == nil)
	t.Protocols.SetHTTP2(cfg != nil)
	// Allow HTTP/1.1 for proxies without HTTP/2. Unary calls work through them, but bidirectional streams do not.
	t.Protocols.SetHTTP1(cfg != nil)
	t.pool.Store(t.Transport)
	return t
}

// dialTLS opens a TLS connection and adds it to t.Trusted. The handshake of net/http cannot be used for that, because
// its VerifyConnection callback gets no handle with which to close the connection later.
func (t *Transport) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, stop := endWithCaller(ctx)
	defer stop()
	raw, err := t.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	// end closes the TCP connection directly, because closing the TLS connection sends an alert, which may block.
	end := func() { _ = raw.Close() }
	cfg := t.Trusted.Handshake(raw.(*trackedConn).ctx, t.TLSClientConfig, end)
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(addr)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, handshakeTimeout, errHandshakeTimeout)
	defer cancel()
	c := tls.Client(raw, cfg)
	if err := c.HandshakeContext(ctx); err != nil {
		end()
		if ctx.Err() == nil && !raw.(*trackedConn).answered.Load() {
			err = fmt.Errorf("%w: %w", errDropped, err)
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return c, nil
}

// Watch verifies the certificates of the open connections every second until ctx is done, and closes the connections
// whose CA is no longer trusted. Use it if nothing calls Trusted.Recheck when the CAs change.
func (t *Transport) Watch(ctx context.Context) {
	for t.config != nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(recheckEvery):
			t.Trusted.Recheck()
		}
	}
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Context().Value(reconnectKey{}) != nil {
		t.Reconnect()
	}
	if t.Budget != nil {
		var end func()
		r, end = whileNeeded(r)
		defer end()
	}

	switch {
	case r.Header["Upgrade"] != nil:
		return t.roundTripUpgrade(r)
	case r.Header.Get("Content-Type") == "application/proto":
		return t.roundTripUnary(r)
	case r.Body != nil && r.ContentLength < 0: // a stream
		r = r.WithContext(r.Context()) // a copy, because the caller's request must not change
		e := &envelopeReader{ReadCloser: r.Body}
		// net/http notices a canceled context only at the next read or write. Close the body, so that an idle stream is
		// aborted too.
		e.stopAfterFunc = context.AfterFunc(r.Context(), func() { _ = e.ReadCloser.Close() })
		r.Body = e
	}
	return t.pool.Load().RoundTrip(r)
}

// CloseIdleConnections closes the unused connections. Each takes as much of a node's memory as a replica's stream.
func (t *Transport) CloseIdleConnections() {
	t.pool.Load().CloseIdleConnections()

	t.mu.Lock()
	upgrades := slices.Collect(maps.Values(t.upgradeByHost))
	t.mu.Unlock()
	for _, u := range upgrades {
		u.http1.CloseIdleConnections()
	}
}

// Refused finds out whether a call to the server at addr (host:port) has failed because the server refuses our
// certificate. It returns the TLS alert ([net.OpError] "remote error"), or nil.
//
// A TLS 1.3 server checks the certificate after the client's handshake, when the client may have sent a request
// already. net/http does not always report why the connection has ended. If failure, the call's error, does not tell,
// Refused connects once more, for at most 3 s, and sends no request.
func (t *Transport) Refused(ctx context.Context, addr string, failure error) error {
	op, _ := errors.AsType[*net.OpError](failure)
	switch {
	// The failure cannot be a rejected certificate.
	case t.config == nil, op != nil && op.Op == "dial", errors.Is(failure, context.DeadlineExceeded),
		errors.Is(failure, errDropped), errors.Is(failure, errHandshakeTimeout):
		return nil
	case op != nil && op.Op == "remote error":
		return op
	}

	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := t.dialTLS(ctx, "tcp", addr)
	if err == nil {
		defer c.Close()
		defer context.AfterFunc(ctx, func() { _ = c.Close() })()
		_, err = c.Read(make([]byte, 1)) // a server that accepts the certificate sends its HTTP/2 SETTINGS
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return op
	}
	return nil
}

// Close ends all connections, including those in use or being dialed, and prevents new ones.
func (t *Transport) Close() error {
	t.cancelDials()
	t.CloseIdleConnections() // ends them in an orderly way if possible

	t.mu.Lock()
	t.closed = true
	open := slices.Collect(maps.Keys(t.openConns))
	dialing := slices.Collect(maps.Keys(t.pendingDials))
	children := slices.Collect(maps.Keys(t.upgrades))
	t.mu.Unlock()

	for _, u := range children {
		u.closeAll()
	}
	for _, c := range open {
		_ = c.Close() // the connection is not used any more, so errors do not matter
	}

	// Wait for the dials, because one may succeed despite being canceled. Limit the wait: a dialer may ignore its
	// context.
	limit := time.After(dialTimeout)
	for _, ended := range dialing {
		select {
		case <-ended:
		case <-limit:
			return nil
		}
	}
	return nil
}

// beginDial registers a dial, so that Close can wait for it. It returns false if the transport is closed.
func (t *Transport) beginDial() (end func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, false
	}
	ended := make(chan struct{})
	t.pendingDials[ended] = struct{}{}
	return func() {
		t.mu.Lock()
		delete(t.pendingDials, ended)
		t.mu.Unlock()
		close(ended)
	}, true
}

// track registers a new connection, so that Close can end it.
func (t *Transport) track(c net.Conn, peer *address) (net.Conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		_ = c.Close() // nothing has been sent
		return nil, net.ErrClosed
	}
	held := &trackedConn{Conn: c, owner: t, peer: peer}
	held.ctx, held.cancel = context.WithCancel(context.Background())
	t.openConns[held] = struct{}{}
	return held, nil
}

// trackedConn is a connection that its Transport tracks until it is closed.
type trackedConn struct {
	net.Conn
	owner  *Transport
	peer   *address
	ctx    context.Context // ends when the connection is closed
	cancel context.CancelFunc

	answered atomic.Bool // something has arrived
}

// Read tells the budget when the other side has sent something, or has closed the connection.
func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.answered.Store(true)
	}
	if n > 0 || err == io.EOF || errors.Is(err, platform.ErrConnReset) {
		c.peer.heard()
	}
	return n, err
}

func (c *trackedConn) Close() error {
	err := c.Conn.Close() // close before untracking, or Transport.Close could return while c is still open
	c.cancel()
	c.owner.mu.Lock()
	delete(c.owner.openConns, c)
	c.owner.mu.Unlock()
	return err
}

// prefixBytes is the size of the prefix of each message: 1 byte of flags and 4 of length.
const prefixBytes = 5

// envelopeReader wraps the body of a Connect stream, so that one Read returns a message's prefix together with the
// start of the message. The writer sends the message right after the prefix, so this does not block for long.
type envelopeReader struct {
	io.ReadCloser
	bytesLeft     uint32      // bytes of the current message that were not read yet
	stopAfterFunc func() bool // unregisters the context.AfterFunc that closes the body on cancellation
}

func (e *envelopeReader) Close() error {
	e.stopAfterFunc()
	return e.ReadCloser.Close()
}

func (e *envelopeReader) Read(p []byte) (n int, err error) {
	if e.bytesLeft == 0 {
		if len(p) <= prefixBytes {
			return 0, io.ErrShortBuffer
		}
		if n, err = io.ReadFull(e.ReadCloser, p[:prefixBytes]); err != nil {
			return n, err
		}
		e.bytesLeft = binary.BigEndian.Uint32(p[1:])
		if e.bytesLeft == 0 {
			return n, nil
		}
	}

	m, err := e.ReadCloser.Read(p[n:][:min(len(p)-n, int(e.bytesLeft))])
	e.bytesLeft -= uint32(m)
	return n + m, err
}
