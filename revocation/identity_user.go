package revocation

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// UserID returns the id that checks read from the named claim, which is [Settings.UserClaim]. If the claim has a value
// but no single id, the result is the text of that value, so that users stay apart. It is empty if the token lacks the
// claim. ok is false if the value has no text either. For revokd's own packages only.
func (c *Claims) UserID(claim string) (id string, ok bool) {
	name := cmp.Or(claim, "sub")
	v := c.id(name, &Settings{UserClaim: claim})
	if name == "sub" && (v.kind == KindMissing || v.empty()) { // the parser passes over a fallback such as 5.0
		best := uint8(255)
		for _, o := range c.others {
			place, rank := fallbackFor(o.name)
			if rank != 0 && rank < best && place == placeUser && o.name != ginUser && o.value.kind == KindUnusable {
				v, best = c.id(o.name, &Settings{UserClaim: o.name}), rank
			}
		}
	}
	return c.idText(v), v != unusable
}

// idText prints a value of c. An array of equal values, as .NET writes for a claim that is added twice, is that value.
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

// namelessClaims are usual claims that name no user.
var namelessClaims = strings.Fields("exp iat nbf auth_time orig_iat gen ver scope scp role roles permissions groups " +
	"typ type token_type token_use")

// OnlyUser reports whether the token has no claim that could name another user than id, so that a replica need not know
// [Settings.UserClaim]. For revokd's own packages only.
func (c *Claims) OnlyUser(id string) bool {
	for _, o := range c.others {
		place, role := roleOf(o.name)
		nameless := role && place != placeUser || o.value.kind == KindBool || slices.Contains(namelessClaims, o.name)
		if !nameless && c.idText(o.value) != id {
			return false
		}
	}
	return true
}
