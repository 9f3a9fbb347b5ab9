package service

import (
	"cmp"
	"fmt"

	"github.com/revokd/revokd/revocation"
)

// otherIssuer returns a note if r, the request for o, logs out or blocks a user and may miss a name of the issuer.
func (c *Checker) otherIssuer(o *WriteRequest, r *revocation.Request) []revocation.Note {
	policy := c.replica.Policy()
	iss, _ := r.Match.Get("iss")
	name, named := iss.AsString()
	if !named || len(policy.Issuers) < 2 || !endsUser(policy, o, r) {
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

// endsUser reports whether r, the request for o, is for all tokens of a user.
func endsUser(p *revocation.Policy, o *WriteRequest, r *revocation.Request) bool {
	_, byID := r.Match.Get("jti")
	_, byHash := r.Match.Get(revocation.TokenSHA256)
	return o.Scope == ScopeUser ||
		r.Token == nil && !byID && !byHash && !p.OneSession(r.Match) && (r.Cutoff || p.Single(r.Match))
}
