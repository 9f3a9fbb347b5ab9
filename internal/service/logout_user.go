package service

import (
	"errors"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// userOf returns the match for all tokens of the same user as c. claim is the claim that names the user, if the caller
// has chosen one ([LogoutRequest.UserClaim]).
func userOf(p *revocation.Policy, c *revocation.Claims, claim string) (revocation.Match, error) {
	if usesNodeUserClaim(p, c.Issuer(), claim) {
		m, err := p.User(c)
		if e, ok := errors.AsType[*revocation.FieldError](err); ok {
			err = noUserError(e.Field, e.Kind, e.ValueKind)
		}
		return m, err
	}

	values := map[string]revocation.Value{claim: c.Lookup(claim)}
	if !p.Together {
		values["iss"] = revocation.String(c.Issuer())
	}
	switch v := c.Lookup(claim); {
	case len(claim) > revocation.MaxNameBytes:
		return revocation.Match{}, refusal.Bad("user_claim", "too_large", "string", "the name of a claim")
	case v.Kind() == revocation.KindMissing, v == revocation.String(""):
		return revocation.Match{}, noUserError(claim, "missing", "")
	case v.Kind() != revocation.KindString && v.Kind() != revocation.KindInt:
		return revocation.Match{}, noUserError(claim, "malformed", v.Kind().String())
	}
	return revocation.NewMatch(values)
}

// noUserError returns the refusal of a token whose user claim is missing or is neither a string nor an integer.
func noUserError(claim, kind, valueKind string) error {
	return refusal.Bad(claim, kind, valueKind,
		"the token names no user by a string of at most 512 bytes or an integer: name the claim with "+
			"--user-claim (user_claim in an issuers file), or a member of an object as in --user-claim /sub/id")
}

// usesNodeUserClaim reports whether the node's settings, rather than the caller's claim, identify the user. They do if
// claim is empty, or if the configured user claim is a path inside it, as /sub/id is inside sub.
func usesNodeUserClaim(p *revocation.Policy, issuer, claim string) bool {
	return claim == "" || strings.HasPrefix(p.Settings(issuer).UserClaim, "/"+claim+"/")
}

// logoutByUserID returns the write request for a logout by user id. It sets Err if the logout would revoke more or less
// than one user's tokens.
func logoutByUserID(p *revocation.Policy, logout *LogoutRequest) WriteRequest {
	who := *logout.Who
	req := WriteRequest{Target: ByWho, Who: &who, Request: revocation.Request{Cutoff: true}}
	issuer, named := who.Issuer.AsString()
	if names := p.IssuerNames(); !named && len(names) == 1 {
		issuer = names[0]
	}

	switch {
	case logout.Scope != LogoutEverywhere:
		req.Err = refusal.Bad("scope", "conflict", "",
			"a user id can only be logged out everywhere: other scopes need a token")
	case who.User.Kind() == revocation.KindMissing:
		req.Err = refusal.Bad("who.user", "missing", "string", "must not be empty")
	case who.Session.Kind() != revocation.KindMissing:
		req.Err = refusal.Bad("who.session", "conflict", "",
			"a logout by user id revokes all sessions: use Revoke for one")
	case !usesNodeUserClaim(p, issuer, logout.UserClaim):
		// The caller has named the claim, so match on that claim instead of the node's user claim.
		who.Match, req.Err = who.Match.With(logout.UserClaim, who.User)
		who.User = revocation.Value{}
		// who.User is now the zero Value. If client and tenant are unset too, a plain match is enough.
		if req.Err == nil && who.Client == who.User && who.Tenant == who.User {
			req.Target, req.Who = ByMatch, logout.Who // the audit log still files it under the user
			req.Match = who.Match
			if named {
				req.Match, req.Err = req.Match.With("iss", who.Issuer)
			}
		}
	}
	return req
}
