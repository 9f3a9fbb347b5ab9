package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Refusal counts an error in the metrics, and returns the description that may be shown to the caller. An unexpected
// error is logged with the request id, which may be empty.
func (s *Server) Refusal(err error, method, id string) refusal.Refusal {
	r := refusal.Of(err)
	s.stats.refusals.WithLabelValues(r.Kind, method).Inc()
	if r.Unexpected() {
		s.logError(err, method, id)
	}
	return r
}

// Unexpected logs an internal error, and returns the id by which an operator finds the log line.
func (s *Server) Unexpected(err error, method string) (id string) {
	id = audit.NewRequestID()
	s.logError(err, method, id)
	return id
}

func (s *Server) logError(err error, method, id string) {
	s.Logger.Error("request failed", "method", method, "request", id, "type", fmt.Sprintf("%T", err), "error", err)
}

// Error converts err to an error for a Connect or gRPC client, and counts and logs it like [Server.Refusal]. If err
// already is a *connect.Error, it is returned unchanged and not counted again.
func (s *Server) Error(err error, method, id string) *connect.Error {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		return coded
	}
	logged := cmp.Or(id, audit.NewRequestID())
	r := s.Refusal(err, method, logged)
	coded := connectError(r, err)
	if r.Unexpected() && id == "" {
		coded.Meta().Set(HeaderRequestID, logged)
	}
	return coded
}

// connectError builds the Connect error for err. r is the description of err that may be shown to the caller.
func connectError(r refusal.Refusal, err error) *connect.Error {
	code := connect.CodeInternal
	_ = code.UnmarshalText([]byte(r.Code)) // refusal codes have the names of Connect's codes
	coded := connect.NewError(code, &publicError{r.Message, err})

	details := []proto.Message{Detail(r)}
	if more, ok := errors.AsType[*errorWithDetail](err); ok {
		details = append(details, more.detail)
		if receipt, ok := more.detail.(*pb.Receipt); ok && receipt.GetAfter() != "" {
			coded.Meta().Set(HeaderAfter, receipt.GetAfter())
		}
	}
	for _, m := range details {
		if detail, err := connect.NewErrorDetail(m); err == nil {
			coded.AddDetail(detail)
		}
	}

	if r.RetryAfter > 0 {
		coded.Meta().Set("Retry-After", strconv.Itoa(r.RetryAfter))
	}
	return coded
}

// Detail converts r to the ErrorDetail message that is attached to every API error.
func Detail(r refusal.Refusal) *pb.ErrorDetail {
	return &pb.ErrorDetail{Kind: r.Kind, Field: r.Field, Limit: r.Limit, ValueKind: r.ValueKind}
}

// publicError wraps an error in a message that is safe to show to the caller.
type publicError struct {
	message string
	cause   error
}

func (e *publicError) Error() string { return e.message }
func (e *publicError) Unwrap() error { return e.cause }

// WithDetail wraps err so that [Server.Error] also sends detail, such as a write's receipt, to the caller.
func WithDetail(err error, detail proto.Message) error { return &errorWithDetail{err, detail} }

type errorWithDetail struct {
	error
	detail proto.Message
}

func (e *errorWithDetail) Unwrap() error { return e.error }

// HeaderBadInput marks an error response as the caller's fault; see [refusal.Refusal.BadInput]. A sidecar needs it for
// the endpoints that are not RPCs, whose errors have no ErrorDetail.
const HeaderBadInput = "Revokd-Bad-Input"

// Done records the result and the latency of a call in the metrics. It returns the error for the caller, or nil.
func (r *Request) Done(err error) (coded *connect.Error) {
	s := r.server
	path := r.route.Path
	code := string(refusal.OK)
	took := time.Since(r.began)
	if err != nil {
		coded = s.Error(err, path, r.ID)
		code = coded.Code().String()
		r.logIfCallerGone(code)
		if r.route.Audit != "" && !isRPCPath(path) && refusal.Of(err).BadInput() {
			r.responseHeader.Set(HeaderBadInput, "1")
		}
		// If this node cannot write, close the connection, so that a load balancer can send the retry to another node.
		if r.route.Audit != "" && wire.NodeTakesNoWrites(coded) {
			r.responseHeader.Set("Connection", "close")
		}
	}

	s.stats.calls.WithLabelValues(path, code).Inc()
	s.stats.latency.WithLabelValues(path, code).Observe(took.Seconds())
	if s.Logger.IsTrace() {
		s.Logger.Trace("call", "method", path, "code", code, "took", took.String())
	}
	return coded
}

// Decoded is called once the request has been received. It restarts the latency measurement, so that a slow upload does
// not count.
func (r *Request) Decoded() { r.began = time.Now() }

// refuse answers a request before it reaches a handler, in the protocol of the caller.
func (s *Server) refuse(w http.ResponseWriter, r *http.Request, err error) {
	coded := s.Error(err, "", "")
	if coded.Code() == connect.CodeUnauthenticated && s.Guard.Credentials() != nil {
		w.Header().Set("WWW-Authenticate", `Bearer realm="revokd"`)
	}
	if retry := coded.Meta().Get("Retry-After"); retry != "" {
		w.Header().Set("Retry-After", retry)
	}

	if isRPCPath(r.URL.Path) && s.errorWriter.IsSupported(r) {
		_ = s.errorWriter.Write(w, r, coded) // fails only if the client has gone
		return
	}
	status := map[connect.Code]int{
		connect.CodePermissionDenied:  http.StatusForbidden,
		connect.CodeUnauthenticated:   http.StatusUnauthorized,
		connect.CodeAborted:           http.StatusConflict,
		connect.CodeResourceExhausted: http.StatusTooManyRequests,
	}[coded.Code()]
	http.Error(w, coded.Message(), cmp.Or(status, http.StatusBadRequest))
}

// recoverPanic answers a request after a panic in its handler. It must be deferred.
func (s *Server) recoverPanic(w http.ResponseWriter, path string) {
	if p := recover(); p != nil {
		s.Panicked(path, p)
		http.Error(w, refusal.Of(refusal.ErrPanic).Message, http.StatusInternalServerError)
	}
}

// Panicked counts a panic and logs its stack, but not its value p, which may quote the request. If p is
// http.ErrAbortHandler, Panicked only panics again, so that net/http aborts the response.
func (s *Server) Panicked(method string, p any) {
	if p == http.ErrAbortHandler {
		panic(p)
	}
	s.stats.panics.Inc()
	s.Logger.Error("handler panicked", "method", method, "type", fmt.Sprintf("%T", p), "stack", string(debug.Stack()))
}
