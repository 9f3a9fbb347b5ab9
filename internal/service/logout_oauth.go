package service

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// RevokeToken revokes a token as RFC 7009 asks: a refresh token with its session, and any other token alone. refresh is
// the caller's hint that it is a refresh token. parseErr, if not nil, says why the protocol could not parse the
// request, which is then refused and audited.
func (w *Writer) RevokeToken(
	ctx context.Context, by Call, raw string, refresh bool, parseErr error,
) (Receipt, error) {
	p := w.newLogoutPlan(by.Caller)
	var t *requestToken
	err := parseErr
	if err == nil {
		// A stranger's hint must not teach the node a kind of refresh token, which could fail the writes of others.
		t, err = p.verify(ctx, writeToken{field: "token", raw: raw}, refresh && !by.Untrusted)
	}
	if err != nil {
		p.requests = []WriteRequest{{Target: ByToken, Err: err}}
		return w.writeRevocation(ctx, by, p)
	}

	if !refresh && !t.refresh && !p.rotates(t) {
		p.endToken(t.Claims)
		receipt, err := w.writeRevocation(ctx, by, p)
		if err != nil || revocation.IsAccess(t.Claims) {
			return receipt, err
		}

		// Another node may have rotated the token. Ask only now that it is revoked, so that no rotation can follow.
		if err := w.node.ReadNow(ctx); err != nil || !p.rotates(t) {
			return receipt, err
		}
		p.requests = nil
	}

	t.refresh = true
	p.endSession(t)
	p.failIfSuccessorsSurvive(t)
	return w.writeRevocation(ctx, by, p)
}

// writeRevocation writes a plan of [Writer.RevokeToken], and returns an error if that has not worked.
func (w *Writer) writeRevocation(ctx context.Context, by Call, p *logoutPlan) (Receipt, error) {
	for i := range p.requests {
		p.requests[i].Reason = revocation.ReasonLogout
	}
	j := w.writeWithoutCredential(ctx, by, p.requests, Options{})
	w.warnIfTokensMissed(&by, p.notes)
	if err := cmp.Or(j.err, j.results[0].Err); err != nil {
		return j.receipt, err
	}
	return j.receipt, refusal.Verbose(w.outcome(&p.intent, &j.resolved[0], j.results))
}

// rotates reports whether t is a refresh token that rotates, although neither it nor the caller says so.
func (p *logoutPlan) rotates(t *requestToken) bool {
	r, mark, ok := p.rotationOf(t)
	return ok && !revocation.IsAccess(t.Claims) &&
		p.writer.rotatedKinds.Rotates(p.policy, &r, mark, DefaultGrace, p.writer.node.Now())
}

// rotationOf returns what Rotate would read from t, and the record with the mark of its session, which may be zero. ok
// is false if Rotate would refuse the token's claims.
func (p *logoutPlan) rotationOf(t *requestToken) (r revocation.Refresh, mark revocation.Record, ok bool) {
	r, err := p.policy.Refresh(t.Claims, func() []byte { return payloadOf(t.raw) })
	if err == nil {
		mark, _ = p.writer.node.Table().HeldMark(&r, p.writer.node.Now())
	}
	return r, mark, err == nil
}

// failIfSuccessorsSurvive makes the call fail if t's session has rotated, but has an id by which it cannot be ended.
// Logout says that in a note, for which OAuth has no room.
func (p *logoutPlan) failIfSuccessorsSurvive(t *requestToken) {
	_, err := p.policy.Session(t.Claims)
	if _, mark, _ := p.rotationOf(t); err == nil && mark.IsMark() && len(p.lastSessionRequests) == 0 {
		p.incompleteErr = cmp.Or(p.incompleteErr,
			refusal.Because(refusal.ErrIncomplete, repeatedSessionNote("only this token was revoked").Message))
	}
}
