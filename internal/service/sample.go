package service

import (
	"context"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/token"
)

// Sample describes a checked token that has a valid signature, or claims that the caller vouches for. It is valid only
// during the call of [Checker.OnSample].
type Sample struct {
	Message any // the request message, if the caller has sent claims; nil if it has sent a token

	claims       *revocation.Claims
	payload, raw string       // the token's JSON payload, or else the raw token
	cached       token.Cached // replaces the fields above after a cache hit; parsed only if Token is called
}

// lookUpAndSample looks up the claims of res. If only a limited caller vouches for them, a node samples them as that
// caller's.
func (c *Checker) lookUpAndSample(
	ctx context.Context, req *CheckRequest, res *CheckResult, standing view.Standing,
) revocation.Verdict {
	limited := req.Caller.LimitedID()
	if limited == "" || c.node == nil || req.Freshness.Synthetic || res.Token != nil && res.Token.KeyErr == nil {
		return c.lookUp(ctx, req, res.claims, standing)
	}

	req.Freshness.Synthetic = true
	v := c.lookUp(ctx, req, res.claims, standing)
	c.node.SampleCheck(res.claims, &v, limited)
	return v
}

// saw adds t, which came with a write by a caller, to the node's statistics of tokens.
func (w *Writer) saw(by *access.Caller, t *token.Token, use revocation.Use) {
	if t.KeyErr == nil {
		by = nil // the signature vouches for it
	}
	w.node.Saw(t.Claims, use, by.LimitedID())
}

// reportSample passes the token of a check to [Checker.OnSample], if that is set. Claims that the caller has parsed are
// passed as their [CheckRequest.Message], and not at all without one.
func (c *Checker) reportSample(req *CheckRequest, res *CheckResult) {
	switch {
	case c.OnSample == nil, req.Freshness.Synthetic:
	case res.cacheHit():
		c.OnSample(Sample{cached: res.cached})
	case res.Token != nil:
		c.OnSample(Sample{claims: res.claims, payload: res.Token.Payload})
	case req.Claims == nil:
		c.OnSample(Sample{claims: res.claims, raw: req.Text.Value})
	case req.Message != nil:
		c.OnSample(Sample{Message: req.Message})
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
	if s.raw != "" {
		payload = jwtpart.Payload(s.raw)
	}
	return payload, strings.Clone(kid)
}
