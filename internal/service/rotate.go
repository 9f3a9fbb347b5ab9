package service

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Limits and default of the grace period, in which a spent refresh token gets the same answer again.
const (
	MinGrace     = time.Second
	DefaultGrace = 30 * time.Second
	MaxGrace     = 5 * time.Minute
)

// ErrGrace refuses a grace period outside of the limits.
var ErrGrace = refusal.Bad("grace", "out_of_range", "duration", "1 s to 5 min")

// Renewal asks for the successor of a refresh token.
type Renewal struct {
	Token   string             // the raw token, which is verified first; ignored if Claims is set
	Claims  *revocation.Claims // of a token that the caller has verified
	Payload []byte             // the exact JSON of Claims; may be nil
	Grace   time.Duration
	Err     error // why the protocol could not parse the renewal
}

// Turn is the outcome of a refresh token's rotation.
type Turn = node.Turn

// The outcomes of a rotation; see [node.Turn].
const (
	TurnUnknown  = node.TurnUnknown
	TurnRotated  = node.TurnRotated
	TurnRepeated = node.TurnRepeated
	TurnReused   = node.TurnReused
	TurnRevoked  = node.TurnRevoked
)

// Rotation is the answer to a [Renewal]. With TurnReused the rule in the verdict is the one that has ended the session.
type Rotation struct {
	node.Rotation
	Hint string // with TurnUnknown: see [Checker.Hint]
}

// Expired reports whether the token was not rotated because it has expired by its age; see [ErrTooOld].
func (r *Rotation) Expired() bool { return r.Turn == TurnUnknown && agedOut(&r.Verdict) }

// rotations holds the counters of revokd_rotations_total, by outcome.
type rotations struct {
	*meter.CounterVec
	turns               [TurnRevoked + 1]*meter.Counter
	refused, noMajority *meter.Counter
}

func newRotations() (r rotations) {
	r.CounterVec = meter.NewCounterVec("revokd_rotations_total",
		"Refresh tokens that were shown to Rotate, by outcome.", "outcome")
	for turn := range r.turns {
		r.turns[turn] = r.WithLabelValues(Turn(turn).String())
	}
	r.refused, r.noMajority = r.WithLabelValues("refused"), r.WithLabelValues("no_majority")
	return r
}

func (r *rotations) count(list []Rotation, err error) {
	for i := range list {
		switch err := cmp.Or(list[i].Err, err); {
		case err == nil:
			r.turns[list[i].Turn].Inc()
		case errors.Is(err, node.ErrNoMajority):
			r.noMajority.Inc()
		default:
			r.refused.Inc()
		}
	}
}

// reuse is the audit comment for a session that was revoked because a refresh token was reused. It tells this case from
// an ordinary logout with the same reason code.
const reuse = "a spent refresh token came back"

// Rotations returns the collector of revokd_rotations_total.
func (w *Writer) Rotations() meter.Collector { return w.rotations }

