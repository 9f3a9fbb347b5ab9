package revocation

// LogoutSession returns the requests that end the session of c without affecting another user. It returns none if c has
// no session, or if its session cannot be told from those of other users and of later logins. refresh says that c is a
// refresh token.
func (p *Policy) LogoutSession(c *Claims, refresh bool) []Request {
	session, id, err := p.sessionAndUniqueness(c)
	user, userErr := p.User(c)
	_, dated := p.IssuedAt(c)

	// Decide whether a later login may get the same session id. If a token names no user, a short session id is often
	// really the user's id, which the next login has too. That suspicion does not apply to refresh tokens, which
	// commonly lack the user.
	idMayRepeat := id.repeats() || userErr != nil && dated && !refresh
	switch {
	case err != nil, id.repeats() && !dated, id == idConstant && userErr != nil:
		return nil
	case id == idUnique:
		return []Request{{Match: session}}
	}

	// Other users may have the same session id, so add the user to the match. If later logins may have it too, use a
	// cutoff, which accepts them. A second match covers the session's tokens that name no user.
	r := Request{Match: session.merged(user), Cutoff: idMayRepeat}
	anonymous := session.withClaim(tokenNoUser, noUserValue)
	if userErr == nil && id != idConstant { // with a constant id, the tokens without a user may be anybody's
		r.Also = []Match{anonymous}
	}
	if !idMayRepeat {
		return []Request{r}
	}

	// A check that gives only the session id, and no token, counts as issued now and would pass the cutoff. A second
	// request denies such checks.
	return []Request{r, {Match: anonymous.withClaim(tokenGivenInput, givenOnlyIDs)}}
}
