package service

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/token"
)

// MaxCommentBytes is the largest size of [WriteRequest.Comment].
const MaxCommentBytes = 256

// Resolve validates a write request and converts it into a request for the node, within the caller's grants. It
// verifies the tokens, and turns the target and the exemptions into matches.
func (w *Writer) Resolve(ctx context.Context, by *access.Caller, req *WriteRequest) (revocation.Request, error) {
	return w.resolveOne(ctx, by, req, awaitRefetch)
}

// resolveOne implements [Writer.Resolve]. mode says whether a token with a wrong signature waits for the issuer's keys
// to be refetched.
func (w *Writer) resolveOne(
	ctx context.Context, by *access.Caller, req *WriteRequest, mode refetchMode,
) (resolved revocation.Request, err error) {
	// Validate the request, and find the match for its target.
	resolved = req.Request
	switch {
	case req.Err != nil:
		err = req.Err
	case len(req.Comment) > MaxCommentBytes:
		err = refusal.Bad("comment", "too_large", "string", "at most 256 bytes")
	case !utf8.ValidString(req.Comment):
		err = refusal.Bad("comment", "malformed", "string", "valid UTF-8")
	case len(req.Exemptions) > revocation.MaxKeeps:
		err = refusal.Bad("keeps", "too_large", "array", "at most 8")
	case req.Target == ByPrepared, req.Target == ByRecords: // req.Request is ready to use
	case req.Target == ByToken:
		err = w.resolveToken(ctx, by, req, mode, &resolved)
	case req.Target != ByMatch && req.Target != ByWho:
		err = refusal.Bad("token", "missing", "", "a token, a match or who")
	case req.Scope != ScopeDefault:
		err = refusal.Bad("scope", "conflict", "", "only with a token: a match already says what it covers")
	case req.Target == ByMatch:
		resolved.Exact = req.Who == nil // a logout by the caller's user claim has both
		err = w.resolveMatch(by, &resolved)
	default:
		err = w.resolveWho(by, *req.Who, &resolved)
	}

	for i := 0; i < len(req.Exemptions) && err == nil; i++ {
		err = w.addExemption(ctx, req.Exemptions[i], &resolved)
	}

	// Express the matches in the equivalent forms that the caller's grants use (1 or "1"), and find the grant that
	// covers the request.
	if by != nil && !by.Admin {
		resolved.Match = by.Respell(resolved.Match)
		for i := range resolved.Also {
			resolved.Also[i] = by.Respell(resolved.Also[i])
		}
		if i := slices.IndexFunc(by.Grants, resolved.Match.Contains); i >= 0 {
			resolved.Within = by.Grants[i]
		}
		if err == nil {
			err = confineAttachment(req, &resolved)
		}
	}

	// Warn of a revocation that may not reach the tokens it is meant for.
	if resolved.Action == revocation.Revoke || resolved.Action == revocation.Block {
		if note, ok := w.checker.unknownKeyNote(resolved.Match); ok {
			resolved.Notes = append(resolved.Notes, note)
		}
		resolved.Notes = append(resolved.Notes, w.checker.otherIssuerNotes(req, &resolved)...)
	}
	return resolved, err
}

// resolveMatch adds the default issuer to a match that names none.
func (w *Writer) resolveMatch(by *access.Caller, resolved *revocation.Request) error {
	if _, ok := resolved.Match.Get("iss"); ok {
		return nil
	}
	iss, err := w.defaultIssuer(by)
	if err == nil && iss.Kind() != revocation.KindMissing {
		resolved.Match, err = resolved.Match.With("iss", iss)
	}
	return err
}

// resolveWho fills in the matches for the ids in who.
func (w *Writer) resolveWho(by *access.Caller, who revocation.Who, resolved *revocation.Request) (err error) {
	if who.Issuer.Kind() == revocation.KindMissing {
		if who.Issuer, err = w.defaultIssuer(by); err != nil {
			return err
		}
	}
	place, err := w.node.Policy().Find(who)
	resolved.Match, resolved.Also = place.Match, place.Also
	return err
}

// defaultIssuer returns the issuer for a write request that names none. It is the first of these that applies:
//   - the issuer to which the caller's grants are limited, unless the caller is an admin;
//   - the zero Value, if the policy treats all issuers as one or the caller may write for every issuer;
//   - the only configured issuer, by one of its names.
//
// Otherwise it returns an error that lists the issuers.
func (w *Writer) defaultIssuer(by *access.Caller) (revocation.Value, error) {
	policy := w.node.Policy()
	admin := by != nil && by.Role == pki.RoleAdmin
	if iss, ok := by.GrantedIssuer(); ok && !admin {
		return iss, nil
	}
	if policy.Together || w.cfg.AllowAnyIssuer || admin {
		return revocation.Value{}, nil
	}

	names := policy.IssuerNames()
	// There is only one issuer if all other configured names are aliases of the first.
	if len(names) > 0 && !slices.ContainsFunc(names, isIssuerPattern) &&
		len(policy.OtherNames(names[0])) == len(names)-1 {
		return revocation.String(names[0]), nil
	}

	for i, name := range names {
		names[i] = strconv.Quote(name)
	}
	if more := len(names) - maxListedIssuers; more > 0 { // clients limit the size of an error
		names = append(names[:maxListedIssuers], "and "+strconv.Itoa(more)+" more")
	}
	return revocation.Value{}, refusal.Because(refusal.ErrAnyIssuer, "one of "+strings.Join(names, ", "))
}

