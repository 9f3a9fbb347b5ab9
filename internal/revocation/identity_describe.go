package revocation

import (
	"crypto/rand"
	"crypto/sha256"
)

// ID is the id of a user, session or token, as a logout reads it from a token. It is zero if the token has no such id.
type ID struct {
	Claim, Text string // the name of the claim that holds the id, and its value
	Repeats     bool   // other logins have the same id; always true for the id of a user
}

// Identity holds the user id, the session id and the token id (jti) of a token.
type Identity struct{ User, Session, Token ID }

// Identify returns the user id, session id and token id of c. For each it says whether other logins evidently have the
// same id, as when the jti is a constant.
func (p *Policy) Identify(c *Claims) Identity {
	roleID := func(role int) (id ID) {
		m, _ := p.roleMatch(c, role)
		for _, o := range m.claims {
			if place := rolePlaces[role]; o.name == knownClaims[place] {
				o.name = c.sourceClaim(place) // the claim that the token really has, such as user_id for sub
			}
			if o.name != "iss" || len(m.claims) == 1 {
				id = ID{o.name, textOf(o.value), role == userRole || p.SessionRepeats(c)}
			}
		}
		return id
	}

	ids := Identity{User: roleID(userRole), Session: roleID(sessionRole)}
	if v := c.known[placeJTI]; v.isID() {
		ids.Token = ID{"jti", textOf(v), p.uniqueness(c, v).repeats()}
	}
	return ids
}

// NextLogin predicts the token that the same user would get from a login at the time at, in Unix milliseconds. It
// returns a copy of c with later times, and with new ids in place of those that do not repeat.
func (p *Policy) NextLogin(c *Claims, ids Identity, at int64) *Claims {
	next := c.Copy()

	// Move the times forward, by at least a second.
	shift := int64(1000)
	if issued, dated := p.IssuedAt(c); dated {
		shift = max(shift, at-issued)
	}
	if c.hasIAT {
		next.SetIssuedAt(c.iat + shift)
	}
	if c.hasExp {
		next.SetExpiresAt(c.exp + shift)
	}

	for _, id := range []ID{ids.Session, ids.Token} {
		if id.Claim != "" && !id.Repeats {
			next.set(id.Claim, String(rand.Text()))
		}
	}
	next.SetSigningInput(sha256.Sum256([]byte(rand.Text())))
	return next
}
