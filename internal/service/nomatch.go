package service

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
)

// NoMatchNotes returns warnings that the matches in place select no token, or may select none, for example because they
// name an unknown signing key. The Checker must be a node's.
func (c *Checker) NoMatchNotes(place revocation.Place) []revocation.Note {
	notes := c.node.Doubts(place)
	if note, ok := c.unknownKeyNote(place.Match); ok {
		notes = append(notes, note)
	}
	return notes
}

// unknownKeyNote returns a "matches no token" note if m names a signing key that none of the issuers concerned has.
func (c *Checker) unknownKeyNote(m revocation.Match) (revocation.Note, bool) {
	value, ok := m.Get(revocation.HeaderKID)
	if !ok {
		return revocation.Note{}, false
	}

	kid, _ := value.AsString()
	issuers := c.issuersMatchedBy(m)
	advice := "Take it from the header of a token (kid), and pass it as --kid"
	for _, issuer := range issuers {
		ids, known := c.verifier.KeyIDs(issuer)
		if !known || slices.Contains(ids, kid) {
			return revocation.Note{}, false
		}
		if slices.ContainsFunc(ids, func(id string) bool { return strings.EqualFold(id, kid) }) {
			advice = "The id of another key differs only in letter case: pass exactly that as --kid"
		}
	}

	return revocation.Note{
		Kind:    revocation.NoteVoidKey,
		Message: "the key set has no key with this id, so this matches no token that this node accepts. " + advice,
	}, len(issuers) > 0
}

// issuersMatchedBy returns the configured names of the issuers whose tokens m can match.
func (c *Checker) issuersMatchedBy(m revocation.Match) (names []string) {
	policy := c.replica.Policy()
	if policy.Together {
		for _, k := range c.verifier.Keys() {
			names = append(names, k.Issuer)
		}
		return names
	}

	names = policy.IssuerNames()
	if iss, ok := m.Get("iss"); ok {
		issuer, _ := iss.AsString()
		issuer, _ = policy.KnownIssuer(issuer)
		aliases := append(policy.OtherNames(issuer), issuer)
		// Keep the configured names that match one of the issuer's names.
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return !slices.ContainsFunc(aliases, func(iss string) bool { // an exact name wins over patterns
				return name == iss || revocation.MatchIssuer(name, iss) && !slices.Contains(names, iss)
			})
		})
	}
	return names
}
