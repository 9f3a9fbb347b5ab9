package service

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/token"
)

// noteReasonUnknown is the kind of the note which says that an unknown reason was replaced by "logout".
const noteReasonUnknown = "reason_unknown"

// logoutPlan turns a [LogoutRequest] into write requests. Its methods add to the plan, and store nothing.
type logoutPlan struct {
	intent
	writer *Writer
	policy *revocation.Policy

	requests   []WriteRequest     // at least one; if the first is refused, the logout has failed
	firstToken *revocation.Claims // the first of the request's tokens that could be verified
	byUserID   bool               // the logout names a user id instead of a token
	keyErr     error              // why no key has verified a token that the caller says it has verified
	notes      []revocation.Note  // warnings for the caller
	// newTokenDiffersAt is set if a token without a unique jti is revoked by its hash. A login in the same second would
	// yield the same token again; one from this time on, in Unix milliseconds, yields another. Otherwise it is 0.
	newTokenDiffersAt int64
	// mayRevokeOwnRefresh is set if a logout of the other devices may revoke this device's refresh token too.
	mayRevokeOwnRefresh bool

	// A logout may have two tokens of one session, of which only the first names the user. These fields carry what the
	// first token has shown over to the second.
	lastSession         revocation.Match     // the session of the previous token
	lastSessionRequests []revocation.Request // the requests that end that session
}

func (w *Writer) newLogoutPlan(by *access.Caller) *logoutPlan {
	return &logoutPlan{intent: intent{caller: by, mustMatch: true}, writer: w, policy: w.node.Policy()}
}

// planLogout decides what a logout revokes. It always returns a plan: an error becomes a write request with Err set, so
// that the refusal is audited like any other.
func (w *Writer) planLogout(ctx context.Context, by *access.Caller, logout *LogoutRequest) *logoutPlan {
	p := w.newLogoutPlan(by)
	p.allOfUser = logout.Scope != LogoutSession
	p.cutsOffNow = p.allOfUser

	switch {
	case logout.Err != nil:
		p.requests = []WriteRequest{{Target: ByToken, Err: logout.Err}}
	case logout.Who != nil: // by user id
		req := logoutByUserID(p.policy, logout)
		p.requests = []WriteRequest{req}
		p.byUserID = true
		if req.Err == nil {
			p.endSession(p.verifyRefreshToken(ctx, logout))
		}
	case logout.Scope == LogoutSession:
		t, err := p.verify(ctx, writeToken{"token", logout.Token, logout.Verified}, false)
		if err != nil {
			p.requests = []WriteRequest{{Target: ByToken, Err: err}}
		}
		p.endSession(t)
		if t != nil && !t.refresh && logout.RefreshToken == "" {
			p.reportSurvivingRefresh(t.Claims)
		}
		p.endSession(p.verifyRefreshToken(ctx, logout))
	default: // everywhere, or other devices
		if err := p.endUser(ctx, logout); err != nil {
			p.requests = []WriteRequest{{Target: ByToken, Scope: ScopeUser, Err: err}}
		}
	}

	// Give all write requests the reason and the comment. An unknown reason must not fail a logout.
	reason := cmp.Or(logout.Reason, revocation.ReasonLogout)
	if int(reason) >= len(revocation.Reasons()) {
		reason = revocation.ReasonLogout
		p.notes = append(p.notes, revocation.Note{
			Kind: noteReasonUnknown, Message: `the reason is not one of the list, so "logout" was recorded`,
		})
	}
	for i := range p.requests {
		p.requests[i].Reason = reason
		p.requests[i].Comment = logout.Comment
		p.requests[i].Origin = p.firstToken
		p.requests[i].Err = cmp.Or(p.requests[i].Err, confineStated(by, &p.requests[i].Request, p.keyErr))
	}
	return p
}

// requestToken is a token that came with the logout. Its signature is valid, but it may have expired.
type requestToken struct {
	*revocation.Claims
	raw     string
	refresh bool // the caller or the token says that it is a refresh token
}

