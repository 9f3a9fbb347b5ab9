package service

import (
	"context"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// An unauthenticated caller ([access.Call.Untrusted]) presents no credential, only a signed token or message. Anybody
// who has seen that message can replay it without end. So only a request that changes something may cost an audit line
// of its own, or use up a rate limit that others need.

// WriteWithoutCredential is [Writer.Write] for the routes that need no credential. If the requests of an
// unauthenticated caller change nothing, they are not charged to a rate limit. They still take the write path, because
// the response promises that enough nodes hold them.
func (w *Writer) WriteWithoutCredential(
	ctx context.Context, by Call, requests []WriteRequest, opts Options,
) ([]Result, Receipt, error) {
	j := w.writeWithoutCredential(ctx, by, requests, opts)
	return j.results, j.receipt, j.err
}

// writeWithoutCredential implements [Writer.WriteWithoutCredential], and returns the finished job.
func (w *Writer) writeWithoutCredential(ctx context.Context, by Call, requests []WriteRequest, opts Options) *job {
	if !by.Untrusted {
		return w.write(ctx, by, requests, opts)
	}

	// Work on copies, because both the caller and the requests are modified. Idle exempts the call from the rate limit,
	// and stays set only if no request would change anything.
	caller := *by.Caller
	by.Caller = &caller
	caller.Idle = true
	requests = slices.Clone(requests)
	for i := range requests {
		if w.resolveAndPredict(ctx, &caller, &requests[i]) {
			caller.Idle = false
		}
	}
	return w.write(ctx, by, requests, opts)
}

// resolveAndPredict resolves the write request of an unauthenticated caller in place, and reports whether it would
// change anything.
func (w *Writer) resolveAndPredict(ctx context.Context, by *access.Caller, req *WriteRequest) bool {
	r, err := w.Resolve(ctx, by, req)
	if err != nil {
		req.Err = err
		return false
	}
	req.Request = r
	req.Target = ByPrepared // so that Write does not resolve it again

	predicted, err := w.node.Foresee(r, writerIdentity(by, false))
	if err != nil || !IsNewRevocation(predicted) {
		return false
	}
	if r.ExpiresAt == 0 && predicted.Rule.Class == revocation.ClassDeny {
		req.ExpiresAt = w.roundUpToHour(predicted.Rule.ExpiresAt)
	}
	return true
}

// IsNewRevocation reports whether a write request has stored a new revocation.
func IsNewRevocation(r Result) bool { return r.Outcome == node.OutcomeRevoked }

// roundUpToHour rounds an expiry in Unix seconds up to a full hour, and returns it in milliseconds. The expiry is
// computed from the current time, so without rounding each replay of a message would extend it, and count as a change.
// The result is 0, for the default expiry, if rounding up would exceed a configured [revocation.Policy.Ceiling].
func (w *Writer) roundUpToHour(seconds uint32) int64 {
	const hour = int64(time.Hour / time.Millisecond)
	wall, _ := w.checker.replica.Wall()
	switch up, ceiling := (int64(seconds)*1000+hour-1)/hour*hour, w.node.Policy().Ceiling; {
	case up <= wall+ceiling.Milliseconds():
		return up
	case ceiling >= revocation.MaxCeiling: // the highest possible ceiling: the expiry is arbitrary, so round down
		return up - hour
	}
	return 0
}
