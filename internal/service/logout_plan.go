package service

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// noteReasonUnknown is the kind of the note which says that an unknown reason was replaced by "logout".
const noteReasonUnknown = "reason_unknown"

// logoutPlan turns a [LogoutRequest] into orders.
type logoutPlan struct {
	writer *Writer
	by     *access.Caller
	policy *revocation.Policy

	orders  []WriteRequest       // at least one; if the first is refused, the logout has failed
	revoked []*revocation.Claims // the request's tokens that must not be active afterwards
	byID    bool
	notes   []revocation.Note
	err     error // why the logout fails even if all orders are stored
	// distinctAfter is the time, in Unix milliseconds, from which a login yields a token that differs from those
	// revoked by their hash. It is 0 if no token was revoked by hash.
	distinctAfter int64
	// endsRefresh is set if a logout of the other devices may revoke this device's refresh token too.
	endsRefresh bool

	session    revocation.Match     // of the token that endSession has handled last
	sessionEnd []revocation.Request // what ends that session
}

func (w *Writer) planLogout(ctx context.Context, by *access.Caller, l *LogoutRequest) *logoutPlan {
	p := &logoutPlan{writer: w, by: by, policy: w.node.Policy()}
	switch {
	case l.Err != nil:
		p.orders = []WriteRequest{{Target: ByToken, Err: l.Err}}
	case l.Who != nil:
		o := userByID(p.policy, l)
		p.orders, p.byID = []WriteRequest{o}, true
		if o.Err == nil {
			p.endSession(p.refreshToken(ctx, l))
		}
	case l.Scope == LogoutSession:
		t, err := p.verify(ctx, "token", l.Token, false)
		if err != nil {
			p.orders = []WriteRequest{{Target: ByToken, Err: err}}
		}
		p.endSession(t)
		if t != nil && !t.refresh && l.RefreshToken == "" && w.node.RefreshSurvives(t.Claims) {
			p.notes = append(p.notes, revocation.Note{
				Kind: revocation.NoteNeedsRefreshToken,
				Message: "the refresh token of this login may stay valid: pass it to the logout, " +
					"or give all tokens of a login the same random session id",
			})
		}
		p.endSession(p.refreshToken(ctx, l))
	default:
		if err := p.endUser(ctx, l); err != nil {
			p.orders = []WriteRequest{{Target: ByToken, Scope: ScopeUser, Err: err}}
		}
	}
	reason := cmp.Or(l.Reason, revocation.ReasonLogout)
	if int(reason) >= len(revocation.Reasons()) {
		reason = revocation.ReasonLogout
		p.notes = append(p.notes, revocation.Note{
			Kind: noteReasonUnknown, Message: `the reason is not one of the list, so "logout" was recorded`,
		})
	}
	for i := range p.orders {
		p.orders[i].Reason, p.orders[i].Comment = reason, l.Comment
	}
	return p
}

// presented is a token of the request. Its signature is valid, but it may have expired.
type presented struct {
	*revocation.Claims
	raw     string
	refresh bool // the caller or the token says that it is a refresh token
}

func (p *logoutPlan) verify(ctx context.Context, field, raw string, refresh bool) (*presented, error) {
	t, err := p.writer.checker.verifyToWrite(ctx, field, raw, awaitRefetch)
	if t == nil {
		return nil, err
	}
	refresh = refresh || t.Claims.IsRefresh()
	p.writer.node.SawAs(t.Claims, refresh)
	return &presented{t.Claims, raw, refresh}, nil
}

// refreshToken returns the request's refresh token, or nil. One that cannot be verified fails the call, but does not
// stop the rest of the logout.
func (p *logoutPlan) refreshToken(ctx context.Context, l *LogoutRequest) *presented {
	if l.RefreshToken == "" {
		return nil
	}
	t, err := p.verify(ctx, "refresh_token", l.RefreshToken, true)
	if err != nil {
		p.err = refusal.Because(err, "this concerns the refresh token, and the rest of the logout was stored. Pass a "+
			"refresh token only if it is a JWT that the node can verify")
	}
	return t
}

