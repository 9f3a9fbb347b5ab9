package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/transport"
)

// DeadlineNow returns the time with which [transport.HeaderDeadline] is compared, in Unix milliseconds.
func DeadlineNow() int64 { return time.Now().UnixMilli() }

// applyDeadlineHeader enforces the optional request header [transport.HeaderDeadline], the time after which the caller
// no longer wants its write applied. It returns a context that makes the write fail after that time. If the header is
// malformed or the time has already passed, it sends an error response and returns false.
func (s *Server) applyDeadlineHeader(
	ctx context.Context, w http.ResponseWriter, r *http.Request,
) (context.Context, bool) {
	text := r.Header[transport.HeaderDeadline]
	if text == nil {
		return ctx, true
	}
	deadline, err := strconv.ParseInt(text[0], 10, 64)
	if err != nil {
		s.refuse(w, r, refusal.Bad(transport.HeaderDeadline, "malformed", "string", "Unix milliseconds"))
		return nil, false
	}

	late := func() bool {
		now := DeadlineNow()
		if now > deadline {
			w.Header().Set(transport.HeaderTime, strconv.FormatInt(now, 10))
		}
		return now > deadline
	}
	if !late() {
		return withAttempt(admission.WithLate(ctx, late), w, r), true
	}

	// This refusal is routine, because clients use it to learn the server's clock. So it appears neither in the metrics
	// nor in the audit log. Discard the body first, or net/http may close the connection.
	_, _ = io.CopyN(io.Discard, r.Body, int64(s.Limits.Batch)) // it ends with io.EOF, or the caller has gone
	s.refuse(w, r, connectError(refusal.Of(admission.ErrLate), admission.ErrLate))
	return nil, false
}

// withAttempt attaches an [admission.Attempt] to ctx if the request has the header [transport.HeaderBegan].
func withAttempt(ctx context.Context, w http.ResponseWriter, r *http.Request) context.Context {
	began, err := strconv.ParseInt(r.Header.Get(transport.HeaderBegan), 10, 64)
	if err != nil {
		return ctx
	}

	confirmsReuse := func(positions []int) bool {
		list := fmt.Sprint(positions)
		if r.Header.Get(transport.HeaderReuse) == list {
			return true
		}
		w.Header().Set(transport.HeaderReuse, list)
		w.Header().Set(transport.HeaderTime, strconv.FormatInt(DeadlineNow(), 10))
		return false
	}
	age := max(0, time.Since(time.UnixMilli(began)))
	return admission.WithAttempt(ctx, admission.Attempt{Age: age, ConfirmsReuse: confirmsReuse})
}
