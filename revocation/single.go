package revocation

// Single reports whether a match names a single user, session or token. Other matches can hit everybody: an issuer, a
// signing key, a tenant, a client, or a claim whose meaning the policy does not know.
func (p *Policy) Single(m Match) bool {
	settings := []*Settings{&p.Default}
	if iss, ok := m.Get("iss"); ok {
		issuer, _ := p.KnownIssuer(iss.s)
		settings[0] = p.settings(issuer)
	} else {
		for _, name := range p.IssuerNames() {
			settings = append(settings, p.settings(name))
		}
	}
	for _, c := range m.claims {
		if c.value.names() && namesOne(settings, c.name) {
			return true
		}
	}
	return false
}

// namesOne reports whether a claim names a user, a session or a token for one of the issuers, and a group for none.
func namesOne(settings []*Settings, name string) bool {
	place, rank := standIn(name)
	if rank == 0 {
		place = knownIndex(name)
	}
	one := namesToken(name) || place == placeUser || place == placeSession
	for _, s := range settings {
		if name == s.ClientClaim || name == s.TenantClaim {
			return false
		}
		one = one || name == s.UserClaim || name == s.SessionClaim
	}
	return one
}
