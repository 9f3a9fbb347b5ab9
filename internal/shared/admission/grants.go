package admission

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
)

// maxGrantsInError limits how many of the caller's grants an error message lists.
const maxGrantsInError = 8

// grantError returns the error for a match that none of the caller's Grants allows. The error lists those grants, which
// reveals nothing about other callers.
func (c *Caller) grantError() error {
	var names []string
	for _, g := range c.Grants[:min(len(c.Grants), maxGrantsInError)] {
		var claims []string
		for _, name := range g.Names() {
			v, _ := g.Get(name)
			claims = append(claims, name+"="+Text(v))
		}
		names = append(names, strings.Join(claims, ","))
	}
	if more := len(c.Grants) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	limit := "the credential is limited to " + strings.Join(names, " or ")
	return fmt.Errorf("%w: %w", ErrGrant, &revocation.FieldError{Field: "match", Kind: "not_allowed", Limit: limit})
}

// Text formats a claim value without quotes, such as acme, 7 or true.
func Text(v revocation.Value) string {
	if text, ok := v.AsString(); ok {
		return text
	} else if n, ok := v.AsInt(); ok {
		return strconv.FormatInt(n, 10)
	}
	return strconv.FormatBool(v == revocation.Bool(true))
}

// Alike reports whether two values of a claim are equivalent. Except in iss and jti, the number 7 equals the string
// "7".
func Alike(claim string, a, b revocation.Value) bool {
	text := func(v revocation.Value) revocation.Value {
		if n, ok := v.AsInt(); ok && claim != "iss" && claim != "jti" {
			return revocation.String(strconv.FormatInt(n, 10))
		}
		return v
	}
	return text(a) == text(b)
}

// Respell converts the values of a match to the type that a grant uses, such as "7" to 7, if that puts the match within
// the grant. Other matches do not change.
func (c *Caller) Respell(m revocation.Match) revocation.Match {
	if c.Granted(m) {
		return m
	}
	// Narrow fails only if it adds too many claims. Here it can pick only a grant whose claims m already has.
	spelled, _ := c.Narrow(m, func(claim string) revocation.Value {
		v, _ := m.Get(claim)
		return v
	})
	return spelled
}

// Sees reports whether the caller's list of blocks may include the block with the claims m. That requires the right to
// block or unblock, and m must be within the caller's Grants.
func (c *Caller) Sees(m revocation.Match) bool {
	return (c.Actions == 0 || c.Actions&(Block|Unblock) != 0) && c.Granted(c.Respell(m))
}
