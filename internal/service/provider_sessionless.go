package service

import (
	"slices"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// noSessionClaim is the reserved claim that a check computes for a token that has iat and names no session.
const noSessionClaim = "token.nosession"

// The values of noSessionClaim: for short-lived access tokens, and for refresh tokens and long-lived tokens.
var briefSessionless, lastingSessionless = revocation.Bool(true), revocation.String("lasting")

// Sessionless narrows m to the tokens that name no session.
func Sessionless(m revocation.Match) (matches []revocation.Match) {
	for _, v := range []revocation.Value{briefSessionless, lastingSessionless} {
		if narrow, err := m.With(noSessionClaim, v); err == nil {
			matches = append(matches, narrow)
		}
	}
	return matches
}

// IsSessionless reports whether m is a result of [Sessionless].
func IsSessionless(m revocation.Match) bool {
	_, ok := m.Get(noSessionClaim)
	return ok
}

// spares reports whether m is for tokens without a session that the logout of a session must leave alone. That is all
// of them if the operator has stated which claim names the session, and the lasting ones if the issuer's logins are
// seen to name theirs. If no token has iat, m matches nothing, and must not make the logout look successful.
func (c *Checker) spares(m revocation.Match) bool {
	kind, ok := m.Get(noSessionClaim)
	if !ok {
		return false
	}
	names := c.issuersMatchedBy(m)
	stated := func(i *token.Issuer) bool { return i.SessionClaim != "" && slices.Contains(names, i.Name) }
	seen := c.node.AfterCutoff(m)
	return slices.ContainsFunc(c.IssuerSettings(), stated) ||
		seen.Sessions && kind == lastingSessionless || seen.Undated
}

// deleteMatches removes the matches for which del returns true. A request goes with its main match.
func (l *ProviderLogout) deleteMatches(del func(revocation.Match) bool) {
	for i, r := range slices.Backward(l.Requests) {
		if !del(r.Match) {
			l.Requests[i].Also = slices.DeleteFunc(r.Also, del)
			continue
		}
		l.Requests = slices.Delete(l.Requests, i, i+1)
		for event, end := range l.EventEndIndexes {
			if end > i {
				l.EventEndIndexes[event]--
			}
		}
	}
}
