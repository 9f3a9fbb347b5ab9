package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

// The HTTP/1.1 fast path parses requests and writes responses in place of net/http, whose overhead is several times the
// cost of a token check. It makes no decisions: each request still goes through [Server.ServeHTTP] and the handler of
// its route.
//
// net/http accepts every connection, does the TLS handshake and answers the first request. The fast path hijacks an
// HTTP/1.1 connection after an authenticated caller has got a response from a route with [Route.FastPathMethod]. It
// hands the connection back, with all unprocessed bytes, at the first request that it does not fully understand.

const (
	maxFastRequestBytes = MaxHeaderBytes // size limit in bytes of a fast-path request, including its body
	// fastPathBackoff avoids useless hijacking. If the fast path hands a connection back without having served a
	// request, net/http serves this many requests before the fast path takes the connection again.
	fastPathBackoff = 16
)

// fastConn is a connection on the fast path.
type fastConn struct {
	server       *Server
	registry     *fastConns
	acceptedConn *conn
	stream       net.Conn     // what requests are read from: acceptedConn itself, or a TLS connection over it
	state        atomic.Int32 // connBusy, connIdle or connClosing
	ctx          disconnectContext

	unread        []byte // received bytes that are not processed yet
	buf           []byte // the read buffer, which unread points into
	skippableCRLF int    // how many CR and LF may still come before the next request
	// deadlinesSetAt is when the deadlines were last set. Zero forces setting them again.
	deadlinesSetAt time.Time

	parser   headParser
	request  *http.Request
	body     fastBody
	response fastWriter
}

// The states of a fastConn. Shutdown closes an idle connection, and waits for a busy one.
const (
	connBusy int32 = iota
	connIdle
	connClosing
)

type fastBody struct{ bytes.Reader }

func (*fastBody) Close() error { return nil }

// switchToFastPath moves the connection of a request that net/http has just answered to the fast path, if it qualifies,
// and serves it there.
func (s *Server) switchToFastPath(w http.ResponseWriter, r *http.Request) {
	accepted, _ := r.Context().Value(connKey{}).(*conn)
	persistent := r.ProtoMajor == 1 && r.ProtoMinor == 1 && !r.Close
	if !persistent || accepted == nil || !accepted.authenticated.Load() || !s.suitsFastPath(r) {
		return
	}

	// The response must be complete before the connection is hijacked. Without Content-Length, net/http would finish it
	// only after the handler has returned.
	if h := w.Header(); h["Content-Length"] == nil || h["Connection"] != nil || r.Header["Expect"] != nil {
		return
	}
	if accepted.backoffRequests > 0 {
		accepted.backoffRequests--
		return
	}

	// The request must be fully read and the response sent before the connection changes hands.
	control := http.NewResponseController(w)
	if n, err := r.Body.Read(make([]byte, 1)); n > 0 || err != io.EOF || control.Flush() != nil {
		return
	}

	// Register the connection before hijacking it, so that shutdown cannot miss it.
	accepted.tls = r.TLS
	c := &fastConn{server: s, registry: s.fastConns.Load(), acceptedConn: accepted, buf: make([]byte, 4<<10)}
	c.ctx.Context, c.ctx.cancel = context.WithCancel(context.WithoutCancel(r.Context()))
	defer c.ctx.cancel()
	if !c.registry.add(c) {
		return
	}
	defer c.registry.remove(c)
	handedBack := false
	defer func() {
		if !handedBack { // this deferred call also closes the connection after a panic
			_ = accepted.Close()
		}
	}()

	stream, early, err := hijack(control)
	if err != nil {
		return
	}
	c.stream = stream
	if raw := rawsock.New(accepted.Conn); raw != nil {
		accepted.socket = raw
	}

	if c.serveLoop(early, r) {
		accepted.socket = accepted.Conn
		handedBack = c.registry.handBack(&returnedConn{Conn: c.stream, unread: c.unread, accepted: accepted})
	} else {
		_ = c.stream.Close() // sends the close_notify of TLS
	}
}

// suitsFastPath reports whether the fast path may serve a request.
func (s *Server) suitsFastPath(r *http.Request) bool {
	switch {
	case s.route(r.URL.Path).FastPathMethod != r.Method:
		return false
	case r.Method == http.MethodGet:
		return r.ContentLength == 0
	}
	return r.ContentLength > 0 && r.ContentLength <= maxFastRequestBytes && (IsJSON(r.Header) || IsProto(r.Header))
}

// IsJSON reports whether a request has one of the two usual content types of JSON.
func IsJSON(h http.Header) bool {
	kind := h["Content-Type"]
	return len(kind) == 1 && (kind[0] == "application/json" || kind[0] == "application/json; charset=utf-8")
}

// IsProto reports whether a request has the content type of a unary Connect call in binary Protobuf.
func IsProto(h http.Header) bool {
	kind := h["Content-Type"]
	return len(kind) == 1 && kind[0] == "application/proto"
}

