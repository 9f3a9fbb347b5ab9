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
	maxFastRequest = MaxHeaderBytes // bytes of a request, including its body
	// fastPathBackoff is how many requests of a connection are left to net/http before the fast path tries again, if
	// its last takeover of the connection served no request.
	fastPathBackoff = 16
)

// fastConn is a connection on the fast path.
type fastConn struct {
	server *Server
	all    *fastConns
	own    *conn
	stream net.Conn     // what requests are read from: own itself, or a TLS connection over it
	state  atomic.Int32 // what shutdown must do with the connection; see the constants below
	hangup hangup

	in     []byte // received bytes that are not processed yet
	room   []byte // the read buffer, which c.in points into
	blanks int    // how many CR and LF may still come before the next request
	// renewed is when the deadlines were last set. Zero forces setting them again.
	renewed time.Time

	parser  headParser
	request *http.Request
	body    fastBody
	answer  fastWriter
}

// The states of a fastConn. Shutdown closes an idle connection, and waits for a busy one.
const (
	busy int32 = iota
	idle
	dismissed
)

type fastBody struct{ bytes.Reader }

func (*fastBody) Close() error { return nil }

// takeOver moves the connection of a request that net/http has just answered to the fast path, if it qualifies, and
// serves it there.
func (s *Server) takeOver(w http.ResponseWriter, r *http.Request) {
	own, _ := r.Context().Value(connKey{}).(*conn)
	persistent := r.ProtoMajor == 1 && r.ProtoMinor == 1 && !r.Close
	if !persistent || own == nil || !own.authenticated.Load() || !s.suitsFastPath(r) {
		return
	}

	// Only a response with Content-Length is complete before its handler returns.
	if h := w.Header(); h["Content-Length"] == nil || h["Connection"] != nil || r.Header["Expect"] != nil {
		return
	}
	if own.pause > 0 {
		own.pause--
		return
	}

	// The request must be fully read and the response sent before the connection changes hands.
	control := http.NewResponseController(w)
	if n, err := r.Body.Read(make([]byte, 1)); n > 0 || err != io.EOF || control.Flush() != nil {
		return
	}

	// Register the connection before hijacking it, so that shutdown cannot miss it.
	own.tls = r.TLS
	c := &fastConn{server: s, all: s.fastConns.Load(), own: own, room: make([]byte, 4<<10)}
	c.hangup.Context, c.hangup.cancel = context.WithCancel(context.WithoutCancel(r.Context()))
	defer c.hangup.cancel()
	if !c.all.add(c) {
		return
	}
	defer c.all.remove(c)
	back := false
	defer func() {
		if !back { // also after a panic
			_ = own.Close()
		}
	}()

	stream, buffered, err := control.Hijack()
	if err != nil {
		return
	}
	early, _ := buffered.Peek(buffered.Reader.Buffered())
	c.stream = stream
	if raw := rawsock.New(own.Conn); raw != nil {
		own.socket = raw
	}

	if c.keep(early, r) {
		own.socket = own.Conn
		back = c.all.handBack(&handedBack{Conn: c.stream, left: c.in, own: own})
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
	return r.ContentLength > 0 && r.ContentLength <= maxFastRequest && (IsJSON(r.Header) || IsProto(r.Header))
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

// keep serves the connection's requests after first, which net/http has answered. early holds the bytes that net/http
// had read ahead. keep reports whether the connection must be handed back to net/http; otherwise it must be closed.
func (c *fastConn) keep(early []byte, first *http.Request) (handBack bool) {
	c.in = append(c.room[:0], early...)
	if r, ok := c.stream.(*handedBack); ok {
		c.stream, c.in = r.Conn, append(c.in, r.left...)
	}
	c.hangup.stream, c.answer.header = c.stream, http.Header{}
	c.request = (&http.Request{
		Proto: first.Proto, ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: first.RemoteAddr, TLS: first.TLS, Body: &c.body,
	}).WithContext(&c.hangup)

	// The backoff stays set only if the connection is handed back before a request has been served here.
	c.own.pause = fastPathBackoff
	for c.answered(first.Method, time.Now()); ; c.own.pause = 0 {
		for c.skipBlanks(); len(c.in) == 0; c.skipBlanks() {
			if !c.await() {
				return false
			}
		}
		if !c.next() {
			return true
		}
		if !c.serve() {
			return false
		}
	}
}

// slack is how late a timeout may fire on the fast path.
func (l Limits) slack() time.Duration { return min(l.Headers, l.Read, l.Idle) / 16 }

// answered prepares the connection for its next request.
func (c *fastConn) answered(method string, now time.Time) {
	c.blanks = 0
	if method == http.MethodPost {
		c.blanks = 4 // as in net/http: old clients end a body with a line break
	}

	// Setting deadlines for each request would cost too much. Renew them once per slack, and extend them by as much.
	l := &c.server.Limits
	if slack := l.slack(); now.Sub(c.renewed) > slack {
		c.renewed = now
		_ = c.stream.SetReadDeadline(now.Add(l.Idle + slack)) // the next read or write reports an error
		_ = c.stream.SetWriteDeadline(now.Add(l.Read + l.Deadline + slack))
	}
}

// skipBlanks drops the line breaks that may precede a request.
func (c *fastConn) skipBlanks() {
	for ; c.blanks > 0 && len(c.in) > 0 && (c.in[0] == '\r' || c.in[0] == '\n'); c.blanks-- {
		c.in = c.in[1:]
	}
}

// await waits for the first bytes of a request. It returns false if the connection or the server ends first.
func (c *fastConn) await() bool {
	c.state.Store(idle)
	if c.all.closing.Load() {
		return false
	}
	n, _ := c.stream.Read(c.room) // an error that comes with data is reported again by the next read
	c.in = c.room[:n]
	return c.state.CompareAndSwap(idle, busy) && n > 0
}

// next reads the next request. It reports false, and consumes nothing of the request, if net/http must read it.
func (c *fastConn) next() bool {
	for waits := false; ; waits = true {
		head, is := c.parser.read(c.in, c.request)
		size := head + int(min(c.request.ContentLength, maxFastRequest))
		switch {
		case is == unusual, is == whole && (size > maxFastRequest || !c.server.suitsFastPath(c.request)):
			return false
		case is == whole && size <= len(c.in):
			c.body.Reset(c.in[head:size])
			c.in = c.in[size:]
			return true
		case len(c.in) >= maxFastRequest:
			return false
		case !waits: // headers and body often arrive separately, so wait briefly; net/http handles slow clients
			c.renewed = time.Time{}
			_ = c.stream.SetReadDeadline(time.Now().Add(c.server.Limits.slack())) // on failure the read fails too
		}

		// The request is incomplete. Move it to the start of the buffer, and read more.
		if len(c.in) >= len(c.room) {
			c.room = make([]byte, maxFastRequest)
		}
		have := copy(c.room, c.in)
		n, _ := c.stream.Read(c.room[have:]) // after the hand-back, net/http gets the same error
		c.in = c.room[:have+n]
		if n == 0 {
			return false
		}
	}
}

// serve answers the request that next has read, and reports whether the connection stays open.
func (c *fastConn) serve() bool {
	s := c.server
	s.stats.fastRequests.Inc()
	c.hangup.begin()
	s.ServeHTTP(&c.answer, c.request)
	if early, watched := c.hangup.end(); watched {
		c.in, c.renewed = append(slices.Clip(c.in), early...), time.Time{}
	}

	c.answer.WriteHeader(http.StatusOK) // unless the handler has done so
	now, last := time.Now(), c.all.closing.Load() || c.answer.closes
	c.answered(c.request.Method, now)
	_, err := c.stream.Write(c.answer.finish(now, last))
	return err == nil && !last
}
