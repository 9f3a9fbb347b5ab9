package service

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/token"
)

// Limits and default of the grace period. A refresh token that is presented again within that time, for example by a
// retry, gets the same successor and does not count as stolen.
const (
	MinGrace     = time.Second
	DefaultGrace = 30 * time.Second
	MaxGrace     = revocation.MaxCeiling // the mark of a spent token is normally kept no longer
)

// ErrGraceOutOfRange refuses a grace period outside of the limits.
var ErrGraceOutOfRange = refusal.Bad("grace", "out_of_range", "duration", "1 s to 400 days")

// Renewal asks for the successor of a refresh token.
type Renewal struct {
	Token    string             // the raw token, which is verified first; ignored if Claims is set
	Verified bool               // with Token: the caller says that it has verified it
	Claims   *revocation.Claims // instead of Token: the claims of a token that the caller has verified
	Payload  []byte             // the exact JSON of Claims; may be nil
	Grace    time.Duration      // the grace period, from MinGrace to MaxGrace
	Err      error              // why the protocol could not parse the renewal
}

// Turn is the outcome of a refresh token's rotation.
type Turn = node.Turn

// The outcomes of a rotation. Only TurnRotated and TurnRepeated allow new tokens.
const (
	TurnUnknown  = node.TurnUnknown  // the token cannot be checked, and is not spent
	TurnRotated  = node.TurnRotated  // the token is spent now
	TurnRepeated = node.TurnRepeated // it was already spent, within the grace period
	TurnReused   = node.TurnReused   // it was spent longer ago, so it may be stolen
	TurnRevoked  = node.TurnRevoked  // it is revoked
)

// Rotation is the result of a [Renewal]. With TurnReused, the rule in the verdict is the one that has ended the
// session.
type Rotation struct {
	node.Rotation
	Hint string // with TurnUnknown: which setting or claim would let the token be checked; may be empty
}

// Expired reports whether the token was not rotated because it is older than its issuer's maximum token lifetime.
func (r *Rotation) Expired() bool { return r.Turn == TurnUnknown && expiredByAge(&r.Verdict) }

// rotationCounters holds the counters of revokd_rotations_total, by outcome.
type rotationCounters struct {
	*meter.CounterVec
	byOutcome           [TurnRevoked + 1]*meter.Counter
	refused, noMajority *meter.Counter
	recent              *recentRotations
}

func newRotationCounters() (r rotationCounters) {
	r.CounterVec = meter.NewCounterVec("revokd_rotations_total", "Rotations of refresh tokens.", "outcome")
	for turn := range r.byOutcome {
		r.byOutcome[turn] = r.WithLabelValues(Turn(turn).String())
	}
	r.recent = new(recentRotations)
	r.refused = r.WithLabelValues("refused")
	r.noMajority = r.WithLabelValues("no_majority")
	return r
}

// count counts the results of one call. err is the error of the whole call.
func (r *rotationCounters) count(results []Rotation, err error) {
	for i := range results {
		switch err := cmp.Or(results[i].Err, err); {
		case err == nil:
			r.byOutcome[results[i].Turn].Inc()
		case errors.Is(err, node.ErrNoMajority):
			r.noMajority.Inc()
		case !errors.Is(err, admission.ErrLate): // a caller that still waits sends a late call again
			r.refused.Inc()
		}
	}
}

// reuseAuditComment is the audit comment for a session that was revoked because a refresh token was reused. It tells
// this case from an ordinary logout with the same reason code.
const reuseAuditComment = "a spent refresh token came back"

// Spent reports whether t is a refresh token that [Writer.Rotate] would refuse. [Checker.Check] does not ask that,
// because a check in front of the renewal would then keep Rotate from detecting the reuse.
func (c *Checker) Spent(t *token.Token) bool { return c.replica.Spent(t.Claims, []byte(t.Payload)) }

// RotationCollector returns the collector of revokd_rotations_total.
func (w *Writer) RotationCollector() meter.Collector { return w.rotations }

