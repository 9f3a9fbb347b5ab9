package server

import (
	"context"
	"time"
)

// watchAfter is when a detached call begins to watch its connection, if that is on the fast path. Most writes end
// sooner, and save the goroutine and the reads of [hangup].
const watchAfter = 20 * time.Millisecond

// detached is the context of a call that outlives its caller. It has the values of the request, and ends when the
// server's time for draining does.
type detached struct {
	context.Context
	request context.Context
}

// Value asks the server's context first, so that package context takes that for the parent.
func (d detached) Value(key any) any {
	if v := d.Context.Value(key); v != nil {
		return v
	}
	return d.request.Value(key)
}

// logUnheard logs the failure of a detached call if its caller has gone.
func (r *Request) logUnheard(code string) {
	if r.caller != nil && r.caller.Err() != nil {
		r.server.Logger.Warn("a write has failed after its caller left, so its tokens may still be accepted",
			"method", r.route.Path, "request", r.ID, "code", code)
	}
}
