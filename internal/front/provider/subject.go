package provider

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// subject names a user (RFC 9493), or a session or a token (Shared Signals 1.0).
type subject struct {
	Format, Email, Iss, Sub, ID, JTI, URI string
	User, Session                         *subject
	// If Format is "aliases", Identifiers lists several names of the same subject.
	Identifiers []subject
}

var errUnusableSubject = refusal.Bad("sub_id", "not_allowed", "", "the user is named in a way that no access token has")

// permittedIssuers returns the issuers whose users the sender may log out.
func permittedIssuers(t *token.Report, p *revocation.Policy) []string {
	if len(t.Entry.LogoutFor) == 0 || p.Together {
		return []string{t.Issuer}
	}
	return t.Entry.LogoutFor
}

// subjectMatches returns the matches that select the tokens of the user s. There is one for each claim that may hold
// the user's id, under each of the [permittedIssuers] of the message t.
func subjectMatches(t *token.Report, s subject, p *revocation.Policy) (matches []revocation.Match, err error) {
	issuers := permittedIssuers(t, p)
	user := ""
	var claims []string
	switch s.Format {
	case "aliases":
		return aliasMatches(t, s.Identifiers, p)
	case "email":
		user = s.Email
		claims = []string{"email"}
	case "account":
		user = strings.TrimPrefix(s.URI, "acct:")
		claims = []string{"email"}
	case "opaque":
		user = s.ID
	case "iss_sub":
		user = s.Sub
		if slices.Contains(issuers, s.Iss) {
			issuers = []string{s.Iss}
		} else if s.Iss != t.Issuer {
			return nil, errUnusableSubject
		}
	case "":
		return nil, refusal.Bad("sub_id", "missing", "", "an object with format")
	default:
		return nil, errUnusableSubject
	}

	spellings := []string{user}
	switch small := strings.ToLower(user); {
	// Providers ignore the case of email addresses, and tokens often have lower case.
	case claims != nil && small != user:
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

// isOktaID recognises an Okta user id. Okta's access tokens have it in the claim uid, and the login name in sub. Other
// ids are not matched against uid, where the same value could name a different user.
func isOktaID(id string) bool { return strings.HasPrefix(id, "00u") }

// aliasMatches is subjectMatches for a list of aliases. It skips unusable aliases, and fails only if none is left.
func aliasMatches(t *token.Report, aliases []subject, p *revocation.Policy) (matches []revocation.Match, err error) {
	for _, alias := range aliases {
		if more, err := subjectMatches(t, alias, p); err == nil {
			matches = append(matches, more...)
		}
	}
	if len(matches) == 0 {
		return nil, errUnusableSubject
	}
	return matches, nil
}

// userMatches returns a match on user for each claim that may hold it: the issuer's configured user claim, sub, and the
// given claims. All are needed because the provider does not know which claim the operator has configured.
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

// issuerValue returns the iss value for a match, or the zero Value if the policy does not tell issuers apart.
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
