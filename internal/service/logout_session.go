package service

import (
	"cmp"
	"slices"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// endSession plans the revocation of t's session. If t names no session, it plans the revocation of t itself and of
// its successors from refresh token rotation. It does nothing if t is nil.
func (p *logoutPlan) endSession(t *requestToken) {
	if t == nil {
		return
	}
	c := t.Claims

	session, err := p.policy.Session(c)
	if err != nil {
		// The token has no usable session id.
		p.endToken(c)
		p.endSuccessors(t)
		p.failIfSessionUnreadable(c)
		return
	}

	// The policy proposes the requests that end the session. Usually that is a deny of the session id, and no case
	// below applies. For an id that later logins may get again, such as the user's id, it is a cutoff or nothing.
	ends := p.policy.LogoutSession(c, t.refresh)
	_, noUserErr := p.policy.User(c)
	switch {
	case noUserErr != nil && len(p.lastSessionRequests) > 0 && sameMatch(session, p.lastSession):
		// This token names no user, so on its own it could only have the bare session id revoked. But the logout's
		// other token has the same session, and has shown whose it is. Reuse that token's requests.
		ends = p.lastSessionRequests
		if ends[0].Cutoff {
			// The plan has that cutoff already. It may miss a token without a user, so revoke this one by itself.
			p.endToken(c)
			return
		}
	case len(ends) == 0:
		// Nothing tells this session from those of other users or of later logins.
		p.endToken(c)
		p.noteRepeatedSession("only this token was revoked")
	case ends[0].Cutoff:
		p.noteRepeatedSession("the tokens that have it so far were revoked, and those issued later are accepted")
	}

	p.lastSession = session
	p.lastSessionRequests = ends
	p.mustRevoke = append(p.mustRevoke, c)
	for _, r := range ends {
		p.addSessionRequest(r, c)
	}
	if len(ends) > 0 {
		p.endJTI(c)
	}
}

// endJTI plans the deny of c's jti, beside the revocation of its session or user, which a lookup of the jti misses.
func (p *logoutPlan) endJTI(c *revocation.Claims) {
	m, ok := p.policy.LogoutJTI(c)
	req := WriteRequest{Target: ByPrepared, Scope: ScopeToken, Request: revocation.Request{Token: c}}
	if !ok || p.writer.resolveSingleToken(c, &req, &req.Request) != nil {
		return
	}
	req.Match = m
	if narrowToGrants(p.caller, c, &req.Request) == nil {
		p.addRequest(req)
	}
}

// reportSurvivingRefresh is called for the logout of c's session if that has no refresh token. It adds a note if the
// login may have one that stays valid.
func (p *logoutPlan) reportSurvivingRefresh(c *revocation.Claims) {
	if p.writer.node.RefreshSurvives(c) {
		p.login = c
		p.notes = append(p.notes, revocation.Note{
			Kind:    revocation.NoteNeedsRefreshToken,
			Message: "the refresh token of this login may stay valid: " + revocation.RefreshAdvice,
		})
	}
}

// addSessionRequest adds r, a request that ends the session of c, to the plan. It restricts r to the caller's grants,
// and chooses the time of the cutoff if r is one.
func (p *logoutPlan) addSessionRequest(r revocation.Request, c *revocation.Claims) {
	req := WriteRequest{Request: r, Target: ByPrepared, Scope: ScopeSession}
	req.Request.Token = c
	req.Err = narrowToGrants(p.caller, c, &req.Request)

	// If a cutoff has already revoked c, repeat that cutoff instead of making a new one. Otherwise whoever holds c
	// could log out again and again, and revoke later logins each time.
	if r.Cutoff {
		_, steps := p.writer.node.Explain(c)
		for _, s := range steps {
			if s.Result == revocation.StepRevokes && s.Class == revocation.ClassIssuedBefore {
				req.IssuedBefore = s.Found.Value
			}
		}
	}

	i := p.addRequest(req)
	if r.Cutoff && req.IssuedBefore == 0 {
		p.raiseCutoff(i, c, LogoutSession)
	}
}

// endSuccessors plans the revocation of the refresh tokens that descend from t by rotation. If t has no session id, its
// first rotation derives one from t, so that session can be revoked even before it has begun.
func (p *logoutPlan) endSuccessors(t *requestToken) {
	n, payload := p.writer.node, func() []byte { return payloadOf(t.raw) }
	if r, ok := n.Table().EndSuccessors(t.Claims, payload, t.refresh, n.Now()); ok {
		t.refresh = true // only refresh tokens are rotated, whatever this one calls itself
		p.addSessionRequest(r, t.Claims)
	}
}

// endToken plans the revocation of this one token.
func (p *logoutPlan) endToken(c *revocation.Claims) {
	req := WriteRequest{Target: ByPrepared, Scope: ScopeToken, Request: revocation.Request{Token: c}}
	req.Err = p.writer.resolveSingleToken(c, &req, &req.Request)
	if p.policy.TokenRepeats(c) {
		req.Err = refusal.Because(node.ErrLockout, "the token has no iat, exp or unique jti, so the next login "+
			"may get the same one: add iat to the tokens. To reject this token for good, revoke it")
	}

	// LogoutToken narrows the matches, so that they leave out other tokens with the same jti.
	if req.Err == nil {
		place := p.policy.LogoutToken(c, revocation.Place{Match: req.Match, Also: req.Also})
		req.Match, req.Also = place.Match, place.Also
	}

	req.Err = cmp.Or(req.Err, narrowToGrants(p.caller, c, &req.Request))
	p.mustRevoke = append(p.mustRevoke, c)
	p.addRequest(req)

	if _, byHash := req.Match.Get(revocation.TokenSHA256); byHash {
		// Without a unique jti, a login within the same second would yield an identical, and thus revoked, token.
		issued, _ := p.writer.checker.replica.Wall()
		if _, ok := c.IssuedAt(); ok {
			at, _ := p.policy.IssuedAt(c)
			issued = min(issued+revocation.MaxRounding.Milliseconds(), at)
		}
		p.newTokenDiffersAt = max(p.newTokenDiffersAt, revocation.UsableAfter(issued+1))
	}
}

// addRequest adds a write request, unless the plan has an equivalent one, and returns its index in p.requests.
func (p *logoutPlan) addRequest(req WriteRequest) int {
	existing := slices.IndexFunc(p.requests, func(other WriteRequest) bool {
		return other.Err == nil && other.ExpiresAt == req.ExpiresAt && other.IssuedBefore == req.IssuedBefore &&
			sameMatch(other.Match, req.Match)
	})
	if req.Err == nil && existing >= 0 {
		extendToExpiryOf(&p.requests[existing].Request, req.Request.Token)
		return existing
	}
	p.requests = append(p.requests, req)
	return len(p.requests) - 1
}

// failIfSessionUnreadable is called for a token without a usable session id. It makes the logout report an error if the
// token does have a session claim, for example an object, because that session stays valid.
func (p *logoutPlan) failIfSessionUnreadable(c *revocation.Claims) {
	for _, name := range []string{p.policy.Settings(c.Issuer()).SessionClaim, revocation.DefaultSessionClaim} {
		if v := c.Find(name); v.Kind() != revocation.KindMissing && v != revocation.String("") {
			p.incompleteErr = refusal.Because(refusal.ErrIncomplete,
				"the session claim "+name+" has no single id, so the "+
					"token was revoked without its session: name another claim, or a member as in /sid/id, with "+
					"--session-claim (session_claim in an issuers file)")
		}
	}
}

// noteRepeatedSession adds a [repeatedSessionNote], unless the same note was just added.
func (p *logoutPlan) noteRepeatedSession(effect string) {
	p.notes = slices.Compact(append(p.notes, repeatedSessionNote(effect)))
}

// repeatedSessionNote returns the warning that later logins may get the same session id. effect says what follows from
// that for this write.
func repeatedSessionNote(effect string) revocation.Note {
	return revocation.Note{
		Kind: revocation.NoteRepeatedSession,
		Message: "the session id may be a constant or the user's id, so " + effect +
			": give each login a random session id",
	}
}
