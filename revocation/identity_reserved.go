package revocation

import "slices"

// Some tokens and checks lack the claim by which a revocation would name them. For these, records name reserved claims,
// which no payload has. This file defines those claims and computes their values for a check.

// Only nodes write revocations with these claims. Earlier releases treat them as claims that no token has.
const (
	// tokenTimes identifies a token without jti by its times: the number t<<26 | exp-t in seconds, where t is iat, or
	// exp if there is no iat. A match pairs it with the user or session, which is as exact as the claims allow.
	tokenTimes = "token.times"
	// tokenMaybe is the same number for tokens with neither a user nor a session. It can match somebody else's token,
	// so a record that matches makes the verdict Unknown.
	tokenMaybe = "token.maybe"
	// tokenNoKID is true for a check that does not know the key id of its token.
	tokenNoKID = "token.nokid"
	// tokenNoUser is true for a check that has neither sub nor a fallback for it.
	tokenNoUser = "token.nouser"
	// tokenGiven says what the caller of a check has given in place of the raw token: see givenIDs. A check of a raw
	// token lacks this claim.
	tokenGiven = "token.given"
)

// tokenFamily is the reserved claim that holds the session id in the match of a [Mark].
const tokenFamily = "token.family"

// hasAmbiguousClaim reports whether a match with these claim names can also match tokens that it was not meant for.
func hasAmbiguousClaim(names []string) bool {
	return slices.Contains(names, tokenMaybe) || slices.Contains(names, tokenNoKID)
}

// knownValue returns c.known[place], or the result of [Claims.implied] if that is missing.
func (c *Claims) knownValue(place int8) *Value {
	if v := &c.known[place]; v.kind != KindMissing {
		return v
	}
	return c.implied(place)
}

// implied returns the value that a match compares if c.known[place] is missing. For an actor that is the value of its
// token. For a token it is "" for iss, a computed value for a reserved claim that applies, and otherwise a missing
// value.
func (c *Claims) implied(place int8) *Value {
	if token := c.enclosingToken(); token != nil {
		return token.knownValue(place)
	}

	switch place {
	case placeIssuer:
		return &noIssuer
	case placeTimes:
		if !c.hasExactID() {
			return c.timesValue()
		}
	case placeMaybe:
		// Earlier releases know fewer fallback claims, so they may have revoked this token as one without a user.
		if !c.hasExactID() && !c.hasEarlyID(placeUser) && !c.hasEarlyID(placeSession) {
			return c.timesValue()
		}
	case placeNoKID:
		if c.known[placeKID].kind == KindMissing {
			return &noKey
		}
	case placeNoUser:
		if c.known[placeUser].isMissingOrEmpty() {
			return &noUser
		}
	case placeGiven:
		if c.known[placeSHA256].kind == KindMissing {
			return c.givenValue()
		}
	}
	return &missingValue
}

// The implied values of iss, tokenNoKID and tokenNoUser.
var (
	noIssuer = String("") // the issuer of a token without iss
	noKey    = Bool(true)
	noUser   = Bool(true)
)

// hasExactID reports whether the claims identify the token exactly: by jti, or by token.sha256.
func (c *Claims) hasExactID() bool {
	return c.known[placeJTI].isID() || c.known[placeSHA256].kind != KindMissing
}

// The values of tokenGiven.
var (
	givenIDs    = String("ids")    // a lookup by jti or session id
	givenSome   = String("some")   // claims without a user or without exp
	givenClaims = String("claims") // claims with a user and exp
)

// SetLookup marks c as a lookup by ids, whose times are not those of a real token. For revokd's own packages only.
func (c *Claims) SetLookup() { c.known[placeGiven] = givenIDs }

// givenValue returns the value of tokenGiven for a check that has the claims c but not the raw token.
func (c *Claims) givenValue() *Value {
	hasUser := !c.known[placeUser].isMissingOrEmpty()
	isNotTime := func(o claim) bool { return !slices.Contains(timeClaims, o.name) }
	switch {
	case hasUser && c.hasExp:
		return &givenClaims
	case hasUser, !c.known[placeClient].isMissingOrEmpty(), slices.ContainsFunc(c.others, isNotTime):
		return &givenSome
	}
	return &givenIDs
}

// The value of tokenTimes has the token's lifetime, in seconds, in its low bits.
const (
	lifetimeBits    = 26
	endlessLifetime = 1<<lifetimeBits - 1 // the lifetime of a token whose exp is missing or too far ahead
)

// noTimes is the value of tokenTimes for a token with neither iat nor exp.
var noTimes = Int(0)

// timesValue returns the value that tokenTimes and tokenMaybe have for c.
func (c *Claims) timesValue() *Value {
	if !c.hasIAT && !c.hasExp {
		return &noTimes
	}
	return &c.packedTimes
}

// updatePackedTimes computes c.packedTimes, the value of tokenTimes, from iat and exp. It ignores orig_iat, because
// stored records were made without it.
func (c *Claims) updatePackedTimes() {
	from, to := c.iat/1000, c.exp/1000
	switch hasIAT := c.hasIAT && !c.usesOrigIAT; {
	case !hasIAT && !c.hasExp:
		c.packedTimes = Value{}
		return
	case !hasIAT:
		from = to
	case !c.hasExp:
		to = from + endlessLifetime
	}
	c.packedTimes = Int(from<<lifetimeBits | min(max(to-from, 0), endlessLifetime))
}
