package service

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/token"
)

// RevokeToken revokes a token as RFC 7009 asks: a refresh token with its session, and any other token alone. hint is
// the caller's token_type_hint. parseErr, if not nil, says why the protocol could not parse the request, which is then
// refused and audited.
func (w *Writer) RevokeToken(ctx context.Context, by Call, raw, hint string, parseErr error) (Receipt, error) {
	p := w.newLogoutPlan(by.Caller)
	refresh := hint == "refresh_token"
	var t *requestToken
	err := parseErr
	if err == nil {
		// A stranger's hint must not teach the node a kind of refresh token, which could fail the writes of others.
		t, err = p.verify(ctx, writeToken{field: "token", raw: raw}, refresh && !by.Untrusted)
	}
	clean, _ := revocation.Clean("token", raw) // verify has reported an error
	if err != nil {
		if errors.Is(err, token.ErrSignature) && !refresh && w.isDeadUnderAnyKey(clean) {
			err = token.ErrExpired
		}
		p.requests = []WriteRequest{{Target: ByToken, Err: err}}
		receipt, _, err := w.writeRevocation(ctx, by, p)
		return receipt, err
	}

	access := hint == "access_token" || hasAccessHeader(clean)
	if !refresh && !t.refresh && !p.rotates(t, access) {
		p.endToken(t.Claims)
		receipt, changed, err := w.writeRevocation(ctx, by, p)
		// A token that was dead already has not rotated since, so only a node that lags can lack its rotation.
		if err != nil || access || revocation.HasType(t.Claims) || !changed && !w.node.Lagging() {
			return receipt, err
		}

		// Another node may have rotated the token. Ask only now that it is revoked, so that no rotation can follow.
		if err := w.node.ReadNow(ctx); err != nil || !p.rotates(t, access) {
			return receipt, err
		}
		p.requests = nil
	}

	t.refresh = true
	p.endSession(t)
	if p.isSessionless(t.Claims) {
		p.incompleteErr = nil
	}
	p.failIfSuccessorsSurvive(t)
	receipt, _, err := w.writeRevocation(ctx, by, p)
	return receipt, err
}

// isDeadUnderAnyKey reports whether revoking raw would change nothing even if its signature were valid. An expired
// refresh token would still end its session.
func (w *Writer) isDeadUnderAnyKey(raw string) bool {
	c, err := token.ParseUnverified(raw)
	if err != nil || revocation.IsRefresh(c) {
		return false
	}
	exp, expires := c.ExpiresAt()
	wall, trusted := w.checker.replica.Wall()
	return expires && trusted && exp < wall-token.MaxLeeway.Milliseconds()
}

// hasAccessHeader reports whether the header of a verified token has the type of RFC 9068.
func hasAccessHeader(raw string) bool {
	var header struct{ Typ string }
	_ = json.Unmarshal(jwtpart.Header(raw), &header)
	return strings.HasSuffix(strings.ToLower(header.Typ), "at+jwt")
}

// isSessionless reports whether c has a boolean in place of a session id, which ties it to no other token.
func (p *logoutPlan) isSessionless(c *revocation.Claims) bool {
	name := cmp.Or(p.policy.Settings(c.Issuer()).SessionClaim, revocation.DefaultSessionClaim)
	_, err := p.policy.Session(c)
	return err != nil && c.Find(name).Kind() == revocation.KindBool
}

// writeRevocation writes a plan of [Writer.RevokeToken], and returns an error if that has not worked.
func (w *Writer) writeRevocation(ctx context.Context, by Call, p *logoutPlan) (_ Receipt, changed bool, _ error) {
	for i := range p.requests {
		p.requests[i].Reason = revocation.ReasonLogout
	}
	j := w.writeWithoutCredential(ctx, by, p.requests, Options{})
	w.warnIfTokensMissed(&by, p.notes)
	if err := cmp.Or(j.err, j.results[0].Err); err != nil {
		return j.receipt, false, err
	}
	changed = slices.ContainsFunc(j.results, IsNewRevocation)
	return j.receipt, changed, refusal.Verbose(w.outcome(&p.intent, &j.resolved[0], j.results))
}

// rotates reports whether t is a refresh token that rotates, although neither it nor the caller says so. access is set
// if one of them says the opposite.
func (p *logoutPlan) rotates(t *requestToken, access bool) bool {
	r, mark, ok := p.rotationOf(t)
	return ok && p.writer.rotatedKinds.Rotates(p.policy, &r, mark, DefaultGrace, access,
		p.writer.node.TypesRefresh(t.Claims))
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
