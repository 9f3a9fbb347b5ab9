package view

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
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
		kind := health.LateTokens
		log.Warn(kind.Message, "hint", strings.ReplaceAll(kind.Remedy, "`", ""), "condition", kind.Name)
	}
}

// Recent reports whether there has been such a token recently.
func (l *LateTokens) Recent(now int64) bool {
	return l.logged.Load() != 0 && now < l.logged.Load()+lateShown
}
