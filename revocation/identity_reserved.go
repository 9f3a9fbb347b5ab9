package revocation

import "slices"

// Reserved names for tokens that lack the claim by which a revocation would name them. Only nodes write these names.
// Earlier releases treat them as claims that no token has.
const (
	// tokenTimes identifies a token without jti by its times: the number t<<26 | exp-t in seconds, where t is iat, or
	// exp if there is no iat. A match pairs it with the user or session, which is as exact as the claims allow.
	tokenTimes = "token.times"
	// tokenMaybe is the same number for tokens with neither a user nor a session. It can match somebody else's token,
	// so a hit means Unknown.
	tokenMaybe = "token.maybe"
	// tokenNoKID is true for a check that does not know the key id of its token.
	tokenNoKID = "token.nokid"
	// tokenNoUser is true for a check that has neither sub nor a fallback for it.
	tokenNoUser = "token.nouser"
	// tokenGiven says what a check has in place of the raw token. A check with the raw token lacks this claim.
	tokenGiven = "token.given"
)

// tokenFamily is the reserved claim that holds the session id in the match of a [Mark].
const tokenFamily = "token.family"

// ambiguous reports whether a match with these names can hit the wrong token.
func ambiguous(names []string) bool {
	return slices.Contains(names, tokenMaybe) || slices.Contains(names, tokenNoKID)
}

// at returns c.known[place], or the result of [Claims.implied] if that is missing.
func (c *Claims) at(place int8) *Value {
	if v := &c.known[place]; v.kind != KindMissing {
		return v
	}
	return c.implied(place)
}

// implied returns the value that matches use for a missing well-known claim: for an actor that of its token, "" for
// iss, and the computed value of a reserved claim.
func (c *Claims) implied(place int8) *Value {
	if of := c.token(); of != nil {
		return of.at(place)
	}
	switch place {
	case placeIssuer:
		return &noIssuer
	case placeTimes:
		if !c.identified() {
			return c.bothTimes()
		}
	case placeMaybe:
		// Earlier releases know fewer fallback claims, so they may have revoked this token as one without a user.
		if !c.identified() && !c.namesEarly(placeUser) && !c.namesEarly(placeSession) {
			return c.bothTimes()
		}
	case placeNoKey:
		if c.known[placeKey].kind == KindMissing {
			return &noKey
		}
	case placeNoUser:
		if c.known[placeUser].vacant() {
			return &noUser
		}
	case placeGiven:
		if c.known[placeSHA256].kind == KindMissing {
			return c.given()
		}
	}
	return &missing
}

var (
	noIssuer = String("") // the issuer of a token without iss
	noKey    = Bool(true)
	noUser   = Bool(true)
)

// identified reports whether the claims identify the token exactly: by jti, or by token.sha256.
func (c *Claims) identified() bool {
	return c.known[placeID].names() || c.known[placeSHA256].kind != KindMissing
}

// The values of tokenGiven.
var (
	givenIDs    = String("ids")    // a lookup by jti or session id
	givenSome   = String("some")   // claims without a user or without exp
	givenClaims = String("claims") // other claims
)

// SetLookup marks c as a lookup by ids, whose times are not those of a real token. For revokd's own packages only.
func (c *Claims) SetLookup() { c.known[placeGiven] = givenIDs }

// given returns the value of tokenGiven for a check of c by its claims.
func (c *Claims) given() *Value {
	user := !c.known[placeUser].vacant()
	other := func(o claim) bool { return !slices.Contains(timeClaims, o.name) }
	switch {
	case user && c.hasExp:
		return &givenClaims
	case user, !c.known[placeClient].vacant(), slices.ContainsFunc(c.others, other):
		return &givenSome
	}
	return &givenIDs
}

const (
	timesBits = 26
	endless   = 1<<timesBits - 1 // there is no exp, or it is too far ahead
)

// noTimes is the value of tokenTimes for a token with neither iat nor exp.
var noTimes = Int(0)

func (c *Claims) bothTimes() *Value {
	if !c.hasIAT && !c.hasExp {
		return &noTimes
	}
	return &c.times
}

// setTimes computes c.times, the value of tokenTimes, from iat and exp. It ignores orig_iat, as stored records do.
func (c *Claims) setTimes() {
	from, to := c.iat/1000, c.exp/1000
	switch hasIAT := c.hasIAT && !c.origin; {
	case !hasIAT && !c.hasExp:
		c.times = Value{}
		return
	case !hasIAT:
		from = to
	case !c.hasExp:
		to = from + endless
	}
	c.times = Int(from<<timesBits | min(max(to-from, 0), endless))
}
