package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// partsReader returns at most one of its parts for each Read, as a pipe does with writes.
type partsReader struct{ parts [][]byte }

func (w *partsReader) Read(p []byte) (int, error) {
	if len(w.parts) == 0 {
		return 0, io.EOF
	}
	n := copy(p, w.parts[0])
	w.parts[0] = w.parts[0][n:]
	if len(w.parts[0]) == 0 {
		w.parts = w.parts[1:]
	}
	return n, nil
}
func (*partsReader) Close() error { return nil }

func messagePrefix(n int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(n)) }

// Connect writes the five-byte prefix of each stream message separately from the message. An envelopeReader passes all
// bytes on unchanged, but no Read ends between a prefix and the first byte of its message.
func TestEnvelopeReaderJoinsPrefixAndMessage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOf(rapid.IntRange(0, 40)).Draw(t, "sizes")
		buffer := make([]byte, rapid.IntRange(prefixBytes+1, 64).Draw(t, "buffer"))

		var in partsReader
		var want []byte
		begins := map[int]bool{} // offsets at which a message follows
		for _, n := range sizes {
			message := bytes.Repeat([]byte{byte(n)}, n)
			want = append(want, messagePrefix(n)...)
			in.parts = append(in.parts, messagePrefix(n))
			if n > 0 {
				begins[len(want)] = true
				in.parts = append(in.parts, message)
			}
			want = append(want, message...)
		}

		e := &envelopeReader{ReadCloser: &in}
		var got []byte
		for {
			n, err := e.Read(buffer)
			got = append(got, buffer[:n]...)
			if begins[len(got)] {
				t.Fatalf("Read ended right after the prefix at offset %d, want the start of the message too", len(got))
			}
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("read %x, want %x", got, want)
		}
	})
}

// An envelopeReader reports a truncated prefix, and a buffer that has room only for a prefix.
func TestEnvelopeReaderRefusesShortPrefixOrBuffer(t *testing.T) {
	e := &envelopeReader{ReadCloser: &partsReader{parts: [][]byte{messagePrefix(1)[:3]}}}
	if _, err := e.Read(make([]byte, 100)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Read(truncated prefix) = %v, want ErrUnexpectedEOF", err)
	}
	if _, err := e.Read(make([]byte, prefixBytes)); !errors.Is(err, io.ErrShortBuffer) {
		t.Errorf("Read(buffer of the size of a prefix) = %v, want ErrShortBuffer", err)
	}
}

// Each message of a stream takes one write to the socket, although its prefix is written separately to the body.
func TestStreamMessageTakesOneSocketWrite(t *testing.T) {
	// The server echoes a body of known length. For a stream, it reports each message that it has read.
	const message = 30_000
	took := make(chan int)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength >= 0 {
			b, _ := io.ReadAll(r.Body)
			_, _ = w.Write(b)
			return
		}
		_ = http.NewResponseController(w).Flush()
		b := make([]byte, prefixBytes+message)
		for {
			n, err := io.ReadFull(r.Body, b)
			if err != nil {
				return
			}
			took <- n
		}
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	defer s.Close()

	var writes atomic.Int32
	c := http.Client{Transport: New(nil, func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countingConn{conn, &writes}, err
	})}
	defer c.CloseIdleConnections()

	// A body of known length has no prefixes, and must pass unchanged.
	body := bytes.NewReader([]byte("hello"))
	res, err := c.Post(s.URL, "text/plain", body)
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := io.ReadAll(res.Body); string(b) != "hello" {
		t.Errorf("Post(hello) was echoed as %q, want hello", b)
	}
	_ = res.Body.Close()

	// Open a stream, and write prefixes and messages separately, as Connect does.
	in, out := io.Pipe()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL, in)
	if err != nil {
		t.Fatal(err)
	}
	req.ContentLength = -1
	res, err = c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	before := writes.Load()
	const count = 20
	for range count {
		for _, part := range [][]byte{messagePrefix(message), make([]byte, message)} {
			if _, err := out.Write(part); err != nil {
				t.Fatal(err)
			}
		}
		if n := <-took; n != prefixBytes+message {
			t.Fatalf("the server read %d bytes, want %d", n, prefixBytes+message)
		}
	}

	// Allow some extra writes for the control frames of HTTP/2.
	if n := writes.Load() - before; n > count*3/2 {
		t.Errorf("%d messages took %d writes, want at most %d", count, n, count*3/2)
	}
	_ = out.Close()

	// The transport has wrapped the body only in a copy of the request.
	if req.Body != in {
		t.Error("RoundTrip replaced the body of the caller's request, want it unchanged")
	}
}

