package service

import (
	"cmp"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/stepresult"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// endSession revokes the session of a token, or the token and its successors if it names none. t may be nil.
func (p *logoutPlan) endSession(t *presented) {
	if t == nil {
		return
	}
	c := t.Claims
	session, err := p.policy.Session(c)
	if err != nil {
		p.endToken(c)
		p.endSuccessors(t)
		p.noteUnreadableSession(c)
		return
	}
	requests := p.policy.LogoutSession(c, t.refresh)
	_, nameless := p.policy.User(c)
	switch {
	case !p.writer.node.Upgraded(): // earlier releases would miss the session's tokens without a user
		requests = []revocation.Request{{Match: session}}
		if p.policy.SessionRepeats(c) {
			p.noteRepeated("later logins may be rejected too, because a node or replica runs an earlier release")
		}
	case nameless != nil && len(p.sessionEnd) > 0 && sameMatch(session, p.session):
		// Without the user, only the id could be revoked. The other token of the request has said whose it is.
		requests = p.sessionEnd
		if requests[0].Cutoff {
			p.endToken(c)
			return
		}
	case len(requests) == 0:
		p.endToken(c)
		p.noteRepeated("only this token was revoked")
	case requests[0].Cutoff:
		p.noteRepeated("the tokens that have it so far were revoked, and those issued later are accepted")
	}
	p.session, p.sessionEnd, p.revoked = session, requests, append(p.revoked, c)
	for _, r := range requests {
		p.addSession(r, c)
	}
}

// addSession adds the order for a request that ends the session or the token family of c.
func (p *logoutPlan) addSession(r revocation.Request, c *revocation.Claims) {
	o := WriteRequest{Request: r, Target: ByLogout, Scope: ScopeSession}
	o.Request.Token = c
	o.Err = narrow(p.by, c, &o.Request)
	if r.Cutoff { // repeat a cutoff that has ended c, or whoever holds c could end later logins again and again
		_, steps := p.writer.node.Explain(c)
		for _, s := range steps {
			if s.Result == stepresult.Revokes && s.Class == revocation.ClassIssuedBefore {
				o.IssuedBefore = s.Found.Value
			}
		}
	}
	i := p.add(o)
	if r.Cutoff && o.IssuedBefore == 0 {
		p.raiseCutoff(i, c, LogoutSession)
	}
}

// endSuccessors revokes the family that a rotation of t has started or would start.
func (p *logoutPlan) endSuccessors(t *presented) {
	if r, ok := p.writer.node.EndSuccessors(t.Claims, func() []byte { return payloadOf(t.raw) }, t.refresh); ok {
		t.refresh = true // it has been rotated, if it does not say so
		p.addSession(r, t.Claims)
	}
}

// endToken revokes only the token.
func (p *logoutPlan) endToken(c *revocation.Claims) {
	o := WriteRequest{Target: ByLogout, Scope: ScopeToken, Request: revocation.Request{Token: c}}
	o.Err = p.writer.oneToken(c, &o, &o.Request)
	if p.policy.TokenRepeats(c) {
		o.Err = refusal.Because(&node.LockoutError{}, "the token has no iat, exp or unique jti, so the next login may "+
			"get the same one: add iat to the tokens. To reject this token for good, revoke it")
	}
	if o.Err == nil && p.writer.node.Upgraded() { // earlier releases would miss it in a lookup by jti
		place := p.policy.LogoutToken(c, revocation.Place{Match: o.Match, Also: o.Also})
		o.Match, o.Also = place.Match, place.Also
	}
	o.Err = cmp.Or(o.Err, narrow(p.by, c, &o.Request))
	p.revoked = append(p.revoked, c)
	p.add(o)
	if _, byHash := o.Match.Get(revocation.TokenSHA256); byHash {
		// Without a unique jti, a login within the same second would yield an identical, and thus revoked, token.
		issued, _ := p.writer.checker.replica.Wall()
		if _, ok := c.IssuedAt(); ok {
			at, _ := p.policy.IssuedAt(c)
			issued = min(issued, at)
		}
		p.distinctAfter = max(p.distinctAfter, revocation.UsableAfter(issued+1))
	}
}

// add adds an order, unless the plan has it already, and returns its index.
func (p *logoutPlan) add(o WriteRequest) int {
	same := slices.IndexFunc(p.orders, func(other WriteRequest) bool {
		return other.Err == nil && other.ExpiresAt == o.ExpiresAt && other.IssuedBefore == o.IssuedBefore &&
			sameMatch(other.Match, o.Match)
	})
	if o.Err == nil && same >= 0 {
		outlast(&p.orders[same].Request, o.Request.Token)
		return same
	}
	p.orders = append(p.orders, o)
	return len(p.orders) - 1
}

// noteUnreadableSession fails the logout if c, which has no usable session id, has a session claim all the same.
func (p *logoutPlan) noteUnreadableSession(c *revocation.Claims) {
	for _, name := range []string{p.policy.Settings(c.Issuer()).SessionClaim, revocation.DefaultSessionClaim} {
		if v := c.Find(name); v.Kind() != revocation.KindMissing && v != revocation.String("") {
			p.err = refusal.Because(refusal.ErrIncomplete, "the session claim "+name+" has no single id, so the "+
				"token was revoked without its session: name another claim, or a member as in /sid/id, with "+
				"--session-claim (session_claim in an issuers file)")
		}
	}
}

func (p *logoutPlan) noteRepeated(effect string) {
	p.notes = slices.Compact(append(p.notes, repeatedSession(effect)))
}

func repeatedSession(effect string) revocation.Note {
	return revocation.Note{
		Kind: revocation.NoteRepeatedSession,
		Message: "the session id may be a constant or the user's id, so " + effect +
			": give each login a random session id",
	}
}
