package transport

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// upgradeServer is a test server and its client. At /upgrade it switches protocols and echoes. Elsewhere it answers
// with the request's HTTP version; at /slow it first signals arrived and waits for release.
type upgradeServer struct {
	*testing.T
	url              string
	client           *http.Client
	arrived, release chan struct{}
}

func newUpgradeServer(t *testing.T) *upgradeServer {
	u := &upgradeServer{T: t, arrived: make(chan struct{}), release: make(chan struct{})}
	s := httptest.NewUnstartedServer(u)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	conn := New(nil, nil)
	u.url, u.client = s.URL, &http.Client{Transport: conn}
	t.Cleanup(func() {
		close(u.release)
		_ = conn.Close()
		s.Close()
	})
	return u
}

func (u *upgradeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/upgrade":
		if r.Header["Upgrade"] == nil {
			w.WriteHeader(http.StatusUpgradeRequired)
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			u.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
		_, _ = io.Copy(conn, conn)
		return
	case "/slow":
		u.arrived <- struct{}{}
		<-u.release
	}
	_, _ = io.WriteString(w, r.Proto)
}

func (u *upgradeServer) upgrade(path string) io.ReadCloser {
	r, _ := http.NewRequest(http.MethodPost, u.url+path, nil)
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", "echo")
	res, err := u.client.Do(r)
	if err != nil {
		u.Fatal(err)
	}
	return res.Body
}

// call returns the protocol of a unary call, or "failed".
func (u *upgradeServer) call(path string) string {
	res, err := u.client.Post(u.url+path, "application/proto", strings.NewReader("x"))
	if err != nil {
		return "failed"
	}
	defer res.Body.Close()
	proto, _ := io.ReadAll(res.Body)
	return string(proto)
}

// slowCall starts a call that the server holds, and returns a channel for its result.
func (u *upgradeServer) slowCall() <-chan string {
	done := make(chan string, 1)
	go func() { done <- u.call("/slow") }()
	<-u.arrived
	return done
}

// Unary calls use HTTP/1.1 only while an upgraded stream to their host is open, and only up to maxHTTP1Calls at a time.
func TestUnaryCallsUseHTTP1WhileAStreamIsOpen(t *testing.T) {
	u := newUpgradeServer(t)
	want := func(when, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: the call used %s, want %s", when, got, want)
		}
	}

	_ = u.upgrade("/declines").Close()
	want("after a declined upgrade", u.call("/"), "HTTP/2.0")

	// Closing an older stream does not affect the newer one.
	former, stream := u.upgrade("/upgrade"), u.upgrade("/upgrade")
	_ = former.Close()
	want("while a stream is open", u.call("/"), "HTTP/1.1")

	// Calls that the server holds occupy all HTTP/1.1 slots.
	var running []<-chan string
	for range maxHTTP1Calls {
		running = append(running, u.slowCall())
	}
	want("beyond the limit", u.call("/"), "HTTP/2.0")

	// After the stream is closed, those calls still finish, but new ones use HTTP/2.
	_ = stream.Close()
	for range running {
		u.release <- struct{}{}
	}
	for _, done := range running {
		want("a call that outlives the stream", <-done, "HTTP/1.1")
	}
	want("after the stream", u.call("/"), "HTTP/2.0")
}

// The HTTP/1.1 connections beside a stream count as idle too. The stream stays open.
func TestCloseIdleConnectionsIncludesThoseOfAStream(t *testing.T) {
	u := newUpgradeServer(t)
	stream := u.upgrade("/upgrade")
	defer stream.Close()
	reuses := func() (reused bool) {
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { reused = c.Reused }}
		r, _ := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), http.MethodPost, u.url, nil)
		r.Header.Set("Content-Type", "application/proto")
		res, err := u.client.Do(r)
		if err != nil || res.ProtoMajor != 1 {
			t.Fatalf("Do = %v, %v; want a response by HTTP/1.1", res, err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
		return reused
	}

	reuses()
	if !reuses() {
		t.Error("the second call has a new connection, want that of the first")
	}
	u.client.CloseIdleConnections()
	if reuses() {
		t.Error("after CloseIdleConnections a call has an old connection, want a new one")
	}
	if _, err := stream.(io.Writer).Write([]byte("x")); err != nil {
		t.Errorf("the stream's Write = %v, want nil", err)
	}
}

// countingConn counts the calls of Write.
type countingConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// A unary call over HTTP/1.1 sends its header and body in a single write.
func TestCallTakesOneWrite(t *testing.T) {
	u := newUpgradeServer(t)
	var writes atomic.Int32
	u.client.Transport.(*Transport).dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countingConn{c, &writes}, err
	}
	// Calls use HTTP/1.1 only while an upgraded stream is open, so keep one open until the end.
	defer u.upgrade("/upgrade").Close()

	for _, size := range []int{1, 8 << 10} {
		// Hide the reader's type, because net/http needs no help to send a bytes.Reader in one write.
		body := struct{ io.Reader }{bytes.NewReader(make([]byte, size))}
		r, _ := http.NewRequest(http.MethodPost, u.url, body)
		r.ContentLength = int64(size)
		r.Header.Set("Content-Type", "application/proto")
		writes.Store(0)
		res, err := u.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if n := writes.Load(); n != 1 {
			t.Errorf("a call with %d bytes took %d writes, want 1", size, n)
		}
	}
}

// pipeListener is a listener in memory, which lets a server run in virtual time.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (l pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	l <- server
	return client, nil
}

// Unary calls use HTTP/1.1 while an upgraded stream to their node is open. A call that the node never answers fails
// http1Grace (5 s) after that stream is closed, so a frozen node cannot hold it.
func TestUnansweredCallFailsAfterStreamCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := make(pipeListener)
		tr := New(nil, ln.dial)
		defer tr.Close()
		u := &upgradeServer{
			T: t, url: "http://node", client: &http.Client{Transport: tr},
			arrived: make(chan struct{}), release: make(chan struct{}),
		}
		defer close(u.release)
		server := &http.Server{Handler: u}
		go func() { _ = server.Serve(ln) }()
		defer server.Close()

		stream := u.upgrade("/upgrade")
		done := u.slowCall()
		_ = stream.Close()
		closedAt := time.Now()

		got := <-done
		if took := time.Since(closedAt); got != "failed" || took != http1Grace {
			t.Errorf("the call returned %q after %s, want a failure after %s", got, took, http1Grace)
		}
	})
}

// Transport.Close also ends an upgraded stream and the HTTP/1.1 calls that depend on it.
func TestCloseEndsStreamsAndTheirCalls(t *testing.T) {
	u := newUpgradeServer(t)
	stream := u.upgrade("/upgrade")
	done := u.slowCall()
	_ = u.client.Transport.(*Transport).Close()
	if _, err := stream.Read(make([]byte, 1)); err == nil {
		t.Fatal("Read on the stream after Close succeeded, want an error")
	}
	if got := <-done; got != "failed" {
		t.Fatalf("the call that was running during Close returned %q, want a failure", got)
	}
}