// verify verifies a token of the logout, and adds it to the node's statistics of tokens. An expired token is no error.
// refresh says that the caller has passed it as a refresh token.
func (p *logoutPlan) verify(ctx context.Context, in writeToken, refresh bool) (*requestToken, error) {
	t, err := p.writer.checker.verifyFor(ctx, p.caller, in, awaitRefetch)
	if t == nil {
		return nil, err
	}

	p.keyErr = cmp.Or(p.keyErr, t.KeyErr)
	p.firstToken = cmp.Or(p.firstToken, t.Claims)
	refresh = refresh || revocation.IsRefresh(t.Claims)
	p.writer.saw(p.caller, t, useOf(refresh))
	return &requestToken{t.Claims, in.raw, refresh}, nil
}

// useOf returns the use of a token that a caller may have presented as a refresh token.
func useOf(refresh bool) revocation.Use {
	if refresh {
		return revocation.AsRefresh
	}
	return 0
}

// verifyRefreshToken returns the request's refresh token, or nil. One that cannot be verified fails the call, but does
// not stop the rest of the logout.
func (p *logoutPlan) verifyRefreshToken(ctx context.Context, logout *LogoutRequest) *requestToken {
	if logout.RefreshToken == "" {
		return nil
	}
	t, err := p.verify(ctx, writeToken{"refresh_token", logout.RefreshToken, logout.RefreshVerified}, true)
	if err != nil {
		why := "this concerns the refresh token, and the rest of the logout was stored"
		if !errors.Is(err, token.ErrKeyless) { // which has advice of its own
			why += ". Pass a refresh token only if it is a JWT that the node can verify"
		}
		p.incompleteErr = refusal.Because(err, why)
	}
	return t
}

// endUser plans the cutoff for the user of the logout's token. If it returns an error, the caller must discard the
// planned write requests.
func (p *logoutPlan) endUser(ctx context.Context, logout *LogoutRequest) error {
	t, err := p.verify(ctx, writeToken{"token", logout.Token, logout.Verified}, false)
	if err != nil {
		return err
	}
	c := t.Claims
	user, err := userOf(p.policy, c, logout.UserClaim)
	if err != nil {
		return err
	}

	req := WriteRequest{Target: ByPrepared, Scope: ScopeUser, Request: revocation.Request{Match: user, Cutoff: true}}
	if err := narrowToGrants(p.caller, c, &req.Request); err != nil {
		return err
	}
	p.requests = []WriteRequest{req}

	// The cutoff also covers the refresh token, if that names the same user.
	tokens := []*requestToken{t}
	if refresh := p.verifyRefreshToken(ctx, logout); refresh != nil {
		refreshUser, err := userOf(p.policy, refresh.Claims, logout.UserClaim)
		if err == nil && overlap(p.writer.node.Reach(user, c), p.writer.node.Reach(refreshUser, refresh.Claims)) {
			tokens = append(tokens, refresh)
		} else {
			p.handleForeignRefresh(c, refresh, logout.Scope)
		}
	}

	// Make the cutoff last as long as the tokens at hand, and revoke or exempt each. Refuse a token whose time of issue
	// is unknown, because a cutoff would then reject all later logins too.
	for _, t := range tokens {
		c := t.Claims
		if _, dated := p.policy.IssuedAt(c); !dated {
			return node.ErrLockout
		}
		extendToExpiryOf(&p.requests[0].Request, c)
		if logout.Scope == LogoutOtherDevices {
			p.exempt(t)
		} else {
			p.mustRevoke = append(p.mustRevoke, c)
			p.endJTI(c)
		}
		p.raiseCutoff(0, c, logout.Scope)
	}

	// A logout of the other devices cannot exempt a refresh token that it was not given. That token stays valid only if
	// the whole session is exempt, and the token has the session's id.
	session, sessionErr := p.policy.Session(c)
	p.mayRevokeOwnRefresh = logout.Scope == LogoutOtherDevices && logout.RefreshToken == "" && !t.refresh &&
		(sessionErr == nil && !p.isExempt(session) || p.writer.node.RefreshSurvives(c))
	return nil
}

