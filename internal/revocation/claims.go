package revocation

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
)

// Claims holds the claims of a token whose signature the caller has verified. Build it with [ParseClaims], or with
// [Claims.Set] if there is no payload. The zero value has no claims. Any number of goroutines may read Claims while
// none changes them.
//
// A [Match] finds the user, the session, the client and the tenant in whichever claim the token has them. For example,
// a match that names sub also finds tokens without sub whose user_id, id or email has the value. The same holds for
// sid, client_id and tenant_id. A match of the issuer "" finds tokens without iss.
//
// A match also finds a token if one of its actors has the values. Actors are the parties that act for the user, as
// listed in the act claim (RFC 8693). Only ParseClaims reads actors that are objects; with SetStrings, act is a list of
// actor names.
type Claims struct {
	// The fields from here to the start of known are adjacent in memory, because every check reads them.
	iat          int64       // time of issue in Unix milliseconds, rounded down; valid if hasIAT
	exp          int64       // time of expiry in Unix milliseconds, rounded down; valid if hasExp
	chain        *actorChain // links a token and the actors in its act claim; nil if the token has none
	hasIAT       bool        // the token has a valid time of issue
	hasExp       bool        // the token has a valid time of expiry
	usesOrigIAT  bool        // the token has no iat claim, so the field iat comes from orig_iat
	othersShared bool        // others belongs to the Claims that this is a copy of, and must be cloned before a write

	// fallbackRanks[place] says which claim the value in known[place] came from. It is 0 for the canonical claim, such
	// as sub. For a fallback claim, such as user_id, it is the rank that [fallbackFor] gives that claim.
	fallbackRanks [placeTenant + 1]uint8
	others        []claim          // the claims that have no place in known; sorted by name, except during parsing
	known         [numPlaces]Value // the well-known claims, indexed by placeIssuer, placeUser and so on

	packedTimes Value   // iat and exp in one number, the value of the claim tokenTimes; missing if both are
	arrayElems  []Value // the elements of all array claims; the Value of an array holds a range of this slice
	expProblem  string  // why exp is not a valid time, such as "milliseconds"; empty if it is valid or missing
}

// claim is a canonical claim name with its value.
type claim struct {
	name  string
	value Value
}

// Copy returns claims that can be changed without changing c. They share memory with c, so c must not change any more.
func (c *Claims) Copy() *Claims {
	clone := new(Claims)
	*clone = *c
	clone.othersShared = true
	clone.arrayElems = slices.Clip(c.arrayElems) // so that an append cannot write to the memory of c

	// Actors point back to their token, so the copy needs its own.
	if c.chain != nil {
		clone.chain = &actorChain{incomplete: c.chain.incomplete, actors: make([]*Claims, len(c.chain.actors))}
		for i, a := range c.chain.actors {
			actor := *a
			actor.chain = &actorChain{token: clone, index: i}
			clone.chain.actors[i] = &actor
		}
	}
	return clone
}

// Set sets a claim. iat and exp are NumericDates in whole seconds; use [Claims.SetIssuedAt] for fractions. Errors are
// *FieldError.
func (c *Claims) Set(name string, v Value) error {
	name, err := CanonicalName(name)
	if err != nil {
		return err
	}
	if v.kind == KindArray {
		return &FieldError{Field: name, Kind: "not_allowed", ValueKind: "array", Limit: "SetStrings sets an array"}
	}

	c.set(name, v)

	// iat, exp and act are also stored in parsed form, in fields of their own. Update those too.
	if n, ok := v.AsInt(); ok && (name == "iat" || name == "exp") {
		c.setTimeFromLiteral(name, strconv.FormatInt(n, 10))
	} else if name == "iat" || name == "exp" {
		c.setTimeFromLiteral(name, "")
	}
	if name == "iat" || name == origIAT {
		c.useOrigIAT()
	}
	if name == "act" {
		c.chain = nil
		if v.kind == KindString {
			c.setActors([]Value{v})
		}
	}
	return nil
}

// SetStrings sets a claim whose value is an array of strings.
func (c *Claims) SetStrings(name string, values ...string) error {
	name, err := CanonicalName(name)
	if err != nil {
		return err
	}

	start := len(c.arrayElems)
	for _, s := range values {
		c.arrayElems = append(c.arrayElems, String(s))
	}

	if name == "act" {
		c.setActors(c.arrayElems[start:])
	}
	c.set(name, c.arrayFrom(start))
	if name == "iat" || name == "exp" {
		c.setTimeFromLiteral(name, "")
	}
	return nil
}

// SetHeaderKID sets the key id from the token's header.
func (c *Claims) SetHeaderKID(kid string) { c.known[placeKID] = String(kid) }

// SetSigningInput sets the SHA-256 of the token's signing input (header.payload).
func (c *Claims) SetSigningInput(sum [32]byte) {
	var text [2 * len(sum)]byte
	hex.Encode(text[:], sum[:])
	c.known[placeSHA256] = Value{kind: KindString, s: string(text[:])}
}

