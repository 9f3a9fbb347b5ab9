package server

import "context"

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
	select {
	case <-r.gone:
		r.server.Logger.Warn("a write has failed after its caller left, so its tokens may still be accepted",
			"method", r.route.Path, "request", r.ID, "code", code)
	default:
	}
}
