package revocation

// A record holds only strings, integers and booleans, so a claim of any other kind has no fingerprint. Answering
// Unknown for all such tokens would let one logout reject every user. Instead, a check that finds such a claim is
// repeated with the claim's readings: the scalar values that a writer can have meant by it.
//
//	claim                            certain       possible
//	"sub": 5.0                       5, "5", "5.0"
//	"sub": {"id": 5, "name": "ann"}  5             "ann"
//	"sub": {"no": 5, "org": 7}                     5, 7
//	"sub": a string of 600 bytes
//
// A record for a certain reading revokes the token, and one for a possible reading makes it Unknown. Only the
// check is involved, not the write, so this also works for records that earlier releases have stored.

// recheckWithReadings repeats a check that found an object or a float in a claim ([CauseClaim]). It uses the claim's
// [readings], the scalar values that it can stand for, such as 5 for {"id": 5}. It allocates.
func (p *Pending) recheckWithReadings() Verdict {
	token := p.claims
	if parent := token.enclosingToken(); parent != nil {
		token = parent // the check has ended at an actor
	}

	// First try all readings. If none of them is revoked, that verdict holds.
	all := p.withReadings(token, true)
	v := p.recheck(all, nil)
	if v.Status != Revoked {
		p.explainWith(all)
		return v
	}

	// Some reading is revoked. The token is Revoked if the claim certainly means that value, and Unknown if it only
	// may.
	certain := p.withReadings(token, false)
	v = p.recheck(certain, nil)
	switch v.Status {
	case Active:
		return Verdict{Cause: CauseClaim}
	case Revoked:
		p.explainWith(certain)
	}
	return v
}

// recheck checks c in place of the token of p, at the same time and against the same snapshot. It logs the steps in e,
// unless e is nil.
func (p *Pending) recheck(c *Claims, e *explanation) (v Verdict) {
	again := Pending{
		table: p.table, snapshot: p.snapshot, filter: p.filter, issuerSteps: p.snapshot.stepsFor(c), claims: c,
		issuedAt: p.issuedAt, now: p.now, unknownCause: p.lifetimeCause, isRecheck: true, rest: p.rest, explanation: e,
	}
	again.startProbes()
	again.finish(&v)
	return v
}

// explainWith replaces the steps of the explanation, if there is one, by those for c, the claims that have decided the
// verdict.
func (p *Pending) explainWith(c *Claims) {
	if p.explanation != nil {
		*p.explanation = explanation{}
		p.recheck(c, p.explanation)
	}
}

// withReadings replaces each claim that has no hash, and that a live record names, by an array of the values that it
// certainly stands for. If includePossible is set, the array also has those that it may stand for. The result is a
// copy, or token itself if nothing is replaced.
func (p *Pending) withReadings(token *Claims, includePossible bool) *Claims {
	var names []claimName
	for i := range p.snapshot.steps {
		if s := &p.snapshot.steps[i]; s.horizon.Load() >= p.now {
			names = append(names, s.names...)
		}
	}

	policy := p.snapshot.policy
	return token.withReadings(names, func(c *Claims, n *claimName) []Value {
		r := c.readings(n, policy.settings(c.Issuer()))
		if includePossible {
			return append(r.certain, r.possible...)
		}
		return r.certain
	})
}
