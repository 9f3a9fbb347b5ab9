package transport

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// upgradable is a server that echoes after an upgrade. A call answers with its protocol, at /slow once it may go on.
type upgradable struct {
	*testing.T
	url           string
	client        *http.Client
	arrived, goOn chan struct{}
}

func newUpgradable(t *testing.T) *upgradable {
	u := &upgradable{T: t, arrived: make(chan struct{}), goOn: make(chan struct{})}
	s := httptest.NewUnstartedServer(u)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	conn := New(nil, nil)
	u.url, u.client = s.URL, &http.Client{Transport: conn}
	t.Cleanup(func() {
		close(u.goOn)
		_ = conn.Close()
		s.Close()
	})
	return u
}

func (u *upgradable) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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
		<-u.goOn
	}
	_, _ = io.WriteString(w, r.Proto)
}

func (u *upgradable) upgrade(path string) io.ReadCloser {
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
func (u *upgradable) call(path string) string {
	res, err := u.client.Post(u.url+path, "application/proto", strings.NewReader("x"))
	if err != nil {
		return "failed"
	}
	defer res.Body.Close()
	proto, _ := io.ReadAll(res.Body)
	return string(proto)
}

func (u *upgradable) slowCall() <-chan string {
	done := make(chan string, 1)
	go func() { done <- u.call("/slow") }()
	<-u.arrived
	return done
}

func TestCallsUseHTTP1BesideAStream(t *testing.T) {
	u := newUpgradable(t)
	want := func(when, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	_ = u.upgrade("/declines").Close()
	want("after a declined upgrade", u.call("/"), "HTTP/2.0")
	former, stream := u.upgrade("/upgrade"), u.upgrade("/upgrade")
	_ = former.Close()
	want("beside a stream", u.call("/"), "HTTP/1.1")
	var running []<-chan string
	for range http1Calls {
		running = append(running, u.slowCall())
	}
	want("beyond the limit", u.call("/"), "HTTP/2.0")
	_ = stream.Close()
	for range running {
		u.goOn <- struct{}{}
	}
	for _, done := range running {
		want("a call that outlives the stream", <-done, "HTTP/1.1")
	}
	want("after the stream", u.call("/"), "HTTP/2.0")
}

type countingConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestCallTakesOneWrite(t *testing.T) {
	u := newUpgradable(t)
	var writes atomic.Int32
	u.client.Transport.(*Transport).dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countingConn{c, &writes}, err
	}
	defer u.upgrade("/upgrade").Close()

	for _, size := range []int{1, 8 << 10} {
		body := struct{ io.Reader }{bytes.NewReader(make([]byte, size))} // of no type that net/http knows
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
			t.Errorf("%d bytes take %d writes", size, n)
		}
	}
}

// A frozen node ends the stream by its silence, and must not hold a call for ever.
func TestCallEndsAfterItsStream(t *testing.T) {
	t.Parallel()
	u := newUpgradable(t)
	stream := u.upgrade("/upgrade")
	done := u.slowCall()
	_ = stream.Close()
	if got := <-done; got != "failed" {
		t.Fatal(got)
	}
}

func TestCloseEndsStreamsAndTheirCalls(t *testing.T) {
	u := newUpgradable(t)
	stream := u.upgrade("/upgrade")
	done := u.slowCall()
	_ = u.client.Transport.(*Transport).Close()
	if _, err := stream.Read(make([]byte, 1)); err == nil || <-done != "failed" {
		t.Fatal("a connection is still open")
	}
}