// Rotate spends refresh tokens, and revokes the sessions of those that were spent before. It returns one answer for
// each renewal, with Err set if that renewal is refused. If err is not nil, no answer is valid. Only reuse is audited,
// because rotations are so frequent that they would flood the audit log.
func (w *Writer) Rotate(ctx context.Context, by Call, list []Renewal) (answers []Rotation, _ Receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Deadline)
	defer cancel()
	answers = make([]Rotation, len(list))
	defer func() { w.rotations.count(answers, err) }()
	if by.Err != nil {
		return answers, Receipt{}, by.Err
	}
	renewals, index := make([]node.Renewal, 0, len(list)), make([]int, 0, len(list))
	for i := range list {
		r, err := w.refresh(ctx, by.Caller, &list[i], refetchFor(len(list), false))
		answers[i].Err = err
		if err == nil {
			renewals, index = append(renewals, node.Renewal{Refresh: r, Grace: list[i].Grace}), append(index, i)
		}
	}
	if len(renewals) == 0 {
		return answers, Receipt{}, nil
	}
	turned, receipt, err := w.node.Rotate(ctx, renewals, author(by.Caller, false))
	if err != nil {
		return answers, Receipt{}, err
	}
	var ends []WriteRequest
	var reused []*Rotation
	for i, t := range turned {
		a, r := &answers[index[i]], &renewals[i].Refresh
		a.Rotation = t
		switch t.Turn {
		case TurnUnknown:
			a.Hint = w.node.Policy().Hint(r.Claims, t.Verdict.Cause)
			w.checker.logHint(&CheckResult{Cause: t.Verdict.Cause.String(), Verdict: t.Verdict, claims: r.Claims})
		case TurnRevoked:
			w.checker.noteRevoked(r.Claims, t.Verdict.Rule)
		case TurnReused:
			end, err := w.endOf(by.Caller, r)
			ends = append(ends, WriteRequest{Request: end, Target: ByLogout, Scope: ScopeSession, Comment: reuse, Err: err})
			reused = append(reused, a)
		}
	}
	if len(ends) > 0 {
		receipt = w.endSessions(ctx, by, ends, reused, receipt)
	}
	return answers, receipt, nil
}

// refresh verifies and parses a renewal. It refuses a caller that would not be allowed to revoke the token's session.
func (w *Writer) refresh(
	ctx context.Context, by *access.Caller, r *Renewal, how refetch,
) (none revocation.Refresh, err error) {
	claims, payload := r.Claims, func() []byte { return r.Payload }
	switch {
	case r.Err != nil:
		return none, r.Err
	case r.Grace < MinGrace || r.Grace > MaxGrace:
		return none, ErrGrace
	case claims == nil:
		t, err := w.checker.verifyToWrite(ctx, "token", r.Token, how)
		if err != nil {
			return none, err
		}
		claims, payload = t.Claims, func() []byte { return payloadOf(r.Token) }
	}
	policy := w.node.Policy()
	refresh, err := policy.Refresh(claims, payload)
	if err != nil || by == nil || len(by.Grants) == 0 && by.Actions == 0 {
		return refresh, err
	}
	end, err := w.endOf(by, &refresh)
	if err != nil {
		return none, err
	}
	return refresh, by.MayRotate(policy, &end, r.Claims == nil)
}

// payloadOf returns the payload of a token that has been verified.
func payloadOf(text string) []byte {
	if clean, err := revocation.Clean("token", text); err == nil {
		text = clean
	}
	return jwtpart.Payload(text)
}

// endOf returns the request with which a caller ends the session of a token.
func (w *Writer) endOf(by *access.Caller, r *revocation.Refresh) (revocation.Request, error) {
	end := w.node.Policy().EndSession(r)
	err := narrow(by, r.Claims, &end)
	return end, err
}

// endSessions revokes the sessions of reused tokens, like any other logout. marks is the receipt of the write that
// spent the call's tokens. The returned receipt covers both writes.
func (w *Writer) endSessions(ctx context.Context, by Call, ends []WriteRequest, reused []*Rotation, marks Receipt) Receipt {
	// A thief must not be able to save the session by disconnecting.
	ctx = context.WithoutCancel(ctx)
	results, receipt, err := w.Write(ctx, by, ends, Options{WriteOptions: node.WriteOptions{Ack: node.AckQuorum}})
	if errors.Is(err, node.ErrAck) {
		err = nil
	}
	for i, a := range reused {
		a.Verdict = revocation.Verdict{Status: revocation.Revoked, Rule: results[i].Rule}
		a.Err = cmp.Or(results[i].Err, err)
	}
	if len(marks.Positions) > 0 { // with a canceled context, Confirm only merges the two receipts
		receipt, _ = w.node.Confirm(ended, append(marks.Positions, receipt.Positions...), node.AckQuorum, 0)
	}
	return receipt
}
