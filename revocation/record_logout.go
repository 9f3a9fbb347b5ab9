package revocation

// LogoutSession returns the requests that end the session of c, and hit no other user. It returns none if c has no
// session, or one that nothing tells from those of other users and later logins. refresh says that c is a refresh
// token. For revokd's own packages only.
func (p *Policy) LogoutSession(c *Claims, refresh bool) []Request {
	session, id, err := p.sessionOf(c)
	user, nameless := p.User(c)
	_, dated := p.IssuedAt(c)
	// Where a token names no user, a short session id is often the user's. Only refresh tokens commonly lack the user.
	repeats := id.repeats() || nameless != nil && dated && !refresh
	switch {
	case err != nil, id.repeats() && !dated, id == idConstant && nameless != nil:
		return nil
	case id == idUnique:
		return []Request{{Match: session}}
	}
	r, anonymous := Request{Match: session.with(user), Cutoff: repeats}, session.plus(tokenNoUser, noUser)
	if nameless == nil && id != idConstant { // with a constant, the tokens without a user may be anybody's
		r.Also = []Match{anonymous}
	}
	if !repeats {
		return []Request{r}
	}
	return []Request{r, {Match: anonymous.plus(tokenGiven, givenIDs)}} // a lookup by id counts as issued now
}
