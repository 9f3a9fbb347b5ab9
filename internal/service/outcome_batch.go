package service

import (
	"context"
	"errors"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// WriteBatch is [Writer.Write] for revocations, of which each fails as it would in [Writer.WriteOne]. A client may turn
// concurrent calls into a batch, and that must not hide a failure.
func (w *Writer) WriteBatch(
	ctx context.Context, by Call, requests []WriteRequest, opts Options,
) ([]Result, Receipt, error) {
	results, receipt, err := w.Write(ctx, by, requests, opts)
	for i := range results {
		// A witness also causes a note, so the usual item is not resolved again.
		if err != nil || results[i].Err != nil || !slices.ContainsFunc(results[i].Notes(), revocation.Note.MayMiss) {
			continue
		}
		if r, err := w.Resolve(ctx, by.Caller, &requests[i]); err == nil {
			results[i].Err = refusal.Verbose(w.outcome(intentOf(by.Caller, &requests[i], &r), &r, results[i:i+1]))
		}
	}
	return results, receipt, err
}

// withPredictedFailure adds a note to the result of a dry run if the write would fail although it is stored. r is req
// as resolved.
func (w *Writer) withPredictedFailure(by Call, req *WriteRequest, r *revocation.Request, predicted Result) Result {
	in := intentOf(by.Caller, req, r)
	in.mustRevoke = nil // nothing was stored, so they are still active
	err := w.outcome(in, r, []Result{predicted})
	if err == nil {
		return predicted
	}

	why := refusal.Of(refusal.Verbose(err)).Limit
	if errors.Is(err, refusal.ErrVoid) {
		why = "it matches no token" // another note has the cause
	}
	note := revocation.Note{Kind: revocation.NoteMayMiss, Message: "this would be stored, and then fail: " + why}
	return predicted.WithNotes(append(slices.Clip(predicted.Notes()), note))
}
