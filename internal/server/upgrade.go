package server

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

// WantsUpgrade reports whether r asks to switch its connection to a protocol.
func WantsUpgrade(r *http.Request, protocol string) bool {
	return r.ProtoMajor == 1 && r.ProtoMinor == 1 && r.Method == http.MethodPost && r.ContentLength == 0 &&
		r.Header.Get("Upgrade") == protocol
}

// Upgrade answers the request of a [Route.Stream] with 101 Switching Protocols, and returns the connection, without
// deadlines. What is read from it counts as the request's [Body]. One goroutine may read while another one writes. The
// handler must close the connection, and must end when the server stops.
//
// If queue is not nil, writes to the connection never wait, and the handler must flush the queue.
func Upgrade(ctx context.Context, protocol string) (_ net.Conn, queue *rawsock.Queue, _ error) {
	r := RequestOf(ctx)
	own := ctx.Value(connKey{}).(*conn)
	stream, early, err := hijack(r.Control)
	if err != nil {
		return nil, nil, err
	}
	r.Body.ReadCloser = stream
	c := upgradedConn{stream, own, &r.Body}
	if raw := rawsock.New(own.Conn); raw != nil {
		queue = &rawsock.Queue{Conn: raw}
		own.socket = struct {
			io.Reader
			io.Writer
		}{raw, queue}
	}

	_ = c.SetDeadline(time.Now().Add(r.server.Limits.Read)) // if this fails, so does the write below
	if len(early) > 0 {
		err = errors.New("data before the answer to an upgrade")
	} else {
		const answer = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n"
		_, err = fmt.Fprintf(c, answer, protocol)
	}
	if err != nil {
		_ = c.Close()
		return nil, nil, err
	}

	_ = c.SetDeadline(time.Time{})
	return c, queue, nil
}

// hijack takes a connection from net/http, and returns the bytes that it has read ahead.
func hijack(control *http.ResponseController) (_ net.Conn, early []byte, _ error) {
	stream, buffered, err := control.Hijack()
	if err != nil {
		return nil, nil, err
	}
	early, _ = buffered.Peek(buffered.Reader.Buffered())
	// net/http would keep its two buffers alive until the handler returns.
	*buffered.Reader, *buffered.Writer = bufio.Reader{}, bufio.Writer{}
	return stream, bytes.Clone(early), nil
}

type upgradedConn struct {
	net.Conn
	accepted *conn
	body     *Body
}

func (c upgradedConn) Read(p []byte) (int, error) { return c.body.Read(p) }

// Close skips the close_notify of TLS, which would wait for seconds if the peer does not read.
func (c upgradedConn) Close() error { return c.accepted.Close() }