// Issuer returns iss, or "" if it is missing or not a string.
func (c *Claims) Issuer() string { s, _ := c.knownValue(placeIssuer).AsString(); return s }

// Lookup returns the claim with the given canonical name (see [CanonicalName]). It returns the zero Value if the token
// has no such claim. If name is a JSON pointer that leads into an array which may contain the claim, the result has the
// kind [KindUnusable].
func (c *Claims) Lookup(name string) Value {
	n := newClaimName(name)
	if n.place < 0 {
		return *c.value(&n)
	}
	if n.place <= placeTenant && c.fallbackRanks[n.place] != 0 {
		return missingValue // the value in known comes from a fallback claim
	}
	return c.known[n.place]
}

// Find returns the value that a [Match] on the claim name is compared with. Unlike [Claims.Lookup] it uses fallback
// claims, such as user_id for a missing sub.
func (c *Claims) Find(name string) Value {
	n := newClaimName(name)
	return *c.value(&n)
}

// HasAudience reports whether aud is one of the accepted strings, or an array of strings that contains one of them.
func HasAudience(c *Claims, accepted []string) (found bool) {
	list := c.known[placeAudience : placeAudience+1]
	if list[0].kind == KindArray {
		list = c.elements(&list[0])
	}

	for i := range list {
		if list[i].kind != KindString {
			return false
		}
		found = found || slices.Contains(accepted, list[i].s)
	}
	return found
}

// Shared values, so that a lookup can return a pointer without allocating. They must not be changed.
var (
	missingValue  Value                       // the token does not have the claim
	unusableValue = Value{kind: KindUnusable} // the claim could have any value
)

// value returns the value that a [Match] on the claim n is compared with. It never returns nil. If c is an actor that
// lacks the claim, the result is the value in the enclosing token.
func (c *Claims) value(n *claimName) *Value {
	if n.place >= 0 {
		return c.knownValue(n.place)
	}
	if i, ok := c.searchOthers(n.name); ok {
		return &c.others[i].value
	}

	// A JSON pointer cannot reach into an array. If the claim might be inside one, it must not count as missing.
	for i := range n.ancestors {
		v := c.value(&n.ancestors[i])
		if v.kind != KindArray || c.enclosingToken() != nil && v.s != actorArrayFlag {
			continue // not an array, or an array of the enclosing token, which token.value examines below
		}
		if n.mayIndexArray || slices.ContainsFunc(c.elements(v), Value.isNested) {
			return &unusableValue
		}
	}

	if token := c.enclosingToken(); token != nil {
		return token.value(n)
	}
	return &missingValue
}

// searchOthers returns the index of the named claim in c.others, or the index at which to insert it, and whether the
// claim was found.
func (c *Claims) searchOthers(name string) (int, bool) {
	return slices.BinarySearchFunc(c.others, name, func(e claim, n string) int { return strings.Compare(e.name, n) })
}

func (c *Claims) sortOthers() {
	slices.SortFunc(c.others, func(a, b claim) int { return strings.Compare(a.name, b.name) })
}

// set stores a claim under its canonical name. If the claim is a fallback, such as user_id, it may also become the
// token's user, session, client or tenant.
func (c *Claims) set(name string, v Value) {
	c.useFallback(name, v)
	if i := knownIndex(name); i >= 0 {
		c.setKnown(i, v)
		return
	}

	c.setOther(name, v)
	if name == ginUserClaim || name == origIAT {
		c.useGinUser()
	}
}

// setOther stores a claim that has no place in Claims.known, and keeps c.others sorted.
func (c *Claims) setOther(name string, v Value) {
	if c.othersShared {
		c.others = slices.Clone(c.others)
		c.othersShared = false
	}

	i, found := c.searchOthers(name)
	if found {
		c.others[i].value = v
		return
	}
	c.others = slices.Insert(c.others, i, claim{name, v})
}

// arrayFrom returns the array value whose elements are c.arrayElems[start:].
func (c *Claims) arrayFrom(start int) Value {
	v := Value{kind: KindArray, n: int64(start)<<32 | int64(len(c.arrayElems)-start)}
	if c.enclosingToken() != nil {
		v.s = actorArrayFlag
	}
	return v
}

// actorArrayFlag is stored in the otherwise unused Value.s of an array that belongs to an actor. An actor also inherits
// arrays from its token, so [Claims.elements] needs this flag to know whose Claims.arrayElems has the elements.
const actorArrayFlag = "actor"

// elements returns the elements of the array v, which is a claim of c or, if c is an actor, of its token.
func (c *Claims) elements(v *Value) []Value {
	if token := c.enclosingToken(); token != nil && v.s != actorArrayFlag {
		c = token
	}
	start, n := v.n>>32, int64(uint32(v.n))
	return c.arrayElems[start : start+n]
}
