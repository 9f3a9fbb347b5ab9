package service

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// Hint returns advice for an Unknown or Expired result: which setting or claim would let the token be checked, or has
// made it expire. It returns "" if there is no such advice.
func (c *Checker) Hint(res *CheckResult) string {
	if res.Status != Unknown && res.Status != Expired || res.claims == nil {
		return ""
	}
	return c.replica.Policy().Hint(res.claims, res.Verdict.Cause)
}

// hintLogInterval is the shortest interval between two hints in the log.
const hintLogInterval = time.Minute

// hintIsDue returns true at most once per interval, also among concurrent checks.
func (c *Checker) hintIsDue(loggedAt *atomic.Int64) bool {
	now, last := c.replica.Now(), loggedAt.Load()
	return (now < last || now-last >= hintLogInterval.Milliseconds()) && loggedAt.CompareAndSwap(last, now)
}

// logHint logs which setting would let a token be checked whose result is Unknown. A proxy does not pass such advice
// on, so without the log its users would be locked out and nobody would know why.
func (c *Checker) logHint(res *CheckResult) {
	switch res.Verdict.Cause {
	case revocation.CauseLifetime, revocation.CauseClaim, revocation.CauseText:
	default:
		return // no setting helps
	}

	if res.claims == nil || !c.hintIsDue(&c.hintLoggedAt) {
		return
	}

	issuer, known := c.replica.Policy().KnownIssuer(res.claims.Issuer())
	if !known {
		issuer = "" // an unknown issuer is a claim value, which must not be logged
	}
	c.log.Warn("tokens cannot be checked", "cause", res.Cause, "issuer", issuer, "hint", c.Hint(res))
}

// warnIfIssuedAfterLogout logs a warning if a revoked token was issued well after the logout that rejects it. That
// suggests that new logins reuse a revoked session id or jti.
func (c *Checker) warnIfIssuedAfterLogout(claims *revocation.Claims, rule revocation.Rule) {
	c.lateTokens.Note(c.log, c.replica.Policy(), claims, rule, c.replica.Now())
}

// isProvider reports whether an issuer is configured as an identity provider: it publishes its keys, or reports events.
func (c *Checker) isProvider(issuer string) bool {
	if c.verifier == nil { // checks by claims need none
		return false
	}

	issuer, policy := strings.TrimSuffix(issuer, "/"), c.Policy()
	var entry *token.Issuer
	for _, i := range c.verifier.Issuers() { // one without a name comes first, and gives way to any that fits
		if i.Name == "" && policy.Together || revocation.MatchIssuer(strings.TrimSuffix(i.Name, "/"), issuer) {
			entry = i
		}
	}
	return entry != nil && (entry.Discovery || entry.JWKSURL != "" || entry.Keycloak != nil || entry.Webhook != nil)
}
