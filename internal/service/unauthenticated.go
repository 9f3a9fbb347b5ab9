package service

import (
	"context"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// An unauthenticated caller ([access.Call.Untrusted]) presents no credential, only a signed token or message. Anybody
// who has seen that message can replay it without end. So only a request that changes something may cost an audit line
// of its own, or use up a rate limit that others need.

// WriteSigned is [Writer.Write] for the routes that need no credential. Orders of an unauthenticated caller that change
// nothing are not charged to a rate limit. They still take the write path, because the answer promises that enough
// nodes hold them.
func (w *Writer) WriteSigned(ctx context.Context, by Call, orders []WriteRequest, o Options) ([]Result, Receipt, error) {
	if !by.Untrusted {
		return w.Write(ctx, by, orders, o)
	}
	caller := *by.Caller
	by.Caller, caller.Idle, orders = &caller, true, slices.Clone(orders)
	for i := range orders {
		if w.changes(ctx, &caller, &orders[i]) {
			caller.Idle = false
		}
	}
	return w.Write(ctx, by, orders, o)
}

// changes resolves the order of an unauthenticated caller in place, and reports whether it would change anything.
func (w *Writer) changes(ctx context.Context, by *access.Caller, o *WriteRequest) bool {
	r, err := w.Resolve(ctx, by, o)
	if err != nil {
		o.Err = err
		return false
	}
	o.Request, o.Target = r, ByLogout
	would, err := w.node.Foresee(r, author(by, false))
	if err != nil || !Changed(would) {
		return false
	}
	if r.ExpiresAt == 0 && would.Rule.Class == revocation.ClassDeny {
		o.ExpiresAt = w.fullHour(would.Rule.ExpiresAt)
	}
	return true
}

// Changed reports whether an order has stored a revocation.
func Changed(r Result) bool { return r.Outcome == node.OutcomeRevoked }

// fullHour rounds an expiry in Unix seconds up to a full hour, and returns it in milliseconds. The expiry is computed
// from the current time, so without rounding each replay of a message would extend it, and count as a change. The
// result is 0 if rounding up would exceed a configured ceiling on lifetimes.
func (w *Writer) fullHour(seconds uint32) int64 {
	const hour = int64(time.Hour / time.Millisecond)
	wall, _ := w.checker.replica.Wall()
	switch up, ceiling := (int64(seconds)*1000+hour-1)/hour*hour, w.node.Policy().Ceiling; {
	case up <= wall+ceiling.Milliseconds():
		return up
	case ceiling >= revocation.MaxCeiling: // the session has no known end, so rounding down is as good
		return up - hour
	}
	return 0
}