// Rotate spends refresh tokens, and revokes the sessions of those that were spent before. It returns one result for
// each renewal, with Err set if that renewal is refused. If err is not nil, no result is valid. Only reuse is audited,
// because rotations are so frequent that they would flood the audit log.
func (w *Writer) Rotate(ctx context.Context, by Call, list []Renewal) (results []Rotation, _ Receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.WriteTimeout)
	defer cancel()

	results = make([]Rotation, len(list))
	defer func() { w.rotations.count(results, err) }()
	if by.Err != nil {
		return results, Receipt{}, by.Err
	}

	// Verify the tokens. renewals[i] comes from list[index[i]].
	renewals := make([]node.Renewal, 0, len(list))
	index := make([]int, 0, len(list))
	for i := range list {
		r, err := w.verifyRenewal(ctx, by.Caller, &list[i], refetchModeFor(len(list), false))
		results[i].Err = err
		if err == nil {
			renewals = append(renewals, node.Renewal{Refresh: r, Grace: list[i].Grace})
			index = append(index, i)
		}
	}
	if len(renewals) == 0 {
		return results, Receipt{}, nil
	}

	rotated, receipt, err := w.node.Rotate(ctx, renewals, writerIdentity(by.Caller, false))
	if err != nil {
		return results, Receipt{}, err
	}

	w.node.SawCheck() // a rotation sees every write

	// Hand out the results. A token that was spent before may be stolen, so its session is revoked.
	var logouts []WriteRequest
	var reused []*Rotation
	for i, rotation := range rotated {
		res := &results[index[i]]
		r := &renewals[i].Refresh
		res.Rotation = rotation
		switch rotation.Turn {
		case TurnRotated, TurnRepeated:
			asked := &list[index[i]]
			w.rotatedKinds.Add(w.node.Policy(), r.Claims, asked.Grace, w.node.Now())
			w.rotations.recent.add(&recentRotation{
				by: by.Caller, refresh: *r, successor: w.node.Policy().Successor(r, rotation.Next.AuthTime),
				at: w.node.Now(), bytes: recentOverhead + len(asked.Token) + len(asked.Payload),
			})
		case TurnUnknown:
			res.Hint = w.node.Policy().Hint(r.Claims, rotation.Verdict.Cause)
			w.checker.logHint(&CheckResult{
				Cause: rotation.Verdict.Cause.String(), Verdict: rotation.Verdict, claims: r.Claims,
			})
		case TurnRevoked:
			w.checker.warnIfIssuedAfterLogout(r.Claims, rotation.Verdict.Rule)
		case TurnReused:
			end, err := w.endSessionRequest(by.Caller, r)
			logouts = append(logouts, WriteRequest{
				Request: end, Target: ByPrepared, Scope: ScopeSession, Comment: reuseAuditComment, Err: err,
				Origin: r.Claims,
			})
			reused = append(reused, res)
		}
	}
	if len(logouts) > 0 {
		receipt = w.endReusedSessions(ctx, by, logouts, reused, receipt)
	}
	return results, receipt, nil
}

// verifyRenewal verifies and parses a renewal. It refuses a caller that would not be allowed to revoke the token's
// session.
func (w *Writer) verifyRenewal(
	ctx context.Context, by *access.Caller, r *Renewal, mode refetchMode,
) (none revocation.Refresh, err error) {
	claims := r.Claims
	payload := func() []byte { return r.Payload }
	var keyErr error
	switch {
	case r.Err != nil:
		return none, r.Err
	case r.Grace < MinGrace || r.Grace > MaxGrace:
		return none, ErrGraceOutOfRange
	case claims == nil:
		var t *token.Token
		t, err = w.checker.verifyFor(ctx, by, writeToken{"token", r.Token, r.Verified}, mode)
		if err != nil {
			return none, err
		}
		claims, keyErr = t.Claims, t.KeyErr
		payload = func() []byte { return payloadOf(r.Token) }
	}

	policy := w.node.Policy()
	refresh, err := policy.Refresh(claims, payload)
	if err != nil || by == nil || len(by.Grants) == 0 && by.Actions == 0 {
		return refresh, err
	}

	// The caller's rights are limited, so make sure that it could end the session after a reuse.
	end, err := w.endSessionRequest(by, &refresh)
	if err != nil {
		return none, err
	}
	err = by.MayRotate(policy, &end, r.Claims == nil)
	if err == nil && keyErr != nil && by.MayRotate(policy, &end, false) != nil {
		err = refuseStatement(keyErr)
	}
	return refresh, err
}

// payloadOf returns the payload of a token that has been verified.
func payloadOf(text string) []byte {
	if clean, err := revocation.Clean("token", text); err == nil {
		text = clean
	}
	return jwtpart.Payload(text)
}

// endSessionRequest returns the request with which a caller ends the session of a token.
func (w *Writer) endSessionRequest(by *access.Caller, r *revocation.Refresh) (revocation.Request, error) {
	end := w.node.Policy().EndSession(r)
	err := narrowToGrants(by, r.Claims, &end)
	return end, err
}

// endReusedSessions writes logouts, which revoke the sessions of reused refresh tokens, and stores the outcome of
// logouts[i] in reused[i]. spent is the receipt of the write that has rotated the call's other tokens. The returned
// receipt covers both writes.
func (w *Writer) endReusedSessions(
	ctx context.Context, by Call, logouts []WriteRequest, reused []*Rotation, spent Receipt,
) Receipt {
	// A thief must not be able to save the session by disconnecting.
	ctx = context.WithoutCancel(ctx)
	results, receipt, err := w.Write(ctx, by, logouts, Options{WriteOptions: node.WriteOptions{Ack: node.AckQuorum}})
	if errors.Is(err, node.ErrAck) {
		err = nil // the revocations are in force on this node, although too few others have confirmed them
	}

	for i, res := range reused {
		res.Verdict = revocation.Verdict{Status: revocation.Revoked, Rule: results[i].Rule}
		res.Err = cmp.Or(results[i].Err, err)
	}
	if len(spent.Positions) > 0 { // with a canceled context, Confirm only merges the two receipts
		receipt, _ = w.node.Confirm(canceledCtx, append(spent.Positions, receipt.Positions...), node.AckQuorum, 0)
	}
	return receipt
}
