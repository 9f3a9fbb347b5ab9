package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/health"
)

// impatientConn hangs up when its client would wait for the server.
type impatientConn struct{ *net.TCPConn }

func (c impatientConn) Read([]byte) (int, error) { return 0, errors.Join(io.EOF, c.CloseWrite()) }

// Each way in which an application rejects the node's certificate counts as a lockout, and nothing else does. The part
// "conditions" of libraries/conformance shows that the libraries behave like these clients.
func TestWhichHandshakesFailOnCertificate(t *testing.T) {
	t.Parallel()
	site := httptest.NewTLSServer(nil) // only for its certificate
	site.Close()
	ours := &tls.Config{Certificates: site.TLS.Certificates, NextProtos: []string{"h2", "http/1.1"}}
	s := &Server{Config: Config{
		Guard: access.NewGuard(access.Config{}),
		TLS:   &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return ours, nil }},
	}}

	// rejects returns a client that reads the certificate, sends the plaintext last, and hangs up.
	rejects := func(version uint16, last string, protocols ...string) func(*net.TCPConn) {
		return func(c *net.TCPConn) {
			_ = tls.Client(c, &tls.Config{
				InsecureSkipVerify: true, NextProtos: protocols, MaxVersion: version,
				VerifyConnection: func(tls.ConnectionState) error {
					_, _ = c.Write([]byte(last))
					return errors.Join(io.EOF, c.CloseWrite())
				},
			}).Handshake()
		}
	}
	const unknownCertificate, unknownCA = "\x15\x03\x03\x00\x02\x02\x2e", "\x15\x03\x03\x00\x02\x02\x30"

	for name, c := range map[string]struct {
		client func(*net.TCPConn)
		paused bool // the server starts only when the client has ended
		want   bool
	}{
		"Node.js":                 {client: rejects(tls.VersionTLS13, ""), want: true},
		"Python":                  {client: rejects(tls.VersionTLS13, unknownCA), want: true},
		"curl":                    {client: rejects(tls.VersionTLS13, unknownCA, "h2"), want: true},
		"Java":                    {client: rejects(tls.VersionTLS12, unknownCertificate), want: true},
		"Chromium":                {client: rejects(tls.VersionTLS12, unknownCertificate, "h2", "http/1.1")},
		"a browser that hangs up": {client: rejects(tls.VersionTLS13, "", "h2", "http/1.1")},
		"a port probe":            {client: func(c *net.TCPConn) { _ = c.CloseWrite() }},
		"a TLS probe": {client: func(c *net.TCPConn) {
			_ = tls.Client(c, &tls.Config{InsecureSkipVerify: true}).Handshake()
			_ = c.CloseWrite()
		}},
		"a timeout": {paused: true, client: func(c *net.TCPConn) {
			_ = tls.Client(impatientConn{c}, &tls.Config{InsecureSkipVerify: true}).Handshake()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			theirs, accepted := socketPair(t)
			if c.paused {
				c.client(theirs)
			} else {
				go c.client(theirs)
			}

			secure := tls.Server(&conn{Conn: accepted, socket: accepted, ctx: t.Context()}, s.tlsConfig())
			if got := failedOnCertificate(secure); got != c.want {
				t.Errorf("failedOnCertificate() = %t after the error %v, want %t", got, secure.Handshake(), c.want)
			}
		})
	}
}

// hungUp is a client's connection that has ended without an alert.
type hungUp struct{ net.Conn }

func (hungUp) Read([]byte) (int, error) { return 0, io.EOF }
func (hungUp) RemoteAddr() net.Addr     { return &net.TCPAddr{} }

// After a pause of the node, many clients may have timed out just as it answered. Only hang-ups that go on count.
func TestBurstOfHangUpsIsNoLockout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Config: Config{Guard: access.NewGuard(access.Config{Now: time.Now})}}
		lockedOutAfter := func(count int, every time.Duration) bool {
			for range count {
				time.Sleep(every) // virtual time
				c := &conn{Conn: hungUp{}, socket: hungUp{}, awaitedCertificate: true}
				s.countFailedHandshake(tls.Server(c, new(tls.Config)), http.StateClosed)
			}
			return len(health.Gather(s.Guard.Conditions)) > 0
		}

		if lockedOutAfter(500, time.Millisecond) {
			t.Error("a burst of hang-ups raises locked_out, want no condition")
		}
		if !lockedOutAfter(10, time.Minute) {
			t.Error("a hang-up every minute raises no condition, want locked_out")
		}
	})
}

// socketPair returns both ends of a TCP connection.
func socketPair(t *testing.T) (dialed *net.TCPConn, accepted net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	dialed, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err == nil {
		accepted, err = ln.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(t.Context(), func() { _ = errors.Join(dialed.Close(), accepted.Close()) })
	return dialed, accepted
}
