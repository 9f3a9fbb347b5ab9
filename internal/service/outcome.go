package service

import (
	"cmp"
	"errors"
	"slices"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// intent is what a call says that its write does. Logouts, blocks, unblocks and revocations differ only in this, and
// [Writer.outcome] decides for all whether it has come true.
type intent struct {
	caller *access.Caller

	// mustMatch is set if the call fails for an id that matches no kind of token. Revoke only gets a note.
	mustMatch bool
	// allOfUser is set if the call means all tokens of a user, and not only those with the claims that it names.
	allOfUser bool
	// cutsOffNow is set if a cutoff means "now", and is not at a time that the caller has stated.
	cutsOffNow bool
	// login is the access token of a logout that means its whole login, and has no refresh token.
	login *revocation.Claims
	// askPeers is set if the call fails when no check can see it. It brings the node's knowledge of checks up to date.
	askPeers func()
	// revokesJTI is set if the call is about one login, and revokes the jti of its token.
	revokesJTI bool

	mustRevoke    []*revocation.Claims // the call's tokens that must not be active afterwards
	incompleteErr error                // what these tokens have already shown that the write misses
}

// intentOf returns the intent of a single write request, which was resolved to r.
func intentOf(by *access.Caller, req *WriteRequest, r *revocation.Request) *intent {
	_, byKey := r.Match.Get(revocation.HeaderKID) // services may still accept a key that has left the key set
	blocks := r.Action == revocation.Block || r.Action == revocation.Unblock
	in := &intent{
		caller: by, mustMatch: blocks && !byKey, allOfUser: r.Action == revocation.Block && req.Target == ByWho,
		cutsOffNow: r.IssuedBefore == 0,
	}
	if r.Action == revocation.Revoke && r.Token != nil && in.cutsOffNow && r.Below == nil && len(r.Keep) == 0 {
		in.mustRevoke = []*revocation.Claims{r.Token}
	}
	return in
}

// outcomeOfOne is [Writer.outcome] for request i of j, taken as a call of its own. r is that request, as resolved.
func (w *Writer) outcomeOfOne(j *job, i int, r *revocation.Request, askPeers func()) error {
	in := intentOf(j.by.Caller, &j.requests[i], r)
	in.askPeers = askPeers
	return refusal.Verbose(w.outcome(in, r, j.results[i:i+1]))
}

// outcome returns an error if a stored write has not done what it says. main is its first request, as resolved. The
// write stays in force either way.
//
// A write is incomplete only with a witness: a token of the call, or one that the node has been shown
// ([revocation.Table.Witness]). An identity provider's logout never is, because the provider would not repeat it.
func (w *Writer) outcome(in *intent, main *revocation.Request, results []Result) error {
	for i := range results {
		if err := results[i].Err; err != nil {
			return err
		}
	}
	if in.incompleteErr != nil || main.Reported {
		return in.incompleteErr
	}

	// Unlike a token, an id may be wrong. An unblock that has lifted a block had the right one.
	notes := results[0].Notes()
	liftedNothing := func(n revocation.Note) bool { return n.Kind == revocation.NoteNotBlocked }
	if i := slices.IndexFunc(notes, revocation.Note.Void); i >= 0 && in.mustMatch &&
		(main.Action != revocation.Unblock || slices.ContainsFunc(notes, liftedNothing)) {
		return refusal.Because(refusal.ErrVoid, notes[i].Message)
	}

	meant := revocation.Intent{Request: main, AllOfUser: in.allOfUser, Login: in.login}
	if rule := results[0].Rule; in.cutsOffNow && rule.Class == revocation.ClassIssuedBefore {
		meant.CutAt = rule.Value
	}
	why := cmp.Or(w.node.Witness(meant, writerIdentity(in.caller, false)), w.stillActive(in.mustRevoke, meant.CutAt))
	if why != "" {
		return refusal.Because(refusal.ErrIncomplete, why)
	}
	return w.unseenError(in, main, results[0].Rule)
}

// stillActive returns the cause and the cure if one of tokens is active after a write with the given cutoff, or none.
func (w *Writer) stillActive(tokens []*revocation.Claims, cutoff int64) string {
	for _, c := range tokens {
		if w.node.CheckAfter(canceledCtx, c, Freshness{Synthetic: true}, nil).Status != revocation.Active {
			continue
		}
		if wall, _ := w.checker.replica.Wall(); cutoff != 0 {
			if issued, _ := w.node.Policy().IssuedAt(c); issued > wall {
				return datedAheadAdvice
			}
		}
		// The node has returned the result of an earlier call.
		return "a token of the request is still active: repeat the call without its idempotency key"
	}
	return ""
}

// datedAheadAdvice is the cause and the cure if a cutoff cannot cover a token of the request.
const datedAheadAdvice = "a token of the request is dated ahead of the node's clock, so the user's newest tokens may " +
	"stay valid: " + revocation.FastClockAdvice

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
