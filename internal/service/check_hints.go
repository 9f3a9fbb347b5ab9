package service

import (
	"time"

	"github.com/revokd/revokd/revocation"
)

// Hint says which setting or claim would let the token of an Unknown answer be checked, or has made it expire. It is
// empty if there is none.
func (c *Checker) Hint(a *CheckResult) string {
	if a.Status != Unknown && a.Status != Expired || a.claims == nil {
		return ""
	}
	return c.replica.Policy().Hint(a.claims, a.Verdict.Cause)
}

// hintEvery is the shortest interval between two log lines of logHint.
const hintEvery = time.Minute

// logHint logs the setting that makes a token Unknown. A proxy shows no hint, so its users would be locked out and
// nobody would know why.
func (c *Checker) logHint(a *CheckResult) {
	switch a.Verdict.Cause {
	case revocation.CauseLifetime, revocation.CauseClaim, revocation.CauseText:
	default:
		return // no setting helps
	}
	now, last := c.replica.Now(), c.loggedAt.Load()
	if a.claims == nil || now >= last && now-last < hintEvery.Milliseconds() || !c.loggedAt.CompareAndSwap(last, now) {
		return
	}
	issuer, known := c.replica.Policy().KnownIssuer(a.claims.Issuer())
	if !known {
		issuer = "" // an unknown issuer is a claim value, which must not be logged
	}
	c.log.Warn("tokens cannot be checked", "cause", a.Cause, "issuer", issuer, "hint", c.Hint(a))
}

// noteRevoked reports a token that was issued after its logout.
func (c *Checker) noteRevoked(claims *revocation.Claims, by revocation.Rule) {
	c.late.Note(c.log, c.replica.Policy(), claims, by, c.replica.Now())
}

// Warnings says what the checks have shown to be wrong with the application's tokens, and what helps.
func (c *Checker) Warnings() []string { return c.late.Warnings(c.replica.Now()) }
