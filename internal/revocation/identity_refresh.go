package revocation

import (
	"crypto/sha256"
	"encoding/base64"
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file reads what the rotation of a refresh token needs from its claims: the session, the generation and the time
// of the login. The rotation itself is in rotation.go.

// maxGeneration is the largest value of the gen claim with which a refresh token can still be rotated.
const maxGeneration = math.MaxInt32 - 1

// Refresh describes a refresh token that is about to be exchanged for a new one. [Policy.Refresh] makes it.
type Refresh struct {
	Claims     *Claims // the claims of the refresh token
	Session    string  // the session id, which all generations of the token share
	Generation int32   // the gen claim, or 0 if the token has none

	markMatch      Match // the match under which the session's newest generation (its [Mark]) is stored
	loginTime      int64 // auth_time, or else the time of issue, in Unix seconds; -1 if unknown
	sessionDerived bool  // the token has no session claim, so Session comes from deriveSessionID
}

// Refresh reads the claims of a refresh token. payload returns the token's exact JSON, or nil if that is not known. It
// is called only for a token without session and jti. Errors are *FieldError.
func (p *Policy) Refresh(c *Claims, payload func() []byte) (r Refresh, err error) {
	r = Refresh{Claims: c, loginTime: -1}
	if v := c.Lookup("gen"); v.kind != KindMissing {
		if v.kind != KindInt || v.n < 0 || v.n > maxGeneration {
			return r, integerError("gen", v, "an integer from 0 to 2147483646")
		}
		r.Generation = int32(v.n)
	}

	// Find the time of the login.
	s := p.settings(c.Issuer())
	if v := c.Lookup(authTime); v.kind != KindMissing {
		r.loginTime = v.n
		if v.kind != KindInt || v.n < 0 || v.n > math.MaxUint32 {
			return r, integerError(authTime, v, "whole seconds since 1970")
		}
	} else if issued := s.issuedAt(c); issued != unknownTime {
		r.loginTime = min(max(issued-s.Backdated.Milliseconds(), 0)/1000, math.MaxUint32)
	}

	// Find the session id, or derive one.
	name := s.roleClaims()[sessionRole]
	session := c.Find(name)
	if !session.isID() { // fall back to sid, as Policy.Session does
		name, session = DefaultSessionClaim, c.known[placeSession]
	}
	switch {
	case session.isID():
		r.Session = textOf(session)
	case session.kind != KindMissing && !session.isEmptyString():
		const limit = "a string or an integer"
		return r, &FieldError{Field: name, Kind: "malformed", ValueKind: session.kind.String(), Limit: limit}
	default:
		r.Session, err = deriveSessionID(c, payload)
		if err != nil {
			return r, err
		}
		r.sessionDerived = true
	}

	iss := c.knownValue(placeIssuer)
	if iss.kind != KindString {
		return r, &FieldError{Field: "iss", Kind: "malformed", ValueKind: iss.kind.String(), Limit: "a string"}
	}
	r.markMatch = Match{claims: []claim{{"iss", *iss}, {tokenFamily, String(r.Session)}}}
	return r, nil
}

// deriveSessionID derives a session id for a token that has none, from its issuer and its jti or, without one, its
// payload. The derivation must never change: the record that shows a token to be spent (a [Mark]) is stored under this
// id, and every node of every release must find it when the token is replayed.
func deriveSessionID(c *Claims, payload func() []byte) (string, error) {
	source, text := "jti", ""
	if id := c.known[placeJTI]; id.isID() {
		text = textOf(id)
	} else {
		source, text = "payload", string(payload())
	}
	if text == "" {
		const limit = "a session claim or a jti: without them, send the token or its payload"
		return "", &FieldError{Field: "claims", Kind: "missing", Limit: limit}
	}

	iss := c.Issuer()
	sum := sha256.Sum256([]byte("revokd family\x00" + strconv.Itoa(len(iss)) + ":" + iss + source + ":" + text))
	return base64.RawURLEncoding.EncodeToString(sum[:16]), nil
}

// integerError returns the error for a claim whose value v is not an integer, or is out of range.
func integerError(field string, v Value, limit string) error {
	if v.kind == KindInt {
		return &FieldError{Field: field, Kind: "out_of_range", ValueKind: v.kind.String(), Limit: limit}
	}
	return &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
}

// typeClaims are the claims in which a refresh token says what it is.
var typeClaims = [...]string{"typ", "type", "token_type", "tokenType", "token_use"}

// IsRefresh reports whether the token declares itself a refresh token, as those of common libraries and providers do: a
// claim such as typ or token_use begins with "refresh". Claims named in except are ignored.
func IsRefresh(c *Claims, except ...string) bool {
	const prefix = "refresh"
	for _, name := range typeClaims {
		i, ok := c.searchOthers(name) // not Lookup, which can call IsRefresh: that cycle makes checks allocate
		if !ok {
			continue
		}
		kind, _ := c.others[i].value.AsString()
		if strings.EqualFold(kind[:min(len(kind), len(prefix))], prefix) && !slices.Contains(except, name) {
			return true
		}
	}
	return false
}
