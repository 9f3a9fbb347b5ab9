package revocation

import (
	"crypto/sha256"
	"encoding/base64"
	"math"
	"slices"
	"strconv"
	"strings"
)

// MaxGeneration is the largest gen of a token that can be rotated.
const MaxGeneration = math.MaxInt32 - 1

// Refresh is a refresh token that is to be exchanged. [Policy.Refresh] makes it. For revokd's own packages only.
type Refresh struct {
	Claims     *Claims
	Session    string // the id of its token family
	Generation int32

	mark     Match // identifies the family's Mark record
	login    int64 // auth_time, or else iat, in Unix seconds; -1: unknown
	nameless bool  // the token has no session claim
}

// Refresh reads the claims of a refresh token. payload returns the token's exact JSON, or nil if that is not known. It
// is called only for a token without session and jti. Errors are *FieldError. For revokd's own packages only.
func (p *Policy) Refresh(c *Claims, payload func() []byte) (r Refresh, err error) {
	r = Refresh{Claims: c, login: -1}
	if v := c.Lookup("gen"); v.kind != KindMissing {
		if v.kind != KindInt || v.n < 0 || v.n > MaxGeneration {
			return r, badInteger("gen", v, "an integer from 0 to 2147483646")
		}
		r.Generation = int32(v.n)
	}
	s := p.settings(c.Issuer())
	if v := c.Lookup(authTime); v.kind != KindMissing {
		r.login = v.n
		if v.kind != KindInt || v.n < 0 || v.n > math.MaxUint32 {
			return r, badInteger(authTime, v, "whole seconds since 1970")
		}
	} else if issued := s.issued(c); issued != unknownTime {
		r.login = min(max(issued-s.Backdated.Milliseconds(), 0)/1000, math.MaxUint32)
	}
	name := s.roles()[1]
	session := c.Find(name)
	if !session.names() { // fall back to sid, as Policy.Session does
		name, session = DefaultSessionClaim, c.known[placeSession]
	}
	switch {
	case session.names():
		r.Session = textOf(session)
	case session.kind != KindMissing && !session.empty():
		return r, &FieldError{Field: name, Kind: "malformed", ValueKind: session.kind.String(), Limit: "a string or an integer"}
	default:
		if r.Session, err = newFamily(c, payload); err != nil {
			return r, err
		}
		r.nameless = true
	}
	iss := c.at(placeIssuer)
	if iss.kind != KindString {
		return r, &FieldError{Field: "iss", Kind: "malformed", ValueKind: iss.kind.String(), Limit: "a string"}
	}
	r.mark = Match{claims: []claim{{"iss", *iss}, {tokenFamily, String(r.Session)}}}
	return r, nil
}

// newFamily derives a session id for a token that has none. The derivation must never change: a replayed token must
// find its [Mark], on every node and in every release.
func newFamily(c *Claims, payload func() []byte) (string, error) {
	by, text := "jti", ""
	if id := c.known[placeID]; id.names() {
		text = textOf(id)
	} else {
		by, text = "payload", string(payload())
	}
	if text == "" {
		const limit = "a session claim or a jti: without them, send the token or its payload"
		return "", &FieldError{Field: "claims", Kind: "missing", Limit: limit}
	}
	iss := c.Issuer()
	sum := sha256.Sum256([]byte("revokd family\x00" + strconv.Itoa(len(iss)) + ":" + iss + by + ":" + text))
	return base64.RawURLEncoding.EncodeToString(sum[:16]), nil
}

func badInteger(field string, v Value, limit string) error {
	if v.kind == KindInt {
		return &FieldError{Field: field, Kind: "out_of_range", ValueKind: v.kind.String(), Limit: limit}
	}
	return &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
}

// IsRefresh reports whether the token calls itself a refresh token, as those of common libraries and providers do, in a
// claim that is not among except. For revokd's own packages only.
func (c *Claims) IsRefresh(except ...string) bool {
	const mark = "refresh"
	for _, name := range [...]string{"typ", "type", "token_type", "tokenType", "token_use"} {
		kind, _ := c.Lookup(name).AsString()
		if strings.EqualFold(kind[:min(len(kind), len(mark))], mark) && !slices.Contains(except, name) {
			return true
		}
	}
	return false
}
