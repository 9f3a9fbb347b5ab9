package revocation

import (
	"cmp"
	"slices"
	"strings"
)

// rejectedLogin is what a withdrawal knows about the tokens that it is to admit again.
type rejectedLogin struct {
	claims          *Claims   // the claims of the request's token, or else the values of its matches
	settings        *Settings // the settings of the tokens' issuer
	rotationSession string    // the session id under which a reuse of their refresh token is denied; may be empty
	undated         bool      // the tokens have no time of issue
	tokenRepeats    bool      // the next login's token will look just the same ([Policy.TokenRepeats])
	cutoffShape     *Shape    // of the cutoff to withdraw, if the request names one and has no token; else nil
}

// rejectedLoginOf returns the login that the withdrawal r is about. main is what a revocation of r.Match would write.
func (p *Policy) rejectedLoginOf(r *Request, main Revocation) rejectedLogin {
	c := cmp.Or(r.Token, claimsFromMatches(append(slices.Clip(r.Also), r.Match)...))

	// Supply a missing issuer: the empty one for a token, and for a match the only configured one.
	if names := p.IssuerNames(); c.known[placeIssuer].kind == KindMissing {
		c = c.Copy()
		if r.Token != nil {
			c.set("iss", noIssuerValue)
		} else if len(names) == 1 && !strings.Contains(names[0], "*") {
			c.set("iss", String(names[0]))
		}
	}

	// Find the session id that refresh token rotation uses for this login. Without a session claim that id is derived
	// from the whole token, so one derived from a mere match would be wrong.
	refresh, _ := p.Refresh(c, func() []byte { return nil }) // after an error there is no family
	if refresh.sessionDerived && r.Token == nil {
		refresh.Session = ""
	}

	l := rejectedLogin{claims: c, settings: p.settings(c.Issuer()), rotationSession: refresh.Session}
	if r.Token != nil {
		l.undated = l.settings.issuedAt(c) == unknownTime
		l.tokenRepeats = p.TokenRepeats(c)
	} else if main.Class == ClassIssuedBefore {
		l.undated = true
		l.cutoffShape = &main.Shape
	}
	return l
}

// claimsFromMatches returns the claims of a token that has the values of all the matches.
func claimsFromMatches(matches ...Match) *Claims {
	c := new(Claims)
	for _, m := range matches {
		for _, claim := range m.claims {
			c.set(claim.name, claim.value)
		}
	}
	return c
}

// shouldWithdraw reports whether rules of this shape and class are to be withdrawn if they match the login.
func (l *rejectedLogin) shouldWithdraw(s *Shape, c Class) bool {
	switch {
	case l.cutoffShape != nil: // the withdrawal for a user must leave the cutoffs of the tenant and the issuer alone
		return c == ClassIssuedBefore && !isNoKIDRule(s, c) &&
			countNonIssuerClaims(s) == countNonIssuerClaims(l.cutoffShape)
	case c == ClassIssuedBefore:
		return l.undated && !isNoKIDRule(s, c)
	}
	return isReopenable(s, c) || l.tokenRepeats && c == ClassDeny && !withdrawable(s, c)
}

// countNonIssuerClaims counts the claims of s besides the issuer.
func countNonIssuerClaims(s *Shape) int {
	return len(slices.DeleteFunc(slices.Clone(s.Names), func(name string) bool { return name == "iss" }))
}

// hasAllIDsOf reports whether the login has all ids that the shape s names, and s names at least one. lacking lists the
// claims of s that the login does not have. An id is a jti or a session; if a cutoff is being withdrawn, all claims but
// the issuer count as ids.
func (l *rejectedLogin) hasAllIDsOf(s *shape, lacking []string) bool {
	isID := func(name string) bool {
		return name == "jti" || l.isSessionClaim(name) || l.cutoffShape != nil && name != "iss"
	}
	return slices.ContainsFunc(s.Names, isID) && !slices.ContainsFunc(lacking, isID)
}

// isSessionClaim reports whether name is sid or the session claim that is configured for the login's issuer.
func (l *rejectedLogin) isSessionClaim(name string) bool {
	return name == DefaultSessionClaim || name == l.settings.SessionClaim
}

// matchesForShape returns every combination of the login's values for the claims of s, and the claims that it lacks.
func (l *rejectedLogin) matchesForShape(s *shape) (list []Match, lacking []string) {
	list = []Match{{}}
	for i, name := range s.Names {
		var longer []Match
		for _, v := range slices.DeleteFunc(l.claimValues(&s.names[i]), func(v Value) bool { return !v.isScalar() }) {
			for _, m := range list {
				longer = append(longer, m.merged(Match{claims: []claim{{name, v}}}))
			}
		}
		if longer == nil {
			lacking = append(lacking, name)
		} else {
			list = longer
		}
	}
	return list, lacking
}

// claimValues returns all values of the claim n under which a rule for the login may be stored. Checks by token, by
// claims and by id each look up different ones.
func (l *rejectedLogin) claimValues(n *claimName) []Value {
	c := l.claims
	v := c.value(n)
	switch place, rank := fallbackFor(n.name); {
	case n.place == placeIssuer:
		return []Value{c.known[placeIssuer]}
	case n.place == placeNoUser:
		return []Value{noUserValue}
	case n.place == placeGivenInput:
		return []Value{givenOnlyIDs, givenSomeClaims, givenFullClaims}
	case n.place == placeTimes, n.place == placeAmbiguousTimes:
		return []Value{*c.timesValue()}
	case l.isSessionClaim(n.name) && l.rotationSession != "":
		return []Value{*v, String(l.rotationSession)}
	case v.kind == KindArray:
		return slices.Clone(c.elements(v))
	case v.kind == KindUnusable:
		return c.readings(n, l.settings).certain
	case v.kind == KindMissing && isLateFallback(place, rank): // up to 0.9, a copy was stored under this name
		return []Value{c.known[place]}
	}
	return []Value{*v}
}
