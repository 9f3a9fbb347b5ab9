package service

import (
	"cmp"
	"fmt"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// otherIssuerNotes returns a note if a write logs out or blocks a user, and may miss that user's tokens from a related
// issuer: one with the same key or the same users. resolved is the result of resolving req.
func (c *Checker) otherIssuerNotes(req *WriteRequest, resolved *revocation.Request) []revocation.Note {
	policy := c.replica.Policy()
	iss, _ := resolved.Match.Get("iss")
	name, named := iss.AsString()
	if !named || len(policy.Issuers) < 2 || !coversWholeUser(policy, req, resolved) {
		return nil
	}

	name, _ = policy.KnownIssuer(name)
	note := func(other, why string) []revocation.Note {
		text := fmt.Sprintf("the user's tokens of the other issuer %q may stay valid. %s", other, why)
		return []revocation.Note{{Kind: revocation.NoteOtherIssuer, Message: text}}
	}

	if others := c.verifier.SameKeys(name); len(others) > 0 {
		return note(others[0], "It has the same key: in the issuers file, give both entries the same user_pool if "+
			"they have the same users, and otherwise different ones")
	}

	pool := policy.Settings(name).UserPool
	for other, s := range policy.Issuers {
		if s.UserPool != pool && settings.Fold(s.UserPool) == settings.Fold(pool) {
			return note(other, "Its user_pool differs only in case or spaces: in the issuers file, "+
				health.NearNames.Remedy)
		}
	}

	for _, other := range policy.OtherNames(name) {
		a, b := policy.Settings(name), policy.Settings(other)
		differ := cmp.Or(a.UserClaim, "sub") != cmp.Or(b.UserClaim, "sub") || a.ActorClaim != b.ActorClaim
		if differ && (a.UserPool == "" || b.UserPool == "") {
			return note(other, "It has the same users, but another user_claim or actor_claim: in the issuers file, "+
				"give both entries the same claims or, if both user claims hold the same id, the same user_pool")
		}
	}
	return nil
}

// coversWholeUser reports whether a write is for all tokens of a user. resolved is the result of resolving req.
func coversWholeUser(p *revocation.Policy, req *WriteRequest, resolved *revocation.Request) bool {
	_, byID := resolved.Match.Get("jti")
	_, byHash := resolved.Match.Get(revocation.TokenSHA256)
	return req.Scope == ScopeUser ||
		resolved.Token == nil && !byID && !byHash && !p.OneSession(resolved.Match) &&
			(resolved.Cutoff || p.Single(resolved.Match))
}
