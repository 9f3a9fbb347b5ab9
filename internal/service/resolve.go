package service

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// MaxComment is the largest size of a comment in bytes.
const MaxComment = 256

// Resolve validates an order and converts it into a request for the node, within the caller's grants.
func (w *Writer) Resolve(ctx context.Context, by *access.Caller, o *WriteRequest) (revocation.Request, error) {
	return w.resolveOrder(ctx, by, o, awaitRefetch)
}

func (w *Writer) resolveOrder(
	ctx context.Context, by *access.Caller, o *WriteRequest, how refetch,
) (r revocation.Request, err error) {
	r = o.Request
	switch {
	case o.Err != nil:
		err = o.Err
	case len(o.Comment) > MaxComment:
		err = refusal.Bad("comment", "too_large", "string", "at most 256 bytes")
	case !utf8.ValidString(o.Comment):
		err = refusal.Bad("comment", "malformed", "string", "valid UTF-8")
	case len(o.Keeps) > revocation.MaxKeeps:
		err = refusal.Bad("keeps", "too_large", "array", "at most 8")
	case o.Target == ByLogout, o.Target == ByRecords:
	case o.Target == ByToken:
		err = w.byToken(ctx, by, o, how, &r)
	case o.Target != ByMatch && o.Target != ByWho:
		err = refusal.Bad("token", "missing", "", "a token, a match or who")
	case o.Scope != ScopeDefault:
		err = refusal.Bad("scope", "conflict", "", "only with a token: a match already says what it covers")
	case o.Target == ByMatch:
		err = w.byMatch(by, &r)
	default:
		err = w.byWho(by, *o.Who, &r)
	}
	for i := 0; i < len(o.Keeps) && err == nil; i++ {
		err = w.keep(ctx, o.Keeps[i], &r)
	}
	if by != nil && !by.Admin {
		r.Match = by.Respell(r.Match)
		for i := range r.Also {
			r.Also[i] = by.Respell(r.Also[i])
		}
		if i := slices.IndexFunc(by.Grants, r.Match.Contains); i >= 0 {
			r.Within = by.Grants[i]
		}
		if err == nil {
			err = confine(o, &r)
		}
	}
	if r.Action == revocation.Revoke || r.Action == revocation.Block {
		if note, ok := w.checker.unknownKey(r.Match); ok {
			r.Notes = append(r.Notes, note)
		}
		r.Notes = append(r.Notes, w.checker.otherIssuer(o, &r)...)
	}
	return r, err
}

func (w *Writer) byMatch(by *access.Caller, r *revocation.Request) error {
	if _, ok := r.Match.Get("iss"); ok {
		return nil
	}
	iss, err := w.onlyIssuer(by)
	if err == nil && iss.Kind() != revocation.KindMissing {
		r.Match, err = r.Match.With("iss", iss)
	}
	return err
}

func (w *Writer) byWho(by *access.Caller, who revocation.Who, r *revocation.Request) (err error) {
	if who.Issuer.Kind() == revocation.KindMissing {
		if who.Issuer, err = w.onlyIssuer(by); err != nil {
			return err
		}
	}
	place, err := w.node.Policy().Find(who)
	r.Match, r.Also = place.Match, place.Also
	return err
}

// onlyIssuer returns the issuer for an order that names none. That is the issuer to which the caller's grants are
// limited, if there is one. Otherwise it is the zero Value if the policy treats all issuers as one or the caller may
// write for every issuer. Otherwise it is the only configured issuer, by one of its names; several are an error.
func (w *Writer) onlyIssuer(by *access.Caller) (revocation.Value, error) {
	policy := w.node.Policy()
	admin := by != nil && by.Role == pki.RoleAdmin
	if iss, ok := by.GrantedIssuer(); ok && !admin {
		return iss, nil
	}
	if policy.Together || w.cfg.AnyIssuer || admin {
		return revocation.Value{}, nil
	}
	names := policy.IssuerNames()
	if len(names) > 0 && !slices.ContainsFunc(names, isPattern) && len(policy.OtherNames(names[0])) == len(names)-1 {
		return revocation.String(names[0]), nil
	}
	for i, name := range names {
		names[i] = strconv.Quote(name)
	}
	if more := len(names) - maxIssuers; more > 0 { // clients limit the size of an error
		names = append(names[:maxIssuers], "and "+strconv.Itoa(more)+" more")
	}
	return revocation.Value{}, refusal.Because(refusal.ErrAnyIssuer, "one of "+strings.Join(names, ", "))
}

