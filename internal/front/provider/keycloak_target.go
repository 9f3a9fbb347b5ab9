package provider

import (
	"cmp"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
)

// target selects the tokens of a realm that were issued up to a time. Empty fields match all tokens.
type target struct {
	until                                int64 // the latest issue time to revoke, in Unix milliseconds
	user, username, session, client, jti string

	exemptSessions [revocation.MaxKeeps]string // sessions of the user that stay valid
	// inferred is true if session was found in the login events, and not named by the event itself. Such a session may
	// continue, so it is never revoked beyond until.
	inferred bool
}

// logout returns the revocations for a target.
func (t target) logout(issuer string, p *revocation.Policy, now int64) (service.ProviderLogout, error) {
	var matches []revocation.Match
	var err error
	find := func(who revocation.Who) {
		if t.client != "" {
			who.Client = revocation.String(t.client)
		}
		who.Issuer = issuerValue(p, issuer)
		place, failed := p.Find(who)
		matches = append(append(matches, place.Match), place.Also...)
		err = cmp.Or(err, failed)
	}
	one := func(claim, value string) {
		matches = make([]revocation.Match, 1)
		matches[0], err = matchOf(p, issuer, claim, value)
	}

	scope := service.ScopeUser
	switch {
	case t.jti != "":
		scope = service.ScopeToken
		one("jti", t.jti)
	case t.username != "":
		one("preferred_username", t.username)
	case t.session != "" && t.client == "" && !t.inferred:
		return sessionLogout(p, revocation.String(t.session), nil, t.until, now, issuer)
	case t.session != "":
		scope = service.ScopeSession
		find(revocation.Who{Session: revocation.String(t.session)})
	case t.user != "" && t.client == "":
		matches, err = userMatches(p, issuer, t.user)
	case t.user != "":
		find(revocation.Who{User: revocation.String(t.user)})
		// The issuer is configured with another user claim, but Keycloak's events name users by sub. Match sub too.
		if _, bySub := matches[0].Get("sub"); !bySub {
			sub, failed := revocation.NewMatch(map[string]revocation.Value{"sub": revocation.String(t.user)})
			err = cmp.Or(err, failed)
			find(revocation.Who{Match: sub})
		}
	case t.client != "":
		scope = service.ScopeDefault
		find(revocation.Who{})
	default:
		scope = service.ScopeDefault
		one("iss", issuer)
	}

	l := cutoffLogout(scope, t.until, now, matches...)
	for _, id := range t.exemptSessions {
		for i := 0; id != "" && i < len(l.Requests); i++ {
			r := &l.Requests[i]
			r.Exemptions = append(r.Exemptions, service.Exemption{Kind: service.ExemptSession, Value: id})
		}
	}
	return l, err
}
