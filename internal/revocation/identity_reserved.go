package revocation

import (
	"slices"
	"time"
)

// Some tokens and checks lack the claim by which a revocation would name them. For these, records name reserved claims,
// which no payload has. This file defines those claims and computes their values for a check.

// The names of reserved claims. Only nodes write revocations with them.
const (
	// tokenTimes identifies a token without jti by its times. Its value is t<<packedLifetimeBits | (exp-t), in seconds,
	// where t is iat, or exp if there is no iat. Many tokens have the same times, so a match also names the user or
	// session.
	tokenTimes = "token.times"
	// tokenAmbiguousTimes has the same value as tokenTimes, but is for tokens with neither a user nor a session. Times
	// alone can also match somebody else's token, so a matching record makes the verdict Unknown instead of Revoked.
	tokenAmbiguousTimes = "token.maybe"
	// tokenNoKID is true for a check that does not know the key id of its token.
	tokenNoKID = "token.nokid"
	// tokenNoUser is true for a check that has neither sub nor a fallback for it.
	tokenNoUser = "token.nouser"
	// tokenNoSession is set for a check that has neither sid nor a fallback for it: see [Claims.sessionlessValue]. An
	// identity provider's logout of a session uses it to reach the user's tokens that name no session.
	tokenNoSession = "token.nosession"
	// tokenGivenInput says how much the caller of a check has passed in place of the raw token: only ids, some claims,
	// or claims with a user and exp. A logout uses it to match a jti that other tokens may share only in checks that
	// have nothing better to compare. A check of a raw token lacks this claim.
	tokenGivenInput = "token.given"
)

// tokenFamily is the reserved claim that names a family of refresh tokens by their session id. The family's newest
// generation (its [Mark]) is stored under a match with this claim.
const tokenFamily = "token.family"

// hasAmbiguousClaim reports whether a match with these claim names can also match tokens that it was not meant for.
func hasAmbiguousClaim(names []string) bool {
	return slices.Contains(names, tokenAmbiguousTimes) || slices.Contains(names, tokenNoKID)
}

// knownValue returns the value of a well-known claim, c.known[place]. If that is missing, it returns the default or
// computed value from [Claims.impliedValue].
func (c *Claims) knownValue(place int8) *Value {
	if v := &c.known[place]; v.kind != KindMissing {
		return v
	}
	return c.impliedValue(place)
}

// impliedValue returns the value that a match is compared with if c.known[place] is missing. An actor inherits the
// value of its token. A token has "" for iss, a computed value for a reserved claim that applies to it, and otherwise
// missingValue.
func (c *Claims) impliedValue(place int8) *Value {
	if token := c.enclosingToken(); token != nil {
		return token.knownValue(place)
	}

	switch place {
	case placeIssuer:
		return &noIssuerValue
	case placeTimes:
		if !c.hasJTIOrHash() {
			return c.timesValue()
		}
	case placeAmbiguousTimes:
		// An id from a late fallback claim does not count here. A record stored by 0.2 may have revoked this token
		// as one without a user or session.
		if !c.hasJTIOrHash() && !c.hasEarlyID(placeUser) && !c.hasEarlyID(placeSession) {
			return c.timesValue()
		}
	case placeNoKID:
		if c.known[placeKID].kind == KindMissing {
			return &noKIDValue
		}
	case placeNoUser:
		if c.known[placeUser].isMissingOrEmpty() {
			return &noUserValue
		}
	case placeNoSession:
		return c.sessionlessValue()
	case placeGivenInput:
		if c.known[placeSHA256].kind == KindMissing {
			return c.givenInputValue()
		}
	}
	return &missingValue
}

// The values that [Claims.impliedValue] returns when a check lacks the issuer, the key id or the user.
var (
	noIssuerValue = String("") // the issuer of a token without iss
	noKIDValue    = Bool(true) // the value of tokenNoKID
	noUserValue   = Bool(true) // the value of tokenNoUser
)

