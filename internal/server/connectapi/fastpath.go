package connectapi

import (
	"context"
	"net/http"
	"path"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/pki"
)

// FastPath is like [Unary], for a method that is called very often. An ordinary call in JSON or Protobuf bypasses the
// Connect library, and may take the server's HTTP/1.1 fast path.
func FastPath[Q, A any](s *server.Server, procedure string, roles []pki.Role, fn Method[Q, A]) server.Route {
	route := Unary(s, procedure, roles, fn)
	errorWriter := connect.NewErrorWriter()
	connectHandler := route.Handler
	route.FastPathMethod = http.MethodPost
	route.Handler = func(w http.ResponseWriter, r *http.Request) {
		timeout, ok := canBypassConnect(r)
		if !ok {
			connectHandler(w, r)
			return
		}

		ctx := r.Context()
		h := w.Header()
		if timeout > 0 {
			var done func()
			ctx, done = server.WithTimeout(ctx, timeout)
			defer done()
		}

		h["Content-Type"] = r.Header["Content-Type"]
		h["Accept-Encoding"] = noCompression
		answer, err := callMethod(ctx, s, r.ContentLength, h, fn)
		if err != nil {
			_ = errorWriter.Write(w, r, err) // fails only if the caller has gone
			return
		}
		h["Content-Length"] = []string{strconv.Itoa(len(answer))}
		_, _ = w.Write(answer) // fails only if the caller has gone
	}
	return route
}

// FastPathAudited is like [FastPath], for a method that changes state and is recorded in the audit log.
func FastPathAudited[Q, A any](s *server.Server, procedure string, roles []pki.Role, fn Method[Q, A]) server.Route {
	r := FastPath(s, procedure, roles, fn)
	r.Audit = path.Base(procedure)
	return r
}

// noCompression is the Accept-Encoding value with which Connect says that it supports no compression.
var noCompression = []string{""}

// canBypassConnect reports whether r can be served without the Connect library: it is an uncompressed POST in JSON or
// Protobuf with valid Connect headers. timeout is the value of Connect-Timeout-Ms, or 0 if there is none.
func canBypassConnect(r *http.Request) (timeout time.Duration, ok bool) {
	h := r.Header
	version := h["Connect-Protocol-Version"]
	if r.Method != http.MethodPost || r.ContentLength <= 0 || !server.IsJSON(h) && !server.IsProto(h) ||
		h["Content-Encoding"] != nil || version != nil && version[0] != "1" {
		return 0, false
	}

	text := h["Connect-Timeout-Ms"]
	if text == nil {
		return 0, true
	}
	ms, err := strconv.ParseUint(text[0], 10, 32)
	return time.Duration(ms) * time.Millisecond, err == nil && ms > 0 && len(text[0]) <= 10
}

// callMethod decodes a request of size bytes, calls fn, and returns the encoded answer, whose headers it adds to h.
func callMethod[Q, A any](
	ctx context.Context, s *server.Server, size int64, h http.Header, fn Method[Q, A],
) ([]byte, error) {
	r := server.RequestOf(ctx)
	request := new(Q)
	var codec connect.Codec = jsonCodec{}
	if server.IsProto(r.Header) {
		codec = protoCodec{}
	}

	text, err := r.Body.All(size)
	if err != nil {
		return nil, err
	}
	_ = codec.Unmarshal(text, request) // errors are stored in the message; see Decoded

	var answer *A
	err = interceptor{s}.unary(r, request, func() (err error) {
		err = ctx.Err()
		if err == nil {
			answer, err = fn(ctx, r, request)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	text, err = codec.Marshal(answer)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	setAfterHeader(h, answer)
	return text, nil
}
