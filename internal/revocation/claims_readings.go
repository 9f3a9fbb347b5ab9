package revocation

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// A record can name only scalar values, but a token may have an object, a float or an overlong string in the claim that
// the record names. Ignoring such a claim could let a revoked token pass. This file finds the readings of the claim
// instead: the scalar values that it can stand for. For example, 5.0 stands for 5, and so does the user {"id":5}.

// readings holds the scalar values that a claim can stand for.
type readings struct {
	certain         []Value // values that the claim surely stands for, such as 5 for 5.0
	possible        []Value // values that it may stand for, such as an object's members; KindUnusable means any value
	hasRoundedFloat bool    // the claim has a float of 2^53 or more, so the issuer may have rounded an id
}

// readings returns the scalar values that the claim n can stand for. s are the settings of the token's issuer.
func (c *Claims) readings(n *claimName, s *Settings) readings {
	r := c.readingsKeepingLargeFloats(n, s)
	r.hasRoundedFloat = slices.ContainsFunc(r.possible, Value.isFloat)
	if r.hasRoundedFloat {
		r.possible = slices.DeleteFunc(r.possible, Value.isFloat)
		// A rounded float may stand for other ids too, so it counts as any value. A user id is the exception: otherwise
		// the logout of one user would reject the tokens of all users with such ids.
		if !s.isUserClaim(n.name) {
			r.possible = append(r.possible, unusableValue)
		}
	}
	return r
}

// isUserClaim reports whether the named claim can hold the id of the user.
func (s *Settings) isUserClaim(name string) bool {
	place, rank := fallbackFor(name)
	return name == "sub" || name == s.UserClaim || rank != 0 && place == placeUser
}

// readingsKeepingLargeFloats does the work of [Claims.readings]. A float so large that it may have been rounded is
// returned as it is among the possible values, and the caller decides what it stands for.
func (c *Claims) readingsKeepingLargeFloats(n *claimName, s *Settings) (r readings) {
	v := c.ownValue(n)
	if v == unusableValue {
		for i := range n.ancestors { // n is a JSON pointer into an array, and can mean any of its elements
			if list := c.ownValue(&n.ancestors[i]); list.kind == KindArray {
				r.add(c, list, true)
				return readings{possible: append(r.possible, r.certain...)}
			}
		}
	}

	// If the claim identifies a user, session, client or tenant, look for the id within its value.
	for role, roleClaim := range s.roleClaims() {
		if v.kind == KindUnusable && (n.name == roleClaim || int(n.place) == rolePlaces[role]) {
			return c.idReadings(n.name, v, rolePlaces[role], roleClaim)
		}
	}

	r.add(c, v, true)
	return r
}

// idReadings returns the ids that v can stand for. v is an object, a float or another unusable value of the claim name,
// which identifies a user, session, client or tenant. place says which of these, for example placeUser, and roleClaim
// is the claim in which the issuer's settings expect that id.
func (c *Claims) idReadings(name string, v Value, place int, roleClaim string) (r readings) {
	// For a user, ignore the object's keys. Otherwise revoking a user called "id" would hit every {"id": ...}.
	r.add(c, v, place != placeUser)

	// Find the value that is certainly the id. Take roleClaim if it points to a member of v, else a member with a usual
	// name such as "id", else roleClaim elsewhere in the token.
	var configured, fromFallbacks readings
	if n := newClaimName(roleClaim); roleClaim != name {
		configured.add(c, c.ownValue(&n), false)
	}
	memberPrefix := memberClaimName(name, "")
	switch {
	case len(configured.certain) > 0 && strings.HasPrefix(roleClaim, memberPrefix):
		// The settings say which member is the id. Drop the other values of the same format: the number of the user's
		// company, say, could equal the id of another user. Without such a setting any value may be the id.
		var formats idFormat
		for _, id := range configured.certain {
			formats |= idFormatOf(id)
		}
		r.certain = configured.certain
		r.possible = slices.DeleteFunc(r.possible, func(v Value) bool { return idFormatOf(v)&formats != 0 })
	case len(r.certain) == 0:
		var member readings
		member.add(c, c.idMember(memberPrefix, place), false)
		r.certain = member.certain
	}
	if len(r.certain) == 0 {
		r.certain = configured.certain
	}

	// The token's fallback claims for the role, such as user_id, may hold the id as well.
	for _, o := range c.others {
		if fallbackPlace, rank := fallbackFor(o.name); rank != 0 && fallbackPlace == place {
			fromFallbacks.add(c, o.value, false)
		}
	}
	r.possible = slices.Concat(r.possible, fromFallbacks.certain, fromFallbacks.possible, configured.certain)
	return r
}

// idMember returns the member of an object claim that is most likely the id of a user, session, client or tenant, as
// selected by place. It ranks the members' names like fallback claims, so user_id beats email. memberPrefix is the JSON
// pointer to the object with a final slash, for example "/sub/".
func (c *Claims) idMember(memberPrefix string, place int) (id Value) {
	bestRank := math.MaxInt
	for _, o := range c.others {
		member, isMember := strings.CutPrefix(o.name, memberPrefix)
		if !isMember || o.value.kind == KindMissing || o.value.isEmptyString() || member == ginUserClaim {
			continue
		}

		switch fallbackPlace, rank := fallbackFor(member); {
		case member == "id" && place != placeUser: // fallbackFor lists "id" only for users
			return o.value
		case rank != 0 && fallbackPlace == place && int(rank) < bestRank:
			id, bestRank = o.value, int(rank)
		}
	}
	return id
}

