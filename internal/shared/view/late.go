package view

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/revocation"
)

// Times of [LateTokens], in milliseconds.
const (
	// lateAfter is how long after a logout, beyond the issuer's skew, a token may be dated without a fault: a renewal
	// may have been in flight, and clocks differ.
	lateAfter = int64(10 * time.Second / time.Millisecond)
	lateEvery = int64(time.Minute / time.Millisecond)      // between two log lines
	lateShown = int64(10 * time.Minute / time.Millisecond) // no event says that the cause is gone
)

const (
	lateProblem = "tokens are rejected that were issued after the logout of their session or jti"
	lateHint    = "either a renewal does not check its refresh token: make it check. Or new logins get the same id, " +
		"and are locked out: make the ids unique, and let them in with revokd withdraw TOKEN, where TOKEN is a " +
		"rejected one, or with revokd withdraw --user USER --session ID"
)

// LateTokens reports tokens that were issued after the deny of their session or jti. A careful issuer has none. The
// zero value is ready for concurrent use.
type LateTokens struct {
	logged atomic.Int64 // Unix milliseconds
}

type warner interface{ Warn(msg string, args ...any) }

// Note takes a real token, and the rule that has revoked it. now is in Unix milliseconds.
func (l *LateTokens) Note(log warner, p *revocation.Policy, c *revocation.Claims, by revocation.Rule, now int64) {
	issued, dated := p.IssuedAt(c)
	last := l.logged.Load()
	if !dated || issued <= by.Value || last <= now && now < last+lateEvery || !by.DeniesID() ||
		issued <= by.Value+lateAfter+p.Settings(c.Issuer()).Skew.Milliseconds() {
		return
	}

	first := l.logged.CompareAndSwap(last, now)
	if first {
		log.Warn(lateProblem, "hint", lateHint)
	}
}

// Warnings returns the problem and its remedies if it has occurred recently.
func (l *LateTokens) Warnings(now int64) []string {
	if last := l.logged.Load(); last == 0 || now >= last+lateShown {
		return nil
	}
	return []string{lateProblem + ": " + lateHint}
}
