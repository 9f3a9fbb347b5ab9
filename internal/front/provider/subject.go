package provider

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// subject names a user (RFC 9493), or a session or a token (Shared Signals 1.0).
type subject struct {
	Format, Email, Iss, Sub, ID, JTI, URI string
	User, Session                         *subject
	Identifiers                           []subject // of the format aliases
}

var errSubject = refusal.Bad("sub_id", "not_allowed", "", "the user is named in a way that no access token has")

// speaksFor returns the issuers whose users the sender may log out.
func speaksFor(t *token.Report, p *revocation.Policy) []string {
	if len(t.Entry.LogoutFor) == 0 || p.Together {
		return []string{t.Issuer}
	}
	return t.Entry.LogoutFor
}

// findUser returns all matches that may mean a user, with each issuer that the sender may speak for.
func findUser(t *token.Report, s subject, p *revocation.Policy) (matches []revocation.Match, err error) {
	issuers, user, claims := speaksFor(t, p), "", []string(nil)
	switch s.Format {
	case "aliases":
		return findAliases(t, s.Identifiers, p)
	case "email":
		user, claims = s.Email, []string{"email"}
	case "account":
		user, claims = strings.TrimPrefix(s.URI, "acct:"), []string{"email"}
	case "opaque":
		user = s.ID
	case "iss_sub":
		if user = s.Sub; slices.Contains(issuers, s.Iss) {
			issuers = []string{s.Iss}
		} else if s.Iss != t.Issuer {
			return nil, errSubject
		}
	case "":
		return nil, refusal.Bad("sub_id", "missing", "", "an object with format")
	default:
		return nil, errSubject
	}
	spellings := []string{user}
	switch small := strings.ToLower(user); {
	case claims != nil && small != user: // providers ignore the case of addresses, and tokens often have small letters
		spellings = append(spellings, small)
	case claims == nil && isOktaID(user):
		claims = []string{"uid"}
	}
	for _, issuer := range issuers {
		for _, name := range spellings {
			more, err := userMatches(p, issuer, name, claims...)
			if err != nil {
				return nil, err
			}
			matches = append(matches, more...)
		}
	}
	return matches, nil
}

// isOktaID recognises the id of a user of Okta, whose access tokens have it in uid and the login in sub. With other
// providers, the same value in uid and in sub could mean two users.
func isOktaID(id string) bool { return strings.HasPrefix(id, "00u") }

// findAliases skips the names that no token can have, as long as one is left.
func findAliases(t *token.Report, aliases []subject, p *revocation.Policy) (matches []revocation.Match, err error) {
	for _, alias := range aliases {
		if more, err := findUser(t, alias, p); err == nil {
			matches = append(matches, more...)
		}
	}
	if len(matches) == 0 {
		return nil, errSubject
	}
	return matches, nil
}

// userMatches returns the matches for a user in the issuer's user claim, in sub, and in further claims. A provider
// does not know which claim the operator has chosen.
func userMatches(p *revocation.Policy, issuer, user string, claims ...string) ([]revocation.Match, error) {
	place, err := p.Find(revocation.Who{User: revocation.String(user), Issuer: issuerValue(p, issuer)})
	if err != nil {
		return nil, err
	}
	matches := append([]revocation.Match{place.Match}, place.Also...)
	for _, claim := range append([]string{"sub"}, claims...) {
		if _, there := place.Match.Get(claim); there {
			continue
		}
		m, err := matchOf(p, issuer, claim, user)
		if err != nil {
			return nil, err
		}
		matches = append(matches, m)
	}
	return matches, nil
}

// issuerValue returns the iss for a match. It is missing if all tokens belong together.
func issuerValue(p *revocation.Policy, issuer string) revocation.Value {
	if p.Together {
		return revocation.Value{}
	}
	return revocation.String(issuer)
}

// matchOf returns the match for one claim of an issuer's tokens.
func matchOf(p *revocation.Policy, issuer, claim, value string) (revocation.Match, error) {
	values := map[string]revocation.Value{claim: revocation.String(value)}
	if !p.Together {
		values["iss"] = revocation.String(issuer)
	}
	return revocation.NewMatch(values)
}
