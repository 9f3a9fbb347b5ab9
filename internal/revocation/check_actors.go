package revocation

// nextActor moves the check on to the next actor and starts its lookups. It returns false if no actor is left. An actor
// is a party that acts on behalf of the token's subject, and is named in the act claim (RFC 8693).
func (p *Pending) nextActor() bool {
	token := p.claims
	next := 0
	if parent := p.claims.enclosingToken(); parent != nil {
		token = parent // p.claims is an actor already
		next = p.claims.chain.index + 1
	}
	if next == len(token.chain.actors) {
		if token.chain.incomplete && p.unknownCause == CauseNone {
			p.unknownCause = CauseClaim // the token has further actors, which could not be read
		}
		return false
	}

	// An actor without an iss claim belongs to the token's issuer.
	actor := token.chain.actors[next]
	withIssuer := actor
	if actor.known[placeIssuer].kind == KindMissing {
		withIssuer = token
	}
	settings := p.snapshot.policy.settings(withIssuer.Issuer())

	p.claims = actor.withRoleClaims(settings)
	p.issuerSteps = p.snapshot.stepsFor(withIssuer)
	p.nextStep = 0
	p.combination = 0
	if p.unknownCause == CauseNone && !p.actorRetained(token, settings) {
		p.unknownCause = CauseLifetime
	}
	if p.explanation != nil {
		p.explanation.actor = next + 1
	}

	p.mayUseCachedHashes = false // p.idHashes has the ids of the token, not those of the actor
	p.startProbes()
	return true
}

// actorRetained reports whether a revocation of the current actor, made after token was issued, would still be stored.
// If not, finding no record proves nothing. The actor's issuer, whose settings are s, may have a shorter retention than
// the token's issuer.
func (p *Pending) actorRetained(token *Claims, s *Settings) bool {
	issued := p.issuedAt
	if issued == unknownTime {
		tokenSettings := p.snapshot.policy.settings(token.Issuer())
		if tokenSettings.hasUnboundedAge(token) {
			return s.retainsForever(p.claims)
		}
		issued = tokenSettings.earliestIssuedAt(token)
	}
	return int64(p.now)*1000-issued <= s.retention(p.claims, issued)+int64(p.table.slack)*1000
}
