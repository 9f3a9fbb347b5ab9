package revocation

import "slices"

// Frameworks do not agree on the claim that names the user. A role is the user, the session, the client or the tenant of a token. Each role has a place: the
// claim by which records name it. Other claims stand in for the place if the token does not have it.

// Indexes of Claims.known.
const (
	placeIssuer = iota
	placeUser
	placeID
	placeSession
	placeClient
	placeTenant
	placeParty
	placeAudience
	placeKey
	placeText
	placeTimes
	placeMaybe
	placeNoKey
	knownNames
)

// knownClaims are the names of the claims in Claims.known.
var knownClaims = [knownNames]string{
	"iss", "sub", "jti", DefaultSessionClaim, "client_id", "tenant_id", "azp", "aud", HeaderKID, TokenSHA256, tokenTimes, tokenMaybe, tokenNoKID,
}

func knownIndex(name string) int {
	switch name {
	case "iss":
		return placeIssuer
	case "sub":
		return placeUser
	case "jti":
		return placeID
	case DefaultSessionClaim:
		return placeSession
	case "client_id":
		return placeClient
	case "tenant_id":
		return placeTenant
	case "azp":
		return placeParty
	case "aud":
		return placeAudience
	case HeaderKID:
		return placeKey
	case TokenSHA256:
		return placeText
	case tokenTimes:
		return placeTimes
	case tokenMaybe:
		return placeMaybe
	case tokenNoKID:
		return placeNoKey
	}
	return -1
}

// place sets a claim in Claims.known.
func (c *Claims) place(i int, v Value) {
	if i <= placeTenant && c.ranks[i] != 0 && v.empty() {
		return // an empty value names nobody, so the stand-in remains
	}
	c.known[i] = v
	if i <= placeTenant {
		c.ranks[i] = 0
	}
}

// standIn uses a claim for a role, if it can stand in for one.
func (c *Claims) standIn(name string, v Value) {
	place, rank := standIn(name)
	list := v.kind == KindArray // .NET makes a list of a claim that is added twice
	if rank == 0 || !v.names() && !list {
		return
	}
	// An actor that lacks a role gets it from another claim or from its token, and stored revocations rely on that.
	if (late(place, rank) || list) && c.token() != nil {
		return
	}
	held := &c.known[place]
	better := c.ranks[place] >= rank
	if c.ranks[place] != 0 && list != (held.kind == KindArray) { // a single value counts before any list
		better = !list
	}
	if held.kind == KindMissing || held.empty() || better {
		*held, c.ranks[place] = v, rank
	}
}

// names reports whether v can identify a user or a token.
func (v *Value) names() bool { return v.kind == KindInt || v.kind == KindString && v.s != "" }

func (v *Value) empty() bool { return v.kind == KindString && v.s == "" }

// Reserved names for tokens that lack the claim by which a revocation would name them. Only nodes write these names. Earlier releases treat them as claims
// that no token has.
const (
	// tokenTimes identifies a token without jti by its times: the number t<<26 | exp-t in seconds, where t is iat, or exp if there is no iat. Together with the
	// user it is as exact as the claims allow.
	tokenTimes = "token.times"
	// tokenMaybe has the same number for tokens that name neither a user nor a session. It can match the token of somebody else.
	tokenMaybe = "token.maybe"
	// tokenNoKID is true for a check that does not know the key id of its token.
	tokenNoKID = "token.nokid"
)

// unsure reports whether a match with these names can hit the wrong token.
func unsure(names []string) bool {
	return slices.Contains(names, tokenMaybe) || slices.Contains(names, tokenNoKID)
}

const (
	timesBits = 26
	endless   = 1<<timesBits - 1 // there is no exp, or it is too far ahead
)

var (
	noIssuer = String("") // the issuer of a token without iss
	noKey    = Bool(true)
)

// at returns the claim in a place, or the value that its absence implies.
func (c *Claims) at(place int8) *Value {
	if v := &c.known[place]; v.kind != KindMissing {
		return v
	}
	return c.implied(place)
}

// implied returns the value that the absence of a claim implies.
func (c *Claims) implied(place int8) *Value {
	if of := c.token(); of != nil {
		return of.at(place)
	}
	switch place {
	case placeIssuer:
		return &noIssuer
	case placeTimes:
		if !c.told() {
			return &c.times
		}
	case placeMaybe:
		// Nodes that do not know the stand-in of this token have revoked it as one that names nobody.
		if !c.told() && !c.namesEarly(placeUser) && !c.namesEarly(placeSession) {
			return &c.times
		}
	case placeNoKey:
		if c.known[placeKey].kind == KindMissing {
			return &noKey
		}
	}
	return &missing
}

// told reports whether the claims identify the token exactly: by jti, or by the hash of its text.
func (c *Claims) told() bool {
	return c.known[placeID].names() || c.known[placeText].kind != KindMissing
}

// setTimes computes the number of tokenTimes.
func (c *Claims) setTimes() {
	from, to := c.iat/1000, c.exp/1000
	switch {
	case !c.hasIAT && !c.hasExp:
		c.times = Value{}
		return
	case !c.hasIAT:
		from = to
	case !c.hasExp:
		to = from + endless
	}
	c.times = Int(from<<timesBits | min(max(to-from, 0), endless))
}