// add adds the scalar values that v, a claim of c, can stand for. If withKeys is set and v is an object, the names of
// its members count as such values too.
func (r *readings) add(c *Claims, v Value, withKeys bool) {
	switch {
	case v.kind == KindMissing:
	case v.kind == KindArray:
		for _, e := range c.elements(&v) {
			r.add(c, e, withKeys)
		}
	case v.kind != KindUnusable:
		r.certain = append(r.certain, v)
	case v.n == rawString && utf8.ValidString(v.s):
		// The string is too long for any record, but its Unicode NFC form may be short enough.
		if short := String(norm.NFC.String(v.s)); short.isScalar() {
			r.possible = append(r.possible, short)
		}
	case v.n == rawNumber:
		r.addNumber(v)
	case v.n == rawJSON:
		var leaves readings
		leaves.addScalarsInJSON(v.s, withKeys)
		r.possible = slices.Concat(r.possible, leaves.certain, leaves.possible)
	default:
		r.possible = append(r.possible, unusableValue)
	}
}

// addNumber adds the scalar values that v can stand for. v is a number that is not a 64-bit integer in plain notation,
// such as 5.0 or 1e21.
func (r *readings) addNumber(v Value) {
	r.certain = append(r.certain, String(v.s))
	if allDigits(strings.TrimPrefix(v.s, "-")) && v.s != "-0" {
		return // an integer beyond 64 bits stands only for its digits
	}

	f, err := strconv.ParseFloat(v.s, 64)
	switch n, whole := v.Version(); {
	case whole: // such as 5.0 or 5e0
		r.certain = append(r.certain, Int(n), String(strconv.FormatInt(n, 10)))
	case err == nil && math.Abs(f) < exactFloatLimit: // has a fraction
		r.certain = append(r.certain, String(strconv.FormatFloat(f, 'f', -1, 64)))
	case err == nil: // 2^53 or more, so possibly rounded
		r.certain = append(r.certain, printedForms(f)...)
		r.possible = append(r.possible, v)
	default: // too large for a float64
		r.possible = append(r.possible, v)
	}
}

// addScalarsInJSON adds every scalar in text, which is valid JSON, at any depth. If withKeys is set, it adds the names
// of members too.
func (r *readings) addScalarsInJSON(text string, withKeys bool) {
	for p := (parser{in: text}); p.pos < len(text); {
		if strings.IndexByte("{}[],: \t\r\n", p.peek()) >= 0 {
			p.pos++
			continue
		}

		v, err := p.readValue(0, false)
		if err != nil {
			r.possible = append(r.possible, unusableValue)
			return
		}

		// A string that is followed by a colon is the name of a member.
		p.skipSpace()
		if withKeys || p.peek() != ':' {
			r.add(nil, v, withKeys)
		}
	}
}

// readingsForAnySettings returns every scalar value that the claim n can stand for, certainly or possibly. It is for
// callers that do not have the settings of the token's issuer.
func (c *Claims) readingsForAnySettings(n *claimName) []Value {
	r := c.readings(n, &Settings{})
	if v := c.ownValue(n); v.kind == KindUnusable { // the settings could name any other claim as the id
		r.add(c, v, true)
		for _, v := range c.known[:placeKID] {
			r.add(c, v, false)
		}
		for _, o := range c.others {
			r.add(c, o.value, false)
		}
	}

	distinct := map[Value]bool{}
	for _, v := range append(r.certain, r.possible...) {
		distinct[v] = true
	}
	return slices.Collect(maps.Keys(distinct))
}

// withReadings makes the named claims comparable, in c and in its actors. It replaces each one that has an unusable
// value, such as an object, by an array of the scalars that read returns for it. It never changes c: the result is a
// copy, or c itself if there is nothing to replace.
func (c *Claims) withReadings(names []claimName, read func(*Claims, *claimName) []Value) *Claims {
	result := c
	for party := 0; party <= len(c.actors()); party++ {
		for i := range names {
			n := &names[i]
			from := c.tokenOrActor(party)
			v := from.ownValue(n)
			if !from.isUncomparable(&v) ||
				slices.ContainsFunc(names[:i], func(o claimName) bool { return o.name == n.name }) {
				continue // comparable, or a repeated name
			}

			if result == c {
				result = c.Copy()
			}
			to := result.tokenOrActor(party)
			start := len(to.arrayElems)
			to.othersShared = true
			to.arrayElems = append(slices.Clip(to.arrayElems), read(from, n)...)
			v = to.arrayFrom(start)
			if n.place >= 0 {
				to.known[n.place] = v
			} else {
				to.setOther(n.name, v)
			}
		}
	}
	return result
}

// tokenOrActor returns the token c for the number 0, and otherwise the actor with that number, counted from 1.
func (c *Claims) tokenOrActor(number int) *Claims {
	if number == 0 {
		return c
	}
	return c.chain.actors[number-1]
}

// isUncomparable reports whether v is unusable, or an array with an unusable element.
func (c *Claims) isUncomparable(v *Value) bool {
	if v.kind == KindArray {
		return slices.ContainsFunc(c.elements(v), func(e Value) bool { return e.kind == KindUnusable })
	}
	return v.kind == KindUnusable
}
