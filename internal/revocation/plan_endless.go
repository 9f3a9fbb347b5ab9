package revocation

// lastsUntilLifted reports whether r is meant to reject later logins too, so that no token lifetime makes it needless:
// a block, the deny of a signing key, or a threshold for many users, such as the lowest version of an app. A threshold
// for one user is a counter that the issuer has raised, so it ends with the tokens from before.
func (p *Policy) lastsUntilLifted(r *Request) bool {
	switch {
	case r.Action != Revoke:
		return r.Action == Block
	case r.Below != nil:
		return !p.Single(r.Match)
	case r.IssuedBefore != 0 || r.Cutoff || len(r.Keep) > 0:
		return false
	}
	_, namesKey := r.Match.Get(HeaderKID)
	return namesKey && withdrawable(&Shape{Names: r.Match.Names()}, ClassDeny)
}

// markLong gives flagLong to the revocations of p that peers accept only with it. wall is in Unix milliseconds.
func (p *Plan) markLong(wall int64) {
	latest := ceilSeconds(wall + maxBlockMillis + MaxAhead.Milliseconds())
	for i := range p.Revocations {
		if r := &p.Revocations[i]; r.ExpiresAt > latest {
			r.extraFlags |= flagLong
		}
	}
}
