package service

import (
	"cmp"
	"context"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// reasonsToLogOut are the reasons of a block after which no earlier token may ever work again. A block with any other
// reason is a suspension, which an unblock undoes.
var reasonsToLogOut = []revocation.Reason{
	revocation.ReasonCredentialStolen, revocation.ReasonTokenReused, revocation.ReasonPasswordChanged,
	revocation.ReasonUserDeleted,
}

// WriteOne is [Writer.Write] for a single request, whose refusal or [Writer.outcome] it returns as the error. With a
// block for one of reasonsToLogOut it also writes a cutoff. If that is refused, or would reject later logins, the block
// is stored alone, and the error matches [refusal.ErrIncomplete].
func (w *Writer) WriteOne(ctx context.Context, by Call, req WriteRequest, opts Options) (Result, Receipt, error) {
	requests := []WriteRequest{req}
	var logoutErr error
	if req.Action == revocation.Block && slices.Contains(reasonsToLogOut, req.Reason) {
		logout := req
		logout.Action, logout.Cutoff, logout.ExpiresAt = revocation.Revoke, true, 0

		// A logout cannot be undone, so it must not be stored beside a block that is refused.
		if block, err := w.foresee(ctx, by, req); err == nil && block.Rule.Class == revocation.ClassBlock {
			foreseen, err := w.foresee(ctx, by, logout)
			logoutErr = cmp.Or(err, lockoutError(&foreseen, Options{}))
			if logoutErr == nil {
				requests = append(requests, logout)
			}
		} else {
			logoutErr = err
		}
	}

	j := w.write(ctx, by, requests, opts)
	results, receipt, err := j.results, j.receipt, cmp.Or(j.err, j.results[0].Err)
	if err == nil {
		err = w.outcomeOfOne(j, 0, &j.resolved[0], w.peerAsker(ctx, &by))
	}
	logoutErr = cmp.Or(logoutErr, results[len(results)-1].Err)
	if err == nil && logoutErr != nil {
		cause := refusal.Of(logoutErr)
		err = refusal.Verbose(refusal.Because(refusal.ErrIncomplete, "the block is in force, but its logout was not "+
			"stored, so earlier tokens will work again when the block ends: "+cmp.Or(cause.Limit, cause.Message)))
	}
	return results[0], receipt, err
}

// foresee returns the result that a write of req would have now, without storing or auditing anything.
func (w *Writer) foresee(ctx context.Context, by Call, req WriteRequest) (Result, error) {
	resolved, err := w.Resolve(ctx, by.Caller, &req)
	if err != nil {
		return Result{}, err
	}
	return w.node.Foresee(resolved, writerIdentity(by.Caller, false))
}
