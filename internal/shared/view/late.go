package view

import (
	"slices"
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
// methods may be called concurrently.
type LateTokens struct {
	// FromProvider reports whether an issuer is an identity provider.
	FromProvider func(issuer string) bool

	logged atomic.Int64                // Unix milliseconds
	kind   atomic.Pointer[health.Kind] // what was logged then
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

	if !l.logged.CompareAndSwap(last, now) {
		return
	}

	kind := health.LateTokens
	if l.ProviderSession(c, by) {
		kind = health.ProviderSession
	}
	l.kind.Store(kind)
	log.Warn(kind.Message, "hint", strings.ReplaceAll(kind.Remedy, "`", ""), "condition", kind.Name)
}

// ProviderSession reports whether the deny of an id, which has revoked a token, is for an identity provider's session.
func (l *LateTokens) ProviderSession(c *revocation.Claims, deny revocation.Rule) bool {
	return !slices.Contains(deny.Shape.Names, "jti") && l.FromProvider(c.Issuer())
}

// AddRecent adds a condition to the list if there has been such a token recently.
func (l *LateTokens) AddRecent(list *health.List, now int64) {
	if kind := l.kind.Load(); kind != nil && now < l.logged.Load()+lateShown {
		list.Add(kind.New())
	}
}
