package server

import (
	"context"
	"time"
)

// disconnectWatchDelay is how long a revocation on the fast path runs before the server starts watching whether its
// caller has disconnected. Watching costs a goroutine (see [disconnectContext]), and most writes finish before the
// delay is over.
const disconnectWatchDelay = 20 * time.Millisecond

// detachedContext is the context of a call that continues after its caller disconnects. It has the values of the
// request, but is canceled only at shutdown, when [Config.Drain] has passed.
type detachedContext struct {
	context.Context
	request context.Context
}

// Value looks in the server's context first, and then in the request's. The order matters because package context uses
// Value to find the parent whose cancellation a child inherits, which must not be the request.
func (d detachedContext) Value(key any) any {
	if v := d.Context.Value(key); v != nil {
		return v
	}
	return d.request.Value(key)
}

// logIfCallerGone logs a failed revocation if its caller has disconnected, and so will never see the error.
func (r *Request) logIfCallerGone(code string) {
	if r.callerCtx != nil && r.callerCtx.Err() != nil {
		r.server.Logger.Warn("a write has failed after its caller left, so its tokens may still be accepted",
			"method", r.route.Path, "request", r.ID, "code", code)
	}
}
