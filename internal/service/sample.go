package service

import (
	"strings"

	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Sample describes a checked token that has a valid signature, or claims that the caller vouches for. It is valid only
// during the call of [Checker.Sampled].
type Sample struct {
	Message any // see [CheckRequest]; nil if the caller has sent a token

	claims        *revocation.Claims
	payload, text string
	cached        token.Cached // in place of the above; parsed only if the sample is taken
}

func (c *Checker) sample(q *CheckRequest, a *CheckResult) {
	switch {
	case c.Sampled == nil:
	case a.cacheHit():
		c.Sampled(Sample{cached: a.cached})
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
	if s.cached.Raw != "" {
		t, err := s.cached.Parse()
		if err != nil { // cannot happen during the check
			return nil, ""
		}
		s.claims, s.payload = t.Claims, t.Payload
	}
	kid, _ = s.claims.Lookup(revocation.HeaderKID).AsString()
	payload = []byte(s.payload)
	if s.text != "" {
		payload = jwtpart.Payload(s.text)
	}
	return payload, strings.Clone(kid)
}