// A token that names no session may belong to one that ends, as an access token of Auth0 does, or to none, as an API
// token does. So the reserved claim token.nosession has one value for each of the two likely cases.
var (
	// briefSessionless is for a token whose holder must be able to get a new one, because it expires soon anyway.
	briefSessionless = Bool(true)
	// lastingSessionless is for refresh tokens and long-lived tokens, which nothing replaces by itself.
	lastingSessionless = String("lasting")
)

// maxBriefLifetime is a day, which is Auth0's default, with a margin for issuers that backdate iat.
const maxBriefLifetime = 25 * time.Hour

// sessionlessValue returns the value of tokenNoSession. A token without iat has none, because a cutoff would also
// reject those of later logins.
func (c *Claims) sessionlessValue() *Value {
	switch {
	case !c.known[placeSession].isMissingOrEmpty(), !c.hasIAT:
		return &missingValue
	case !c.hasExp, c.exp-c.iat > maxBriefLifetime.Milliseconds(), IsRefresh(c):
		return &lastingSessionless
	}
	return &briefSessionless
}

// hasJTIOrHash reports whether the claims identify the token exactly: by jti, or by token.sha256.
func (c *Claims) hasJTIOrHash() bool {
	return c.known[placeJTI].isID() || c.known[placeSHA256].kind != KindMissing
}

// The values of the reserved claim tokenGivenInput. They say what the caller of a check has passed in place of the raw
// token.
var (
	givenOnlyIDs    = String("ids")    // a lookup by jti or session id
	givenSomeClaims = String("some")   // claims without a user or without exp
	givenFullClaims = String("claims") // claims with a user and exp
)

// isWhole reports whether c is from a raw token or counts as givenFullClaims, so that no record for the lookups of a
// jti applies to it.
func (c *Claims) isWhole() bool {
	return c.known[placeGivenInput].kind == KindMissing &&
		(c.known[placeSHA256].kind != KindMissing || c.hasExp && !c.known[placeUser].isMissingOrEmpty())
}

// SetLookup declares that c is not the claims of a real token, but was built to look up a token id or session id. Its
// times are made up, so it also matches the revocations that a logout writes for checks by id alone.
func SetLookup(c *Claims) { c.known[placeGivenInput] = givenOnlyIDs }

// givenInputValue classifies a check that has the claims c but not the raw token, by how complete these claims are. The
// result is the value of the reserved claim tokenGivenInput.
func (c *Claims) givenInputValue() *Value {
	hasUser := !c.known[placeUser].isMissingOrEmpty()
	isNotTime := func(o claim) bool { return !slices.Contains(timeClaims, o.name) }
	switch {
	case hasUser && c.hasExp:
		return &givenFullClaims
	case hasUser, !c.known[placeClient].isMissingOrEmpty(), slices.ContainsFunc(c.others, isNotTime):
		return &givenSomeClaims
	}
	return &givenOnlyIDs
}

// The value of tokenTimes has the token's lifetime, in seconds, in its low bits.
const (
	packedLifetimeBits = 26                        // the number of these bits, enough for two years
	endlessLifetime    = 1<<packedLifetimeBits - 1 // the lifetime of a token whose exp is missing or too far ahead
)

// noTimesValue is the value of tokenTimes for a token with neither iat nor exp.
var noTimesValue = Int(0)

// timesValue returns the value that tokenTimes and tokenAmbiguousTimes have for c.
func (c *Claims) timesValue() *Value {
	if !c.hasIAT && !c.hasExp {
		return &noTimesValue
	}
	return &c.packedTimes
}

// updatePackedTimes computes c.packedTimes, the value of tokenTimes, from iat and exp. It ignores a time of issue that
// comes from orig_iat: stored records were computed without that claim, and must still match.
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
	c.packedTimes = Int(from<<packedLifetimeBits | min(max(to-from, 0), endlessLifetime))
}