// serveLoop serves the connection's requests after first, which net/http has answered. early holds the bytes that
// net/http had read ahead. It reports whether the connection must be handed back to net/http; otherwise it must be
// closed.
func (c *fastConn) serveLoop(early []byte, first *http.Request) (handBack bool) {
	c.unread = append(c.buf[:0], early...)
	if r, ok := c.stream.(*returnedConn); ok {
		c.stream = r.Conn
		c.unread = append(c.unread, r.unread...)
	}
	c.ctx.stream = c.stream
	c.response.header = http.Header{}
	c.request = (&http.Request{
		Proto: first.Proto, ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: first.RemoteAddr, TLS: first.TLS, Body: &c.body,
	}).WithContext(&c.ctx)

	// Assume for now that hijacking this connection was useless. The loop clears the backoff once it serves a request.
	c.acceptedConn.backoffRequests = fastPathBackoff
	c.prepareNextRequest(first.Method, time.Now())
	for {
		c.skipCRLF()
		for len(c.unread) == 0 {
			if !c.awaitRequest() {
				return false
			}
			c.skipCRLF()
		}

		if !c.readRequest() {
			return true
		}
		if !c.serveRequest() {
			return false
		}
		c.acceptedConn.backoffRequests = 0
	}
}

// timeoutMargin returns how late a timeout may fire on the fast path, which does not renew deadlines for every request.
func (l Limits) timeoutMargin() time.Duration { return min(l.Headers, l.Read, l.Idle) / 16 }

// prepareNextRequest renews the connection's deadlines if they are due, and sets how many line breaks may precede the
// next request. method is the HTTP method of the request that was just served.
func (c *fastConn) prepareNextRequest(method string, now time.Time) {
	c.skippableCRLF = 0
	if method == http.MethodPost {
		c.skippableCRLF = 4 // as in net/http: old clients end a body with a line break
	}

	// Setting deadlines for each request would cost too much, so renew them only when they are older than the margin.
	// Add it to them, so that they never fire early.
	l := &c.server.Limits
	if margin := l.timeoutMargin(); now.Sub(c.deadlinesSetAt) > margin {
		c.deadlinesSetAt = now
		// Errors can be ignored: on a broken connection, the next read or write fails too.
		_ = c.stream.SetReadDeadline(now.Add(l.Idle + margin))
		_ = c.stream.SetWriteDeadline(now.Add(l.Read + l.Deadline + margin))
	}
}

// skipCRLF drops the line breaks that may precede a request.
func (c *fastConn) skipCRLF() {
	for ; c.skippableCRLF > 0 && len(c.unread) > 0 && (c.unread[0] == '\r' || c.unread[0] == '\n'); c.skippableCRLF-- {
		c.unread = c.unread[1:]
	}
}

// awaitRequest waits for the first bytes of a request. It returns false if the connection or the server ends first.
func (c *fastConn) awaitRequest() bool {
	c.state.Store(connIdle)
	if c.registry.closing.Load() {
		return false
	}
	n, _ := c.stream.Read(c.buf) // an error that comes with data is reported again by the next read
	c.unread = c.buf[:n]
	return c.state.CompareAndSwap(connIdle, connBusy) && n > 0
}

// readRequest reads the next request. It reports false, and consumes nothing of the request, if net/http must read it.
func (c *fastConn) readRequest() bool {
	for waits := false; ; waits = true {
		head, result := c.parser.read(c.unread, c.request)
		size := head + int(min(c.request.ContentLength, maxFastRequestBytes))
		switch {
		case result == parseUnsupported, result == parseComplete &&
			(size > maxFastRequestBytes || !c.server.suitsFastPath(c.request)):
			return false
		case result == parseComplete && size <= len(c.unread):
			c.body.Reset(c.unread[head:size])
			c.unread = c.unread[size:]
			return true
		case len(c.unread) >= maxFastRequestBytes:
			return false
		case !waits: // headers and body often arrive separately, so wait briefly; net/http handles slow clients
			c.deadlinesSetAt = time.Time{}
			// If this fails, so does the read below.
			_ = c.stream.SetReadDeadline(time.Now().Add(c.server.Limits.timeoutMargin()))
		}

		// The request is incomplete. Move it to the start of the buffer, and read more.
		if len(c.unread) >= len(c.buf) {
			c.buf = make([]byte, maxFastRequestBytes)
		}
		have := copy(c.buf, c.unread)
		n, _ := c.stream.Read(c.buf[have:]) // after an error, net/http takes over and sees the error itself
		c.unread = c.buf[:have+n]
		if n == 0 {
			return false
		}
	}
}

// serveRequest answers the request that readRequest has read, and reports whether the connection stays open.
func (c *fastConn) serveRequest() bool {
	s := c.server
	s.stats.fastRequests.Inc()
	c.ctx.beginRequest()
	s.ServeHTTP(&c.response, c.request)
	if early, watched := c.ctx.endRequest(); watched {
		c.unread = append(slices.Clip(c.unread), early...)
		c.deadlinesSetAt = time.Time{}
	}

	c.response.WriteHeader(http.StatusOK) // has no effect if the handler has set a status
	now := time.Now()
	last := c.registry.closing.Load() || c.response.closeAfterReply
	c.prepareNextRequest(c.request.Method, now)
	_, err := c.stream.Write(c.response.finish(now, last))
	return err == nil && !last
}
