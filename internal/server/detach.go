package server

import (
	"context"
	"time"
)

// disconnectWatchDelay is how long a detached call on the fast path runs before it starts watching for a disconnect.
// Most writes end sooner, and so avoid the goroutine and the reads of [disconnectContext].
const disconnectWatchDelay = 20 * time.Millisecond

// detachedContext is the context of a call that continues after its caller disconnects. It has the values of the
// request, but is canceled only at shutdown, when [Config.Drain] has passed.
type detachedContext struct {
	context.Context
	request context.Context
}

// Value asks the server's context first. Package context finds a parent's cancellation through Value, and must find
// that of the server rather than that of the request.
func (d detachedContext) Value(key any) any {
	if v := d.Context.Value(key); v != nil {
		return v
	}
	return d.request.Value(key)
}

// logIfCallerGone logs the failure of a detached call if its caller has gone.
func (r *Request) logIfCallerGone(code string) {
	if r.callerCtx != nil && r.callerCtx.Err() != nil {
		r.server.Logger.Warn("a write has failed after its caller left, so its tokens may still be accepted",
			"method", r.route.Path, "request", r.ID, "code", code)
	}
}