// resolveToken verifies req.Token, and fills in resolved to revoke that token, its session or its user. An expired
// token is no error: it can still revoke its session or user, and for the token alone the node answers already_expired.
func (w *Writer) resolveToken(
	ctx context.Context, by *access.Caller, req *WriteRequest, mode refetchMode, resolved *revocation.Request,
) error {
	t, err := w.checker.verifyFor(ctx, by, writeToken{"token", req.Token, req.Verified}, mode)
	if errors.Is(err, token.ErrKind) { // it may be the logout token of an identity provider
		return w.resolveLogoutToken(ctx, by, req, resolved)
	}
	if t == nil {
		return err
	}

	claims := t.Claims
	policy := w.node.Policy()
	if t.KeyErr == nil || !req.Pasted {
		w.saw(by, t, 0)
	}
	resolved.Token = claims

	switch req.Scope {
	case ScopeSession:
		resolved.Match, err = policy.Session(claims)
		if policy.SessionRepeats(claims) {
			resolved.Notes = append(resolved.Notes,
				repeatedSessionNote("this may reject later logins too, until revokd withdraw"))
		}
	case ScopeUser:
		if _, dated := policy.IssuedAt(claims); !dated && resolved.Below == nil {
			return node.ErrLockout
		}
		resolved.Match, err = policy.User(claims)
		resolved.Cutoff = resolved.Below == nil
	default:
		err = w.resolveSingleToken(claims, req, resolved)
	}
	if err != nil {
		return err
	}
	err = narrowToGrants(by, claims, resolved)
	return cmp.Or(err, confineStated(by, resolved, t.KeyErr))
}

// resolveSingleToken fills in the request that revokes only this token. The revocation lasts until the token's exp.
// Without an exp, or with a very distant one, it gets the default TTL, which is based on the maximum token lifetime.
func (w *Writer) resolveSingleToken(c *revocation.Claims, req *WriteRequest, resolved *revocation.Request) error {
	const wider = "only with a scope wider than the token"
	policy, now := w.node.Policy(), w.node.Now()

	exp, usesExp := c.ExpiresAt()
	usesExp = usesExp && exp < now+(policy.Ceiling-time.Minute).Milliseconds()
	if usesExp && resolved.ExpiresAt == 0 {
		resolved.ExpiresAt = exp
	}

	// Refuse what makes no sense for one token, and an expiry after which the token would be valid again.
	switch {
	case resolved.Below != nil:
		return refusal.Bad("below", "conflict", "", wider)
	case resolved.IssuedBefore != 0:
		return refusal.Bad("issued_before", "conflict", "", wider)
	case len(req.Exemptions) > 0:
		return refusal.Bad("keep", "conflict", "", wider)
	case usesExp && resolved.ExpiresAt < exp:
		return refusal.Bad("expires_at", "out_of_range", "time", "not before the token's exp")
	case !usesExp && resolved.ExpiresAt != 0 &&
		resolved.ExpiresAt < now+policy.Settings(c.Issuer()).MaxTokenLifetime.Milliseconds():
		const limit = "not before the token is as old as tokens get: leave it out"
		return refusal.Bad("expires_at", "out_of_range", "time", limit)
	case !usesExp && resolved.ExpiresAt != 0:
		resolved.ExpiresAt = max(resolved.ExpiresAt,
			now+policy.Settings(c.Issuer()).Retained().MaxTokenLifetime.Milliseconds())
	}

	place, err := policy.Token(c)
	resolved.Match, resolved.Also = place.Match, place.Also
	return err
}

// resolveLogoutToken fills in the request for a logout token that an identity provider has sent to the caller.
func (w *Writer) resolveLogoutToken(
	ctx context.Context, by *access.Caller, req *WriteRequest, resolved *revocation.Request,
) error {
	logout, err := w.checker.ReadLogout(ctx, req.Token, w.cfg.ReadLogoutToken)
	switch {
	case errors.Is(err, token.ErrKeyless): // the caller has marked it as verified, so that is no advice
		return errors.Join(refusal.ErrLogoutTokenKey, err)
	case err != nil:
		return refusal.InField("token", err)
	case resolved.Below != nil || resolved.IssuedBefore != 0 || resolved.ExpiresAt != 0 ||
		len(req.Exemptions) > 0 || req.Scope != ScopeDefault:
		const limit = "a logout token already says what it revokes, " +
			"so scope, times and exemptions (keeps) are not allowed"
		return refusal.Bad("token", "conflict", "", limit)
	case logout.ClockAhead:
		return ErrClockAhead
	}

	*resolved = logout.Requests[0].Request
	req.Scope, req.Origin = logout.Requests[0].Scope, logout.Claims
	if req.Reason != 0 {
		resolved.Reason = req.Reason
	}
	return narrowToGrants(by, logout.Claims, resolved)
}

// narrowToGrants restricts the request for a token to the caller's grants. For example, if the caller is limited to one
// tenant, it adds the token's tenant to the matches.
func narrowToGrants(by *access.Caller, claims *revocation.Claims, r *revocation.Request) (err error) {
	if by == nil {
		return nil
	}
	for i := range r.Also {
		if m, err := by.Narrow(r.Also[i], claims.Find); err == nil {
			r.Also[i] = m // if Narrow fails (too many claims), the match stays: it names only this token anyway
		}
	}
	r.Match, err = by.Narrow(r.Match, claims.Find)
	return err
}
