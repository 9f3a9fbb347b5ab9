package revocation

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// UserID returns the id of the token's user, as checks read it. claim is the issuer's [Settings.UserClaim], or "" for
// sub and its fallbacks.
//
// id is empty if the token lacks the claim. If the value contains no single id, id is the text of the whole value, so
// that different users still get different results. ok is false if not even that text is known, as for a JSON pointer
// into an array.
func UserID(c *Claims, claim string) (id string, ok bool) {
	name := cmp.Or(claim, "sub")
	v := c.idValue(name, &Settings{UserClaim: claim})
	if claim == "sub" && c.hasFallbackUser() { // a stated claim has no fallbacks
		return "", true
	}

	// The parser skips a fallback claim, such as user_id, whose value is a float or an object. If the token has no
	// other user, use the best-ranked of those claims.
	if claim == "" && (v.kind == KindMissing || v.isEmptyString()) {
		bestRank := uint8(255)
		for _, o := range c.others {
			place, rank := fallbackFor(o.name)
			if rank != 0 && rank < bestRank && place == placeUser &&
				o.name != ginUserClaim && o.value.kind == KindUnusable {
				v, bestRank = c.idValue(o.name, &Settings{UserClaim: o.name}), rank
			}
		}
	}
	return c.idText(v), v != unusableValue
}

// idText returns v, a value of c, as text. An array of equal values, which .NET writes for a claim that is added twice,
// has the text of that value.
func (c *Claims) idText(v Value) string {
	switch v.kind {
	case KindInt:
		return strconv.FormatInt(v.n, 10)
	case KindBool:
		return strconv.FormatBool(v.n != 0)
	case KindArray:
		var quoted []string
		for _, e := range c.elements(&v) {
			quoted = append(quoted, strconv.Quote(c.idText(e)))
		}
		quoted = slices.Compact(quoted)
		if len(quoted) == 1 {
			return c.idText(c.elements(&v)[0])
		}
		return "[" + strings.Join(quoted, ",") + "]"
	}
	return v.s
}

// nonUserClaims are common claims that never hold the id of a user.
var nonUserClaims = strings.Fields("exp iat nbf auth_time orig_iat gen ver scope scp role roles permissions groups " +
	"typ type token_type token_use")

// OnlyUser reports whether id is the only possible user id in the token: each other claim has the same value or cannot
// name a user. A replica that does not know the issuer's [Settings.UserClaim] can then still rely on id.
func OnlyUser(c *Claims, id string) bool {
	for _, o := range c.others {
		place, hasRole := placeOfAliasClaim(o.name)
		notUser := hasRole && place != placeUser || o.value.kind == KindBool ||
			slices.Contains(nonUserClaims, o.name)
		if !notUser && c.idText(o.value) != id {
			return false
		}
	}
	return true
}

// subOnly reports whether sub is the stated user claim, and so has no fallbacks.
func (s *Settings) subOnly() bool { return s.UserClaim == "sub" }

// hasFallbackUser reports whether the parser has taken the user of c from a fallback claim.
func (c *Claims) hasFallbackUser() bool { return c.fallbackRanks[placeUser] != 0 }

// isForAllOfSub reports whether m names sub, and no single token or session.
func (p *Policy) isForAllOfSub(m Match) bool {
	_, ok := m.Get("sub")
	return ok && !p.OneSession(m) && !slices.ContainsFunc(m.Names(), isTokenIDClaim)
}
