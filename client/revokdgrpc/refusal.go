package revokdgrpc

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/client/revokdhttp"
)

const defaultRetryAfter = time.Second

// RefusalOf converts an error of package client or its subpackages, such as that of a logout, to the gRPC status error
// that a method should return. It returns nil for nil.
//
// The code follows the status of [revokdhttp.RefusalOf]: Unauthenticated for 400 and 401, Internal for 500, and
// Unavailable with a RetryInfo for 503. The caller does not see the text of err, but errors.Is finds it.
func RefusalOf(err error) error {
	if err == nil {
		return nil
	}
	return toStatusError(err, defaultRetryAfter)
}

// toStatusError is [RefusalOf] with a configurable retry delay. err must not be nil.
func toStatusError(err error, retryAfter time.Duration) error {
	r := revokdhttp.RefusalOf(err)
	text := strings.ToLower(cmp.Or(r.Description, "an access token is required"))
	switch {
	case r.Status < http.StatusInternalServerError:
		return &statusError{status.New(codes.Unauthenticated, text), err}
	case r.RetryAfter == 0:
		return &statusError{status.New(codes.Internal, text), err}
	}

	s := status.New(codes.Unavailable, text)
	if detailed, err := s.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(retryAfter)}); err == nil {
		s = detailed
	}
	return &statusError{s, err}
}

// statusError is a gRPC status error that wraps its cause, so that outer interceptors can inspect it.
type statusError struct {
	status *status.Status
	cause  error
}

func (r *statusError) Error() string              { return r.status.Err().Error() }
func (r *statusError) GRPCStatus() *status.Status { return r.status }
func (r *statusError) Unwrap() error              { return r.cause }
