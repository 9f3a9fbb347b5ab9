package revocation

import (
	"crypto/rand"
	"crypto/sha256"
)

// ID is an id in a token, as logouts read it. It is zero if the token has none. For revokd's own packages only.
type ID struct {
	Claim, Text string
	Repeats     bool // other logins have the same id
}

// Identity has the ids of a token. For revokd's own packages only.
type Identity struct{ User, Session, Token ID }

// Identify returns the ids of c. It marks those that evidently repeat. For revokd's own packages only.
func (p *Policy) Identify(c *Claims) Identity {
	role := func(role int) (id ID) {
		m, _ := p.role(c, role)
		for _, o := range m.claims {
			if place := rolePlaces[role]; o.name == knownClaims[place] {
				o.name = c.namedBy(place)
			}
			if o.name != "iss" || len(m.claims) == 1 {
				id = ID{o.name, textOf(o.value), role == 0 || p.SessionRepeats(c)}
			}
		}
		return id
	}
	ids := Identity{User: role(0), Session: role(1)}
	if v := c.known[placeID]; v.names() {
		ids.Token = ID{"jti", textOf(v), p.uniqueness(c, v).repeats()}
	}
	return ids
}

// NextLogin returns the claims that a login at the given Unix millisecond would get in place of c: with later times,
// and with new ids except those that repeat. For revokd's own packages only.
func (p *Policy) NextLogin(c *Claims, ids Identity, at int64) *Claims {
	next, later := c.Copy(), int64(1000)
	if issued, dated := p.IssuedAt(c); dated {
		later = max(later, at-issued)
	}
	if c.hasIAT {
		next.SetIssuedAt(c.iat + later)
	}
	if c.hasExp {
		next.SetExpiresAt(c.exp + later)
	}
	for _, id := range []ID{ids.Session, ids.Token} {
		if id.Claim != "" && !id.Repeats {
			next.set(id.Claim, String(rand.Text()))
		}
	}
	next.SetSigningInput(sha256.Sum256([]byte(rand.Text())))
	return next
}
