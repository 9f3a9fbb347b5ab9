package revocation

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// UserID returns the user id that checks read from the named claim, which is the issuer's [Settings.UserClaim]; ""
// means sub. If the claim has a value but no single id, the result is the text of that value, so that different users
// get different results. It is empty if the token lacks the claim. ok is false if the value has no text either. For
// revokd's own packages only.
func (c *Claims) UserID(claim string) (id string, ok bool) {
	name := cmp.Or(claim, "sub")
	v := c.idValue(name, &Settings{UserClaim: claim})

	// The parser does not use a fallback claim whose value is unusable, such as 5.0. Look for the best one here.
	if name == "sub" && (v.kind == KindMissing || v.isEmptyString()) {
		bestRank := uint8(255)
		for _, o := range c.others {
			place, rank := fallbackFor(o.name)
			if rank != 0 && rank < bestRank && place == placeUser &&
				o.name != ginUser && o.value.kind == KindUnusable {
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

// OnlyUser reports whether the token has no claim that could name a user other than id. A replica then need not know
// [Settings.UserClaim]. For revokd's own packages only.
func (c *Claims) OnlyUser(id string) bool {
	for _, o := range c.others {
		place, hasRole := roleOf(o.name)
		notUser := hasRole && place != placeUser || o.value.kind == KindBool ||
			slices.Contains(nonUserClaims, o.name)
		if !notUser && c.idText(o.value) != id {
			return false
		}
	}
	return true
}
