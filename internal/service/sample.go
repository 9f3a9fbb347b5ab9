package service

import (
	"encoding/base64"
	"strings"

	"github.com/revokd/revokd/revocation"
)

// Sample is a check of a genuine token, or of claims that the caller vouches for. It is valid during the call of
// [Checker.Sampled].
type Sample struct {
	Message any // see [Question]; nil if the caller has sent a token

	claims        *revocation.Claims
	payload, text string
}

func (c *Checker) sample(q *Question, a *Answer) {
	switch {
	case c.Sampled == nil:
	case a.Token != nil:
		c.Sampled(Sample{claims: a.claims, payload: a.Token.Payload})
	case q.Claims == nil:
		c.Sampled(Sample{claims: a.claims, text: q.Text.Value})
	case q.Message != nil:
		c.Sampled(Sample{Message: q.Message})
	}
}

// Token returns the payload and the key id of a Sample without a Message.
func (s Sample) Token() (payload []byte, kid string) {
	kid, _ = s.claims.Lookup(revocation.HeaderKID).AsString()
	if payload = []byte(s.payload); s.text != "" { // the checker has parsed this token
		_, rest, _ := strings.Cut(s.text, ".")
		encoded, _, _ := strings.Cut(rest, ".")
		payload, _ = base64.RawURLEncoding.DecodeString(encoded)
	}
	return payload, strings.Clone(kid)
}
