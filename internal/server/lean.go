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
)

// The lean path reads requests and writes answers in place of net/http, which takes several times as long as a check.
// It decides nothing else: each request goes through [Server.ServeHTTP] and the handler of its route.
//
// net/http accepts every connection, does the handshake of TLS and answers the first request. The lean path takes an
// HTTP/1.1 connection over after a known caller has got an answer from a route with [Route.Lean]. It hands the
// connection back, with all unanswered bytes, at the first request that it does not understand exactly.

const (
	leanBytes = MaxHeaderBytes // the largest request, with its body
	// leanPause is how many requests stay with net/http after the lean path has taken a connection over in vain.
	leanPause = 16
)

// lean is a connection on the lean path.
type lean struct {
	server *Server
	own    *conn
	stream net.Conn // own, or TLS over it
	state  atomic.Int32
	hangup hangup

	in      []byte // has arrived and is not answered
	room    []byte // for in
	blanks  int    // how many CR and LF may still come before the next request
	renewed time.Time

	heads   heads
	request *http.Request
	body    leanBody
	answer  leanAnswer
}

// The states of a lean connection. The end of the server closes an idle one, and waits for a busy one.
const (
	busy int32 = iota
	idle
	dismissed
)

type leanBody struct{ bytes.Reader }

func (*leanBody) Close() error { return nil }

// takeOver serves the connection of a request that net/http has just answered, if that connection suits the lean path.
func (s *Server) takeOver(w http.ResponseWriter, r *http.Request) {
	own, _ := r.Context().Value(connKey{}).(*conn)
	if r.ProtoMajor != 1 || r.ProtoMinor != 1 || r.Close || own == nil || !own.known.Load() || !s.suitsLean(r) {
		return
	}
	// Only an answer with a length is complete before its handler returns.
	if h := w.Header(); h["Content-Length"] == nil || h["Connection"] != nil || r.Header["Expect"] != nil {
		return
	}
	if own.pause > 0 {
		own.pause--
		return
	}
	control := http.NewResponseController(w)
	if n, err := r.Body.Read(make([]byte, 1)); n > 0 || err != io.EOF || control.Flush() != nil {
		return
	}
	own.tls = r.TLS
	c := &lean{server: s, own: own, room: make([]byte, 4<<10)}
	c.hangup.Context, c.hangup.cancel = context.WithCancel(context.WithoutCancel(r.Context()))
	defer c.hangup.cancel()
	if !s.leans.add(c) {
		return
	}
	defer s.leans.remove(c)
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
	c.stream, own.socket = stream, quickSocket(own.Conn)
	if c.keep(early, r) {
		own.socket = own.Conn
		back = s.leans.handBack(&returned{Conn: c.stream, left: c.in, own: own})
	} else {
		_ = c.stream.Close() // TLS says goodbye
	}
}

// suitsLean reports whether a request is one that the lean path answers.
func (s *Server) suitsLean(r *http.Request) bool {
	switch {
	case s.route(r.URL.Path).Lean != r.Method:
		return false
	case r.Method == http.MethodGet:
		return r.ContentLength == 0
	}
	return r.ContentLength > 0 && r.ContentLength <= leanBytes && IsJSON(r.Header)
}

// IsJSON reports whether a request has one of the two usual content types of JSON.
func IsJSON(h http.Header) bool {
	kind := h["Content-Type"]
	return len(kind) == 1 && (kind[0] == "application/json" || kind[0] == "application/json; charset=utf-8")
}

// keep answers the requests that follow first. early has the bytes that net/http has read ahead. keep reports whether
// net/http must go on with the connection.
func (c *lean) keep(early []byte, first *http.Request) (handBack bool) {
	c.in = append(c.room[:0], early...)
	if r, ok := c.stream.(*returned); ok {
		c.stream, c.in = r.Conn, append(c.in, r.left...)
	}
	c.hangup.stream, c.answer.header = c.stream, http.Header{}
	c.request = (&http.Request{
		Proto: first.Proto, ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: first.RemoteAddr, TLS: first.TLS, Body: &c.body,
	}).WithContext(&c.hangup)
	c.own.pause = leanPause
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

// slack is how much later than its limit a timeout may come on the lean path.
func (l Limits) slack() time.Duration { return min(l.Headers, l.Read, l.Idle) / 16 }

// answered prepares the connection for its next request.
func (c *lean) answered(method string, now time.Time) {
	if c.blanks = 0; method == http.MethodPost {
		c.blanks = 4 // as in net/http: old clients end a body with a line break
	}
	// Setting deadlines for each request would cost too much, so they are a little later than the limits.
	l := &c.server.Limits
	if slack := l.slack(); now.Sub(c.renewed) > slack {
		c.renewed = now
		_ = c.stream.SetReadDeadline(now.Add(l.Idle + slack)) // the next read or write reports an error
		_ = c.stream.SetWriteDeadline(now.Add(l.Read + l.Deadline + slack))
	}
}

func (c *lean) skipBlanks() {
	for ; c.blanks > 0 && len(c.in) > 0 && (c.in[0] == '\r' || c.in[0] == '\n'); c.blanks-- {
		c.in = c.in[1:]
	}
}

// await waits for the first bytes of a request, and reports whether they have come.
func (c *lean) await() bool {
	if c.state.Store(idle); c.server.leans.closing.Load() {
		return false
	}
	n, _ := c.stream.Read(c.room) // with bytes, the next read reports the error again
	c.in = c.room[:n]
	return c.state.CompareAndSwap(idle, busy) && n > 0
}

// next reads the next request. It reports false, and consumes nothing of the request, if net/http must read it.
func (c *lean) next() bool {
	for waits := false; ; waits = true {
		head, is := c.heads.read(c.in, c.request)
		size := head + int(min(c.request.ContentLength, leanBytes))
		switch {
		case is == unusual, is == whole && (size > leanBytes || !c.server.suitsLean(c.request)):
			return false
		case is == whole && size <= len(c.in):
			c.body.Reset(c.in[head:size])
			c.in = c.in[size:]
			return true
		case len(c.in) >= leanBytes:
			return false
		case !waits: // many clients write the head and the body separately; net/http has the limits for slow ones
			c.renewed = time.Time{}
			_ = c.stream.SetReadDeadline(time.Now().Add(c.server.Limits.slack())) // the read reports an error
		}
		if len(c.in) >= len(c.room) {
			c.room = make([]byte, leanBytes)
		}
		have := copy(c.room, c.in)
		n, _ := c.stream.Read(c.room[have:]) // net/http finds the same error
		if c.in = c.room[:have+n]; n == 0 {
			return false
		}
	}
}

// serve answers the request that next has read, and reports whether the connection stays open.
func (c *lean) serve() bool {
	s := c.server
	s.stats.lean.Inc()
	c.hangup.begin()
	s.ServeHTTP(&c.answer, c.request)
	if early, watched := c.hangup.end(); watched {
		c.in, c.renewed = append(slices.Clip(c.in), early...), time.Time{}
	}
	now, last := time.Now(), s.leans.closing.Load()
	c.answered(c.request.Method, now)
	_, err := c.stream.Write(c.answer.finish(now, last))
	return err == nil && !last
}
