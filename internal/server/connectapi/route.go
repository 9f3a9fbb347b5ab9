// Package connectapi holds the code that the Connect-based protocols (rpc, admin, peer and relay) share. It turns
// methods into routes that serve gRPC, gRPC-Web and JSON. It decodes messages strictly, maps errors to status codes,
// and converts between protobuf messages and the types of package service.
//
// An unknown field in a write or a check is rejected, because a misspelled field could revoke less than intended. No
// method accepts GET, because tokens must not appear in URLs.
package connectapi

import (
	"context"
	"errors"
	"net/http"
	"path"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/pki"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Method handles a unary call. It returns ordinary Go errors, which package refusal maps to status codes.
type Method[Q, A any] func(context.Context, *server.Request, *Q) (*A, error)

// Unary returns the route of a method that changes nothing.
func Unary[Q, A any](s *server.Server, procedure string, roles []pki.Role, fn Method[Q, A]) server.Route {
	unary := func(ctx context.Context, r *connect.Request[Q]) (*connect.Response[A], error) {
		m, err := fn(ctx, server.RequestOf(ctx), r.Msg)
		if err != nil {
			return nil, err
		}
		answer := connect.NewResponse(m)
		setAfterHeader(answer.Header(), m)
		return answer, nil
	}

	handler := connect.NewUnaryHandler(procedure, unary, Options(s)...)
	return server.Route{
		Path: procedure, Roles: roles, MaxBody: s.Limits.Message, Revokes: Revokes[procedure],
		Handler: handler.ServeHTTP,
	}
}

// Revokes is the set of methods that revoke tokens, and so continue after their caller disconnects; see
// [server.Route.Revokes]. RevokeStream is left out, because a client resumes an interrupted stream itself.
var Revokes = map[string]bool{
	rpc.RevocationServiceLogoutProcedure: true, rpc.RevocationServiceRevokeProcedure: true,
	rpc.RevocationServiceBlockProcedure: true, rpc.RevocationServiceRevokeBatchProcedure: true,
}

// setAfterHeader sets the response header [server.HeaderAfter] from the receipt in answer, if answer has a receipt.
func setAfterHeader(h http.Header, answer any) {
	if m, ok := answer.(interface{ GetReceipt() *pb.Receipt }); ok && m.GetReceipt().GetAfter() != "" {
		h.Set(server.HeaderAfter, m.GetReceipt().GetAfter())
	}
}

// Audited returns the route of a method that may change state. The method is called even for a message that cannot be
// decoded: Request.Err is then set, so that the service records the attempt in the audit log.
func Audited[Q, A any](s *server.Server, procedure string, roles []pki.Role, fn Method[Q, A]) server.Route {
	r := Unary(s, procedure, roles, fn)
	r.Audit = path.Base(procedure)
	return r
}

// Stream returns the route of a bidirectional streaming method.
func Stream[Q, A any](
	s *server.Server, procedure string, roles []pki.Role, fn func(context.Context, *connect.BidiStream[Q, A]) error,
) server.Route {
	handler := connect.NewBidiStreamHandler(procedure, fn, Options(s)...)
	return server.Route{Path: procedure, Roles: roles, Stream: true, Handler: handler.ServeHTTP}
}

// Options returns the options that every Connect handler uses.
func Options(s *server.Server) []connect.HandlerOption {
	return []connect.HandlerOption{
		connect.WithCodec(protoCodec{}), connect.WithCodec(jsonCodec{"json"}),
		connect.WithCodec(jsonCodec{"json; charset=utf-8"}),
		// Disable gzip: loopback connections do not need it, and anybody could send a compression bomb.
		connect.WithCompression("gzip", nil, nil),
		connect.WithConditionalHandlerOptions(func(spec connect.Spec) []connect.HandlerOption {
			if spec.StreamType == connect.StreamTypeUnary {
				return nil // the server limits the body
			}
			return []connect.HandlerOption{connect.WithReadMaxBytes(s.Limits.Batch)}
		}),
		connect.WithInterceptors(interceptor{s}),
	}
}

// interceptor rejects messages that could not be decoded, maps errors and panics to status codes, and counts calls.
type interceptor struct{ server *server.Server }

func (i interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, m connect.AnyRequest) (answer connect.AnyResponse, err error) {
		err = i.unary(server.RequestOf(ctx), m.Any(), func() (err error) {
			answer, err = next(ctx, m)
			return err
		})
		return answer, err
	}
}

// unary finishes decoding the message, calls method, and records the result. For a malformed message, it calls method
// only if the route is audited, with r.Err set, so that the attempt gets into the audit log.
func (i interceptor) unary(r *server.Request, message any, method func() error) (err error) {
	r.Decoded()
	defer func() { err = i.finishCall(r, err, recover()) }()

	r.Err = finishDecoding(r, message)
	if r.Err == nil {
		r.Err = Decoded(message)
	}
	if r.Err != nil && r.Method == "" {
		return r.Err
	}
	return method()
}

func (i interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) (err error) {
		defer func() {
			if cause := context.Cause(ctx); err != nil && errors.Is(cause, refusal.ErrNoCredential) {
				err = cause
			}
			err = i.finishCall(server.RequestOf(ctx), err, recover())
		}()
		return next(ctx, decodingStream{conn, server.RequestOf(ctx)})
	}
}

// decodingStream is a stream that decodes the messages which a codec has postponed.
type decodingStream struct {
	connect.StreamingHandlerConn
	request *server.Request
}

func (f decodingStream) Receive(m any) error {
	if err := f.StreamingHandlerConn.Receive(m); err != nil {
		return err
	}
	return finishDecoding(f.request, m)
}

func (interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// finishCall records the end of a call and returns the error for the client. p is the result of recover.
func (i interceptor) finishCall(r *server.Request, err error, p any) error {
	if p != nil {
		i.server.Panicked(r.Path(), p)
		err = refusal.ErrPanic
	}
	if coded := r.Done(err); coded != nil {
		return coded
	}
	return nil
}
