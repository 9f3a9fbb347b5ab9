package revocation

// A role is the user, the session, the client or the tenant of a token. Frameworks disagree on the claims for these, so
// each role has one canonical claim by which records name it, such as sub. If a token lacks that claim, the parser
// stores a fallback claim, such as user_id, in its place: see identity_fallbacks.go.

// A place is the index of a well-known claim in Claims.known. The places from placeKID on hold reserved claims, which
// are not in the payload. The order matters: code compares places with placeTenant, placeAZP and placeKID.
const (
	placeIssuer         = iota // iss
	placeUser                  // sub, or a fallback claim for it
	placeJTI                   // jti
	placeSession               // sid, or a fallback claim for it
	placeClient                // client_id, or a fallback claim for it
	placeTenant                // tenant_id, or a fallback claim for it
	placeAZP                   // azp
	placeAudience              // aud
	placeKID                   // [HeaderKID]: the key id in the header
	placeSHA256                // [TokenSHA256]: the hash of the token
	placeTimes                 // [tokenTimes]: iat and exp of a token without jti
	placeAmbiguousTimes        // [tokenAmbiguousTimes]: the same, for a token that also lacks a user and a session
	placeNoKID                 // [tokenNoKID]: the check does not know the key id
	placeNoUser                // [tokenNoUser]: the check has no user
	placeNoSession             // [tokenNoSession]: the check has no session
	placeGivenInput            // [tokenGivenInput]: what the check has in place of the raw token
	numPlaces                  // the number of places
)

// knownClaims has the names of the well-known claims, in the order of Claims.known.
var knownClaims = [numPlaces]string{
	"iss", "sub", "jti", DefaultSessionClaim, "client_id", "tenant_id", "azp", "aud",
	HeaderKID, TokenSHA256, tokenTimes, tokenAmbiguousTimes, tokenNoKID, tokenNoUser, tokenNoSession, tokenGivenInput,
}

// knownIndex returns the index of the named claim in Claims.known, or -1 if it is not a well-known claim. It is the
// inverse of knownClaims.
func knownIndex(name string) int {
	switch name {
	case "iss":
		return placeIssuer
	case "sub":
		return placeUser
	case "jti":
		return placeJTI
	case DefaultSessionClaim:
		return placeSession
	case "client_id":
		return placeClient
	case "tenant_id":
		return placeTenant
	case "azp":
		return placeAZP
	case "aud":
		return placeAudience
	case HeaderKID:
		return placeKID
	case TokenSHA256:
		return placeSHA256
	case tokenTimes:
		return placeTimes
	case tokenAmbiguousTimes:
		return placeAmbiguousTimes
	case tokenNoKID:
		return placeNoKID
	case tokenNoUser:
		return placeNoUser
	case tokenNoSession:
		return placeNoSession
	case tokenGivenInput:
		return placeGivenInput
	}
	return -1
}

// The roles, as indexes in rolePlaces and in the result of [Settings.roleClaims].
const (
	userRole = iota
	sessionRole
	clientRole
	tenantRole
)

// rolePlaces maps each role (user, session, client, tenant) to the index of its id in Claims.known.
var rolePlaces = [4]int{placeUser, placeSession, placeClient, placeTenant}

// actorRoles are the roles that an actor can have.
var actorRoles = [2]int{userRole, clientRole}

// roleClaims returns the claims in which the issuer names the user, the session, the client and the tenant, in this
// order. A role without a setting gets its canonical claim.
func (s *Settings) roleClaims() [4]string {
	names := [4]string{s.UserClaim, s.SessionClaim, s.ClientClaim, s.TenantClaim}
	for i, place := range rolePlaces {
		if names[i] == "" {
			names[i] = knownClaims[place]
		}
	}
	return names
}

// setKnown stores v, the value of a well-known claim such as sub, in c.known[i]. It replaces a value that came from a
// fallback claim such as user_id, unless v is the empty string.
func (c *Claims) setKnown(i int, v Value) {
	if i <= placeTenant && c.fallbackRanks[i] != 0 && v.isEmptyString() {
		return // an empty string identifies nobody, so the fallback stays
	}
	c.known[i] = v
	if i <= placeTenant {
		c.fallbackRanks[i] = 0
	}
}

// useFallback stores v as the token's user, session, client or tenant if name is a fallback claim for one of them (such
// as user_id for sub) and the token has no better claim so far.
func (c *Claims) useFallback(name string, v Value) {
	place, rank := fallbackFor(name)
	isArray := v.kind == KindArray // .NET turns a claim that is added twice into an array
	if rank == 0 || !v.isID() && !isArray || name == ginUserClaim {
		return // not a fallback claim, not an id, or left to useGinUser
	}

	// In an actor, ignore arrays and the fallback claims that were added later. Earlier releases took the id of such an
	// actor from another claim or from its token, and the revocations that they stored must still match.
	if (isLateFallback(place, rank) || isArray) && c.enclosingToken() != nil {
		return
	}

	current := &c.known[place]
	better := c.fallbackRanks[place] >= rank
	if c.fallbackRanks[place] != 0 && isArray != (current.kind == KindArray) { // a single value beats any array
		better = !isArray
	}
	if current.kind == KindMissing || current.isEmptyString() || better || c.sourceClaim(place) == ginUserClaim {
		*current, c.fallbackRanks[place] = v, rank
	}
}

// useGinUser takes the claim "identity" as the user if no other claim names one and the token has orig_iat, as the
// tokens of gin-jwt do. In other tokens "identity" is often a value that many users share, such as "admin". c.others
// must be sorted.
func (c *Claims) useGinUser() {
	if c.known[placeUser].kind != KindMissing && c.sourceClaim(placeUser) != ginUserClaim {
		return
	}

	i, found := c.searchOthers(ginUserClaim)
	if _, hasOrigIAT := c.numericDate(origIAT); hasOrigIAT && found && c.others[i].value.isID() {
		_, rank := fallbackFor(ginUserClaim)
		c.known[placeUser], c.fallbackRanks[placeUser] = c.others[i].value, rank
	}
}
