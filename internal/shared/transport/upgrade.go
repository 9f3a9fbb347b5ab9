package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

// Unary calls use HTTP/1.1 while an upgraded replication stream to their host is open, and HTTP/2 otherwise.
//
// HTTP/1.1 is much cheaper, but a proxy may speak only HTTP/2, and HTTP/1.1 has no pings to detect a frozen node. The
// stream solves both problems: it proves that HTTP/1.1 gets through, and it closes when its node falls silent. A load
// balancer may send a call and the stream to different nodes, so the calls also have a timeout.

const (
	// maxHTTP1Calls is how many calls to a host use HTTP/1.1 at a time. Each needs a connection, so the rest use
	// HTTP/2.
	maxHTTP1Calls = 4
	// http1Grace is how long running HTTP/1.1 calls may continue after the upgraded stream to their host was closed.
	http1Grace = 5 * time.Second
	// http1Timeout is how long an HTTP/1.1 call waits for a response. A node answers within 30 s, so after that the
	// connection must be dead.
	http1Timeout = 35 * time.Second
	// http1BufferBytes is the size of an HTTP/1.1 connection's write buffer. A request that fits, as a usual batch
	// does, is sent in one write.
	http1BufferBytes = 16 << 10
)

// upgradedConn is a connection that has switched protocols by an HTTP upgrade. It also owns the pool of HTTP/1.1
// connections that unary calls to the same host use while it is open.
type upgradedConn struct {
	io.ReadWriteCloser
	parent    *Transport
	host      string
	http1     *Transport
	callSlots chan struct{} // a semaphore that limits the concurrent calls to maxHTTP1Calls
	once      sync.Once
}

// roundTripUpgrade sends a request with an Upgrade header. If the server accepts, the body of the response is the
// connection. Any other response has no body.
func (t *Transport) roundTripUpgrade(r *http.Request) (*http.Response, error) {
	u := &upgradedConn{parent: t, host: r.URL.Host, http1: t.newHTTP1(), callSlots: make(chan struct{}, maxHTTP1Calls)}
	t.mu.Lock()
	closed := t.closed
	t.upgrades[u] = struct{}{}
	t.mu.Unlock()
	if closed {
		u.closeAll()
		return nil, net.ErrClosed
	}

	res, err := u.askUpgrade(r)
	if err != nil {
		u.closeAll()
		return nil, err
	}
	conn, ok := res.Body.(io.ReadWriteCloser)
	if !ok {
		_ = res.Body.Close()
		res.Body = http.NoBody
		u.closeAll()
		return res, nil
	}

	u.ReadWriteCloser = conn
	res.Body = u
	t.mu.Lock()
	t.upgradeByHost[u.host] = u
	t.mu.Unlock()
	return res, nil
}

// askUpgrade sends the upgrade request r, which has no body, in two steps. A proxy that speaks HTTP/2 to the node
// cannot forward an upgrade, and Caddy counts the attempt as a failure of the node. So askUpgrade first sends r without
// its Upgrade header. It sends the real request only if the status shows that the node was reached over HTTP/1.1: 426.
func (u *upgradedConn) askUpgrade(r *http.Request) (*http.Response, error) {
	plain := r.Clone(r.Context())
	plain.Header.Del("Connection")
	plain.Header.Del("Upgrade")
	res, err := u.http1.Transport.RoundTrip(plain)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusUpgradeRequired {
		return res, nil
	}
	_ = res.Body.Close() // it is empty, so the connection is used again
	return u.http1.Transport.RoundTrip(r)
}

// newHTTP1 returns a transport like t that speaks only HTTP/1.1, over raw sockets where the system has them.
func (t *Transport) newHTTP1() *Transport {
	h := New(t.config, func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := t.dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if raw := rawsock.New(c); raw != nil {
			return &serialWriter{Conn: raw}, nil
		}
		return c, nil
	})

	h.Trusted, h.Budget = t.Trusted, t.Budget
	h.Protocols = new(http.Protocols)
	h.Protocols.SetHTTP1(true)
	if h.TLSClientConfig != nil {
		h.TLSClientConfig.NextProtos = []string{"http/1.1"}
	}
	h.MaxConnsPerHost = maxHTTP1Calls
	h.MaxIdleConnsPerHost = maxHTTP1Calls
	h.ResponseHeaderTimeout = http1Timeout
	h.WriteBufferSize = http1BufferBytes
	return h
}

// serialWriter allows one write at a time, as rawsock demands. The first write after an upgrade can begin before
// net/http's write of the request has returned.
type serialWriter struct {
	net.Conn
	mu sync.Mutex
}

func (w *serialWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Conn.Write(p)
}

// roundTripUnary sends a unary Connect call, over HTTP/1.1 if it can.
func (t *Transport) roundTripUnary(r *http.Request) (*http.Response, error) {
	t.mu.Lock()
	u := t.upgradeByHost[r.URL.Host]
	t.mu.Unlock()
	if u != nil {
		select {
		case u.callSlots <- struct{}{}:
			defer func() { <-u.callSlots }()
			return u.roundTripHTTP1(r)
		default:
		}
	}
	return t.pool.Load().RoundTrip(r)
}

// roundTripHTTP1 sends r over HTTP/1.1. It first copies a small body into a bytes.Reader. net/http sends the header and
// the body in one write only for such in-memory readers, and two writes would wake the node twice.
func (u *upgradedConn) roundTripHTTP1(r *http.Request) (*http.Response, error) {
	if r.ContentLength > 0 && r.ContentLength < http1BufferBytes {
		body := make([]byte, r.ContentLength)
		_, err := io.ReadFull(r.Body, body)
		if err = errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
		r = r.WithContext(r.Context()) // a copy, because the caller's request must not change
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return u.http1.Transport.RoundTrip(r)
}

// Close closes the upgraded connection at once. Running HTTP/1.1 calls to the same host get http1Grace to finish.
func (u *upgradedConn) Close() error {
	u.once.Do(func() {
		t := u.parent
		t.mu.Lock()
		if t.upgradeByHost[u.host] == u {
			delete(t.upgradeByHost, u.host)
		}
		t.mu.Unlock()
		u.http1.CloseIdleConnections()
		time.AfterFunc(http1Grace, u.closeAll)
	})
	return u.ReadWriteCloser.Close()
}

// closeAll closes all connections of u.
func (u *upgradedConn) closeAll() {
	_ = u.http1.Close() // never fails
	u.parent.mu.Lock()
	defer u.parent.mu.Unlock()
	delete(u.parent.upgrades, u)
}
