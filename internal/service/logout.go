package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// LogoutScope says what a [LogoutRequest] revokes.
type LogoutScope uint8

// The scopes of a logout.
const (
	LogoutSession      LogoutScope = iota // the token's session, or else the token
	LogoutEverywhere                      // all tokens of the user
	LogoutOtherDevices                    // like LogoutEverywhere, but the request's own session or tokens stay valid
)

// LogoutRequest is a logout that an application asks for. For logouts sent by an identity provider, see
// [ProviderLogout].
type LogoutRequest struct {
	Token        string          // the raw token of the user who logs out
	Who          *revocation.Who // instead of Token; only with LogoutEverywhere
	Scope        LogoutScope
	RefreshToken string            // may be empty
	UserClaim    string            // the claim that names the user; empty: the node picks it, as for checks
	Reason       revocation.Reason // a zero or unknown reason is recorded as "logout"
	Comment      string            // free text for the audit log
	NoWait       bool              // a successful logout returns at once, although a new login may not work yet
	Err          error             // why the protocol could not parse the request; Logout then refuses and audits it

	Verified, RefreshVerified bool // the caller says that it has verified Token, and RefreshToken
	ByCommand                 bool // the caller is a command of revokd, not an application
}

// Logout carries out a logout in one durable write. It returns once a newly issued token of the user would be accepted.
// Unlike [Writer.Write], it returns the [Writer.outcome], and an error if it may reject the user's next login by
// mistake. The revocations that could be made are stored even with such an error, except for [node.ErrLockout]. For a
// user who is blocked, the result has a note and no UsableAfter.
func (w *Writer) Logout(
	ctx context.Context, by Call, req LogoutRequest, opts Options,
) (_ Result, _ Receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.WriteTimeout)
	defer cancel()

	// Decide what to revoke, and write it. The opening comment of revocation/identity.go explains how the token's user
	// and session are found. The first write request is the main one: if it is refused, the logout has failed. Write
	// returns a result for each request even with an error.
	plan := w.planLogout(ctx, by.Caller, &req)
	defer func() { w.trackLogout(plan, req.ByCommand, err) }()
	j := w.write(ctx, by, plan.requests, opts)
	results, receipt := j.results, j.receipt
	if err = cmp.Or(j.err, results[0].Err); err != nil {
		// A credential that may only log users out is refused (ErrAction) if the node does not know that the caller's
		// claim names a user. Tell the caller which setting helps.
		if req.UserClaim != "" && errors.Is(err, admission.ErrAction) {
			err = refusal.Because(err, "if the node does not know that a claim names one user, start it with "+
				"--user-claim "+req.UserClaim+" (user_claim in an issuers file)")
		}
		return Result{}, receipt, refusal.Verbose(err)
	}

	// This note is not added in planLogout, because [Writer.Diagnose] also plans logouts, and checks the refresh token
	// itself.
	if plan.mayRevokeOwnRefresh {
		plan.notes = append(plan.notes, revocation.Note{
			Kind: revocation.NoteNeedsRefreshToken,
			Message: "the refresh token of this device may have been revoked too: pass it to the logout, " +
				"or give all tokens of a login the same random session id of at least 16 characters",
		})
	}

	// The main revocation is stored, but the logout may still miss tokens or lock the user out. outcomeErr says so.
	result := plan.mergeResults(results)
	plan.askPeers = w.peerAsker(ctx, &by)
	plan.revokesJTI = req.Scope == LogoutSession && hasJTI(plan.firstToken)
	outcomeErr := cmp.Or(w.outcome(&plan.intent, &j.resolved[0], results), lockoutError(&results[0], opts))

	// Return only when a new login would be accepted. Usually result.UsableAfter is that time. It is 0 if the node
	// cannot promise one, as for a blocked user, and then at least the cutoff must have passed. The write is finished,
	// so this wait blocks no other writes.
	//
	// Wait even after an outcomeErr: the revocations are in force all the same, and the user may log in again at once.
	// No second logout follows a failed one, so NoWait does not apply. If the wait fails too, outcomeErr is the error
	// to report.
	wait, err := w.timeUntilLogin(ctx, max(result.UsableAfter, roundedCutoff(&result)))
	if wait > 0 && (!req.NoWait || outcomeErr != nil) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return result, receipt, refusal.Verbose(cmp.Or(outcomeErr, err))
}

// mergeResults merges the results of the plan's write requests into one, with the notes of all. It is based on the
// first result if that is a cutoff, and otherwise on the first one that changed anything.
func (p *logoutPlan) mergeResults(results []Result) Result {
	// Start from the first result with a new revocation. If there is none, IndexFunc returns -1: take the first result.
	r := results[max(0, slices.IndexFunc(results, IsNewRevocation))]
	if results[0].Rule.Class == revocation.ClassIssuedBefore {
		// The main revocation is a cutoff. Report it even if it is not new, because the caller needs its time.
		r = results[0]
	} else {
		// No cutoff delays the next login. But if a token was revoked by its hash, a login within the same second could
		// get the very same token, so it must wait.
		r.UsableAfter = p.newTokenDiffersAt
	}

	notes := p.notes
	for i := range results {
		for _, n := range results[i].Notes() {
			if !slices.Contains(notes, n) {
				notes = append(notes, n)
			}
		}
	}
	return r.WithNotes(notes)
}

// lockoutError returns an error if the node expects the logout's cutoff to reject the user's next login too. It returns
// nil if that is intended: the user is blocked, or the caller has confirmed the lockout.
func lockoutError(r *Result, opts Options) error {
	// A nonzero UsableAfter is the node's promise that new logins are accepted from then on. A caller that sends any
	// confirmation code accepts a lockout.
	if r.UsableAfter != 0 || opts.Confirmation != "" {
		return nil
	}

	// The node has promised nothing: either the write has no cutoff, or the user may be locked out. The notes tell
	// which.
	var err error
	for _, n := range r.Notes() {
		switch n.Kind {
		case revocation.NoteStillBlocked:
			return nil
		case revocation.NoteNeedsIAT:
			err = refusal.Because(refusal.ErrNextLogin, n.Message)
		}
	}
	return err
}

// roundedCutoff returns the cutoff in r, rounded up to a whole second, in Unix milliseconds. It is 0 without a cutoff.
func roundedCutoff(r *Result) int64 {
	if r.Rule.Class != revocation.ClassIssuedBefore {
		return 0
	}
	return revocation.UsableAfter(r.Rule.Value)
}

// timeUntilLogin returns the time until the wall clock reaches usableAt, in Unix milliseconds. It fails if ctx would
// end earlier: a timeout would make the caller retry, and each retry moves the cutoff further ahead.
func (w *Writer) timeUntilLogin(ctx context.Context, usableAt int64) (time.Duration, error) {
	wall, _ := w.checker.replica.Wall()
	wait := time.Duration(max(usableAt-wall, 0)) * time.Millisecond
	if end, _ := ctx.Deadline(); wait > 0 && time.Until(end) < wait {
		return 0, refusal.Because(refusal.ErrNextLogin, fmt.Sprintf(
			"a new login works in %s, and the call's deadline is earlier: allow more time, or correct the issuer's "+
				"clock or skew", wait))
	}
	return wait, nil
}
