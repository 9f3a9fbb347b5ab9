package revocation

import "slices"

// xmlClaimsPrefix is the prefix of claim names in ASP.NET.
const xmlClaimsPrefix = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/"

// ginUserClaim is the claim in which the gin-jwt library writes the user. Other tokens use this name for other things,
// so it replaces a missing sub only in tokens that also have gin-jwt's orig_iat ([Claims.useGinUser]).
const ginUserClaim = "identity"

// fallbacks lists the claims from which the user, session, client or tenant is taken if a token lacks the canonical
// claim (sub, sid, client_id or tenant_id). It is indexed by placeUser and so on. A claim's rank is its position in
// early followed by late, counted from 1. Of the claims that a token has, the one with the lowest rank wins.
//
// A record has only the canonical name, so the order must never change, and a new name goes to the end of late.
// Otherwise a token could resolve to another user than before, and stored revocations would miss it.
var fallbacks = [placeTenant + 1]struct {
	early []string // the original fallback claims
	late  []string // claims added after 0.2, whose records treat a token that has only these as having no id
}{
	placeUser: {
		early: []string{
			"user_id", "userId", "uid", "_id", "id", "/user/id", "/user/_id", "nameid",
			xmlClaimsPrefix + "nameidentifier",
			"username", "unique_name", xmlClaimsPrefix + "name", "email",
		},
		late: []string{
			"userID", "UserId", "UserID", "userid", "/data/user/id",
			"/https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id", "user_name", "userName", "Username", ginUserClaim,
		},
	},
	placeSession: {
		early: []string{"session_id", "session_state", "origin_jti"},
		late:  []string{"sessionId", "sessionID", "SessionId", "sessionid", "sessionHandle"},
	},
	placeClient: {
		early: []string{"azp", "appid", "cid"},
		late:  []string{"clientId", "clientID", "ClientId"},
	},
	placeTenant: {
		early: []string{"tid", "org_id", "/o/id", "/firebase/tenant", "urn:zitadel:iam:user:resourceowner:id"},
		late: []string{
			"tenantId", "tenantID", "TenantId", "tenantid", "tId",
			"http://schemas.microsoft.com/identity/claims/tenantid",
			"tenant", "orgId", "orgID", "OrgID", "orgid", "org_code", "organization_id", "organizationId",
		},
	},
}

// fallbackClaim is a fallback claim, such as user_id, with the index in Claims.known that it can fill and its rank
// among the fallbacks for that index.
type fallbackClaim struct {
	name        string
	place, rank uint8
}

// fallbacksByLength indexes fallbacks by the length of the name. The parser looks up each claim of each token, and a
// map would be slower.
var fallbacksByLength = func() (index [MaxNameBytes][]fallbackClaim) {
	for place, s := range fallbacks {
		for i, name := range slices.Concat(s.early, s.late) {
			index[len(name)] = append(index[len(name)], fallbackClaim{name, uint8(place), uint8(i + 1)})
		}
	}
	return index
}()

// fallbackFirstByteBits lets [fallbackFor] rule out most names without comparing strings. Bit b%64 of element n is set
// if some fallback claim is n bytes long and begins with the byte b.
var fallbackFirstByteBits = func() (bits [MaxNameBytes]uint64) {
	for length, list := range fallbacksByLength {
		for _, s := range list {
			bits[length] |= 1 << (s.name[0] % 64)
		}
	}
	return bits
}()

// fallbackFor reports which well-known claim the named claim can replace, as an index in Claims.known: placeUser for
// user_id, for example. If a token has several such claims, the one with the lowest rank wins. Rank 0 means that name
// is not a fallback claim.
func fallbackFor(name string) (place int, rank uint8) {
	if name != "" && len(name) < len(fallbacksByLength) && fallbackFirstByteBits[len(name)]>>(name[0]%64)&1 != 0 {
		for _, s := range fallbacksByLength[len(name)] {
			if s.name[0] == name[0] && s.name == name {
				return int(s.place), s.rank
			}
		}
	}
	return 0, 0
}

// isLateFallback reports whether the fallback of this rank is one of the late ones.
func isLateFallback(place int, rank uint8) bool { return int(rank) > len(fallbacks[place].early) }

// sourceClaim returns the name of the claim that has supplied c.known[place]: the canonical one or a fallback.
func (c *Claims) sourceClaim(place int) string {
	s, rank := &fallbacks[place], int(c.fallbackRanks[place])
	switch {
	case rank == 0:
		return knownClaims[place]
	case rank <= len(s.early):
		return s.early[rank-1]
	}
	return s.late[rank-1-len(s.early)]
}

// hasEarlyID reports whether c.known[place] is an id that comes from the canonical claim or an early fallback.
func (c *Claims) hasEarlyID(place int) bool {
	return c.known[place].isID() && !isLateFallback(place, c.fallbackRanks[place])
}