// Canceling the context ends a stream even if neither side is sending. After Close, the transport refuses new requests.
func TestCancelEndsIdleStreamAndCloseRefusesNewRequests(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush() // the client notices a failure
		<-r.Context().Done()
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	defer s.Close()

	tr := New(nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	in, out := io.Pipe()
	defer out.Close()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, in)
	if err != nil {
		t.Fatal(err)
	}
	// The transport takes a body of unknown length for a stream.
	req.ContentLength = -1
	res, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	ended := make(chan error, 1)
	go func() {
		_, err := res.Body.Read(make([]byte, 1))
		ended <- err
	}()
	cancel()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("Read on the canceled stream succeeded, want an error")
		}
	case <-time.After(10 * time.Second):
		t.Error("Read still blocks 10s after the cancellation, want an error")
	}

	// A closed transport makes no new connection.
	if err := tr.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	if _, err := (&http.Client{Transport: tr}).Get(s.URL); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Get after Close = %v, want ErrClosed", err)
	}
}

// Transport.Refused diagnoses a failed call, by connecting again if the call's error (here io.EOF) does not tell the
// cause. It returns the TLS alert if the server rejects our certificate, and nil for every other cause.
func TestRefusedReportsOnlyRejectedCertificates(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS13}
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // failed handshakes are expected
	server.StartTLS()
	defer server.Close()
	addr := server.Listener.Addr().String()
	probe := func(addr string, cfg *tls.Config) error {
		tr := New(cfg, nil)
		defer tr.Close()
		return tr.Refused(t.Context(), addr, io.EOF)
	}

	// The server rejects a client without a certificate. Given that alert as the call's error, Refused needs no
	// address.
	noCert := server.Client().Transport.(*http.Transport).TLSClientConfig
	if err := probe(addr, noCert); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("Refused without a certificate = %v, want \"certificate required\"", err)
	} else if again := New(noCert, nil).Refused(t.Context(), "", err); !errors.Is(again, err) {
		t.Errorf("Refused(a TLS alert) = %v, want the same alert", again)
	}

	// In all remaining cases, the call has not failed because of our certificate.
	for _, other := range []error{&net.OpError{Op: "dial", Err: io.EOF}, context.DeadlineExceeded} {
		if err := New(noCert, nil).Refused(t.Context(), addr, other); err != nil {
			t.Errorf("Refused(%v) = %v, want nil", other, err)
		}
	}

	withCert := noCert.Clone()
	withCert.Certificates = server.TLS.Certificates // any will do
	withH2 := withCert.Clone()
	withH2.NextProtos = []string{"h2"} // as after a first call; the server then answers at once with its SETTINGS
	if err := probe(addr, withH2); err != nil {
		t.Errorf("Refused with an accepted certificate = %v, want nil", err)
	}

	// Without HTTP/2 the server waits for a request, so Refused must give up by itself, after dialTimeout.
	if err := probe(addr, withCert); err != nil {
		t.Errorf("Refused with an accepted certificate over HTTP/1.1 = %v, want nil", err)
	}

	// The client uses no TLS, or does not trust the server.
	plain := New(nil, nil)
	defer plain.Close()
	if res, err := (&http.Client{Transport: plain}).Get("http://" + addr); err == nil {
		res.Body.Close()
	}
	if err := plain.Refused(t.Context(), addr, io.EOF); err != nil {
		t.Errorf("Refused without TLS = %v, want nil", err)
	}
	if err := probe(addr, &tls.Config{MinVersion: tls.VersionTLS13}); err != nil {
		t.Errorf("Refused when we distrust the server = %v, want nil", err)
	}

	// The server never answers the handshake, and then is gone.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	tr := New(withCert, nil)
	defer tr.Close()
	if err := tr.Refused(ctx, silent.Addr().String(), io.EOF); err != nil {
		t.Errorf("Refused(silent server) = %v, want nil", err)
	}
	silent.Close()
	if err := probe(silent.Addr().String(), withCert); err != nil {
		t.Errorf("Refused(closed port) = %v, want nil", err)
	}
}