// handleForeignRefresh handles a refresh token that does not name the same user as c, the request's token. It writes no
// cutoff for the refresh token's user, who may be somebody else, and makes the logout report an error. A logout
// everywhere still ends the refresh token's session.
func (p *logoutPlan) handleForeignRefresh(c *revocation.Claims, refresh *requestToken, scope LogoutScope) {
	if scope == LogoutEverywhere {
		p.lastSession, _ = p.policy.Session(c) // zero without a session
		p.lastSessionRequests = p.policy.LogoutSession(c, false)
		p.endSession(refresh)
	}
	p.incompleteErr = refusal.InField("refresh_token", refusal.Because(refusal.ErrIncomplete,
		"the refresh token does not name "+
			"the same user and issuer as the token, so the refresh tokens of other devices may stay valid: name a "+
			"claim that both have with --user-claim (user_claim in an issuers file), or add sub to both"))
}

// exempt adds the session of t, or else t itself, to the exemptions of the user's cutoff, p.requests[0]. If that is not
// possible, it adds a note instead.
func (p *logoutPlan) exempt(t *requestToken) {
	c := t.Claims
	exemptions, err := p.writer.logoutKeep(t)
	switch {
	case err != nil:
		p.notes = append(p.notes, exemptionIgnoredNote(refusal.Of(err).Message))
	case p.writer.isRevoked(Exemption{Kind: ExemptToken}, c):
		p.notes = append(p.notes, exemptionIgnoredNote(alreadyRevokedReason))
	default:
		if p.policy.SessionRepeats(c) {
			p.noteRepeatedSession("only the tokens of the request were exempted")
		}
		p.requests[0].Keep = append(p.requests[0].Keep, slices.DeleteFunc(exemptions, p.isExempt)...)
	}
}

// isExempt reports whether m is among the exemptions of the user's cutoff, p.requests[0].
func (p *logoutPlan) isExempt(m revocation.Match) bool {
	return slices.ContainsFunc(p.requests[0].Keep, func(k revocation.Match) bool { return sameMatch(k, m) })
}

// raiseCutoff moves the cutoff of p.requests[i] past c's iat, if the default cutoff would miss c. If the iat is too far
// ahead for that, the issuer's clock is fast and other tokens may escape too, so the logout reports an error instead.
func (p *logoutPlan) raiseCutoff(i int, c *revocation.Claims, scope LogoutScope) {
	wall, trusted := p.writer.checker.replica.Wall()
	issued, _ := p.policy.IssuedAt(c)

	// The default cutoff is now plus the issuer's clock skew, as configured or as seen. ahead is how far c's iat lies
	// beyond that.
	lead := p.writer.node.Lead(&p.requests[i].Request, writerIdentity(p.caller, false))
	switch ahead := issued - wall - max(lead, p.policy.Settings(c.Issuer()).Skew.Milliseconds()); {
	case ahead < 0, !trusted:
		// The default cutoff covers c, or the node refuses the cutoff anyway because it does not trust its clock.
	case ahead <= revocation.MaxRounding.Milliseconds() && issued < wall+revocation.MaxAhead.Milliseconds():
		p.requests[i].IssuedBefore = max(p.requests[i].IssuedBefore, issued+1)
	default:
		if scope != LogoutOtherDevices {
			p.endToken(c)
		}
		p.incompleteErr = refusal.Because(refusal.ErrIncomplete, datedAheadAdvice)
	}
}

// extendToExpiryOf makes the revocation r last until c has expired too. r.Token decides how long r lasts, so it becomes
// c if c expires later.
func extendToExpiryOf(r *revocation.Request, c *revocation.Claims) {
	expiry := func(c *revocation.Claims) int64 {
		if exp, ok := c.ExpiresAt(); ok {
			return exp
		}
		return math.MaxInt64
	}
	if r.Token == nil || expiry(c) > expiry(r.Token) {
		r.Token = c
	}
}

// overlap reports whether two lists have a match in common.
func overlap(a, b []revocation.Match) bool {
	return slices.ContainsFunc(a, func(x revocation.Match) bool {
		return slices.ContainsFunc(b, func(y revocation.Match) bool { return sameMatch(x, y) })
	})
}

// sameMatch reports whether two matches have the same claims with equivalent values ([admission.Alike]).
func sameMatch(a, b revocation.Match) bool {
	names := a.Names()
	return slices.Equal(names, b.Names()) && !slices.ContainsFunc(names, func(name string) bool {
		x, _ := a.Get(name)
		y, _ := b.Get(name)
		return !admission.Alike(name, x, y)
	})
}