// byToken fills in the request for a token. An expired token can still revoke its session or its user. If only the
// token itself is to be revoked, the node answers already_expired.
func (w *Writer) byToken(ctx context.Context, by *access.Caller, o *WriteRequest, how refetch, r *revocation.Request) error {
	t, err := w.checker.verifyToWrite(ctx, "token", o.Token, how)
	if errors.Is(err, token.ErrKind) {
		return w.byLogoutToken(ctx, by, o, r)
	}
	if t == nil {
		return err
	}
	claims, policy := t.Claims, w.node.Policy()
	w.node.Saw(claims)
	r.Token = claims
	switch o.Scope {
	case ScopeSession:
		r.Match, err = policy.Session(claims)
		if policy.SessionRepeats(claims) {
			r.Notes = append(r.Notes, repeatedSession("this may reject later logins too, until revokd withdraw"))
		}
	case ScopeUser:
		if _, dated := policy.IssuedAt(claims); !dated && r.Below == nil {
			return &node.LockoutError{}
		}
		r.Match, err = policy.User(claims)
		r.Cutoff = r.Below == nil
	default:
		err = w.oneToken(claims, o, r)
	}
	if err != nil {
		return err
	}
	return narrow(by, claims, r)
}

// oneToken fills in the request that revokes only this token. The revocation lasts until the token's exp. Without an
// exp, or with a very distant one, it gets the default TTL, which is based on the maximum token lifetime.
func (w *Writer) oneToken(c *revocation.Claims, o *WriteRequest, r *revocation.Request) error {
	const wider = "only with a scope wider than the token"
	policy, now := w.node.Policy(), w.node.Now()
	exp, ends := c.ExpiresAt()
	ends = ends && exp < now+(policy.Ceiling-time.Minute).Milliseconds()
	if ends && r.ExpiresAt == 0 {
		r.ExpiresAt = exp
	}
	switch {
	case r.Below != nil:
		return refusal.Bad("below", "conflict", "", wider)
	case r.IssuedBefore != 0:
		return refusal.Bad("issued_before", "conflict", "", wider)
	case len(o.Keeps) > 0:
		return refusal.Bad("keep", "conflict", "", wider)
	case ends && r.ExpiresAt < exp:
		return refusal.Bad("expires_at", "out_of_range", "time", "not before the token's exp")
	case !ends && r.ExpiresAt != 0 && r.ExpiresAt < now+policy.Settings(c.Issuer()).MaxTokenLifetime.Milliseconds():
		const limit = "not before the token is as old as tokens get: leave it out"
		return refusal.Bad("expires_at", "out_of_range", "time", limit)
	case !ends && r.ExpiresAt != 0:
		r.ExpiresAt = max(r.ExpiresAt, now+policy.Settings(c.Issuer()).Retained().MaxTokenLifetime.Milliseconds())
	}
	place, err := policy.Token(c)
	r.Match, r.Also = place.Match, place.Also
	return err
}

// byLogoutToken fills in the request for a logout token that an identity provider has sent to the caller.
func (w *Writer) byLogoutToken(ctx context.Context, by *access.Caller, o *WriteRequest, r *revocation.Request) error {
	l, err := w.checker.ReadLogout(ctx, o.Token, w.cfg.LogoutToken)
	switch {
	case err != nil:
		return refusal.InField("token", err)
	case r.Below != nil || r.IssuedBefore != 0 || r.ExpiresAt != 0 || len(o.Keeps) > 0 || o.Scope != ScopeDefault:
		const limit = "a logout token already says what it revokes, so scope, times and exemptions (keeps) are not allowed"
		return refusal.Bad("token", "conflict", "", limit)
	case l.Ahead:
		return ErrAhead
	}
	*r, o.Scope = l.Requests[0].Request, l.Requests[0].Scope
	if o.Reason != 0 {
		r.Reason = o.Reason
	}
	return narrow(by, l.Claims, r)
}

// narrow restricts the request for a token to the caller's grants.
func narrow(by *access.Caller, claims *revocation.Claims, r *revocation.Request) (err error) {
	if by == nil {
		return nil
	}
	for i := range r.Also {
		if m, err := by.Narrow(r.Also[i], claims.Find); err == nil {
			r.Also[i] = m // on error (too many claims) the old match stays, which names only this token anyway
		}
	}
	r.Match, err = by.Narrow(r.Match, claims.Find)
	return err
}
