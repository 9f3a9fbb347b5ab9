package server

import (
	"context"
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

// withDeadline returns a context in which a write is refused after the [transport.HeaderDeadline] of r, if it has one.
// If that has passed already, withDeadline answers the request and returns false. [transport.Deadlines] is the caller's
// side.
func (s *Server) withDeadline(ctx context.Context, w http.ResponseWriter, r *http.Request) (context.Context, bool) {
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
		return admission.WithLate(ctx, late), true
	}

	// Clients learn the server's time from this refusal, so it is neither counted nor audited. Read the body first,
	// because net/http may close a connection with an unread one.
	_, _ = io.CopyN(io.Discard, r.Body, int64(s.Limits.Batch)) // it ends with io.EOF, or the caller has gone
	s.refuse(w, r, connectError(refusal.Of(admission.ErrLate), admission.ErrLate))
	return nil, false
}