// endUser plans the cutoff for the user of the request's token. After an error nothing is to be revoked.
func (p *logoutPlan) endUser(ctx context.Context, l *LogoutRequest) error {
	t, err := p.verify(ctx, "token", l.Token, false)
	if err != nil {
		return err
	}
	c := t.Claims
	user, err := userOf(p.policy, c, l.UserClaim)
	if err != nil {
		return err
	}
	o := WriteRequest{Target: ByLogout, Scope: ScopeUser, Request: revocation.Request{Match: user, Cutoff: true}}
	if err := narrow(p.by, c, &o.Request); err != nil {
		return err
	}
	p.orders = []WriteRequest{o}
	tokens := []*revocation.Claims{c}
	if refresh := p.refreshToken(ctx, l); refresh != nil {
		if its, err := userOf(p.policy, refresh.Claims, l.UserClaim); err == nil && sameMatch(its, user) {
			tokens = append(tokens, refresh.Claims)
		} else {
			p.foreign(c, refresh, l.Scope)
		}
	}
	for _, c := range tokens {
		if _, dated := p.policy.IssuedAt(c); !dated {
			return &node.LockoutError{}
		}
		outlast(&p.orders[0].Request, c)
		if l.Scope == LogoutOtherDevices {
			p.exempt(c)
		} else {
			p.revoked = append(p.revoked, c)
		}
		p.raiseCutoff(0, c, l.Scope)
	}

	// Only the exemption of a whole session reaches a refresh token that the request lacks.
	session, noSession := p.policy.Session(c)
	p.endsRefresh = l.Scope == LogoutOtherDevices && l.RefreshToken == "" && !t.refresh &&
		(noSession == nil && !p.exempts(session) || p.writer.node.RefreshSurvives(c))
	return nil
}

// foreign handles a refresh token that does not name the same user as c, the request's token. The logout reports an
// error, and writes no cutoff for the refresh token's user, who may be somebody else.
func (p *logoutPlan) foreign(c *revocation.Claims, refresh *presented, scope LogoutScope) {
	if scope == LogoutEverywhere {
		p.session, _ = p.policy.Session(c) // zero without a session
		p.sessionEnd = p.policy.LogoutSession(c, false)
		p.endSession(refresh)
	}
	p.err = refusal.InField("refresh_token", refusal.Because(refusal.ErrIncomplete, "the refresh token does not name "+
		"the same user and issuer as the token, so the refresh tokens of other devices may stay valid: name a claim "+
		"that both have with --user-claim (user_claim in an issuers file), or add sub to both"))
}

// exempt exempts a token's session, or the token, from the cutoff.
func (p *logoutPlan) exempt(c *revocation.Claims) {
	kept, err := p.policy.LogoutKeep(c)
	switch {
	case err != nil:
		p.notes = append(p.notes, keepIgnored(refusal.Of(err).Message))
	case p.writer.revoked(Keep{Kind: KeepToken}, c):
		p.notes = append(p.notes, keepIgnored(alreadyRevoked))
	default:
		if p.policy.SessionRepeats(c) {
			p.noteRepeated("only the tokens of the request were exempted")
		}
		p.orders[0].Keep = append(p.orders[0].Keep, slices.DeleteFunc(kept, p.exempts)...)
	}
}

// exempts reports whether the cutoff has the exemption m.
func (p *logoutPlan) exempts(m revocation.Match) bool {
	return slices.ContainsFunc(p.orders[0].Keep, func(k revocation.Match) bool { return sameMatch(k, m) })
}

// raiseCutoff moves the cutoff of order i past c's iat, if the default cutoff would miss c. If the iat is too far ahead to be
// due to rounding, the issuer's clock is fast and other tokens may escape too, so the logout reports an error instead.
func (p *logoutPlan) raiseCutoff(i int, c *revocation.Claims, scope LogoutScope) {
	wall, believed := p.writer.checker.replica.Wall()
	issued, _ := p.policy.IssuedAt(c)
	switch ahead := issued - wall - p.policy.Settings(c.Issuer()).Skew.Milliseconds(); {
	case ahead < 0, !believed: // without a trusted clock the node refuses the cutoff
	case ahead <= revocation.MaxRounding.Milliseconds() && issued < wall+revocation.MaxAhead.Milliseconds():
		p.orders[i].IssuedBefore = max(p.orders[i].IssuedBefore, issued+1)
	default:
		if scope != LogoutOtherDevices {
			p.endToken(c)
		}
		p.err = refusal.Because(refusal.ErrIncomplete, "a token of the request is dated ahead of the node's clock, so "+
			"the user's newest tokens may stay valid: correct the clocks, or set skew in an issuers file; for tokens "+
			"without iat, correct --token-lifetime")
	}
}

// outlast sets r.Token to c if c expires later, so that the revocation lasts until both tokens have expired.
func outlast(r *revocation.Request, c *revocation.Claims) {
	end := func(c *revocation.Claims) int64 {
		if exp, ok := c.ExpiresAt(); ok {
			return exp
		}
		return math.MaxInt64
	}
	if r.Token == nil || end(c) > end(r.Token) {
		r.Token = c
	}
}

// sameMatch reports whether two matches have the same claims, with values that are [admission.Alike].
func sameMatch(a, b revocation.Match) bool {
	names := a.Names()
	return slices.Equal(names, b.Names()) && !slices.ContainsFunc(names, func(name string) bool {
		x, _ := a.Get(name)
		y, _ := b.Get(name)
		return !admission.Alike(name, x, y)
	})
}
