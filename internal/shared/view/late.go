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
	// lateTolerance is how long after a logout, beyond the issuer's skew, a token may be issued without being reported:
	// a renewal may have been in flight, and clocks differ.
	lateTolerance = int64(10 * time.Second / time.Millisecond)
	// lateWarnEvery is the minimum time between two warnings.
	lateWarnEvery = int64(time.Minute / time.Millisecond)
	// lateConditionTTL is how long the health condition lasts after a warning. Nothing signals that the issuer was
	// fixed.
	lateConditionTTL = int64(10 * time.Minute / time.Millisecond)
)

// LateTokens reports tokens that were issued after their session or jti was revoked, which a correct issuer never does.
// The methods may be called concurrently.
type LateTokens struct {
	// FromProvider reports whether an issuer is an identity provider.
	FromProvider func(issuer string) bool

	warnedAt atomic.Int64                // the time of the last warning, in Unix milliseconds
	kind     atomic.Pointer[health.Kind] // the condition that it reported
}

type warner interface{ Warn(msg string, args ...any) }

// Note logs a warning, at most once a minute, if the token c was issued well after the rule that revokes it by its id.
// c must be from a real token. now is in Unix milliseconds.
func (l *LateTokens) Note(log warner, p *revocation.Policy, c *revocation.Claims, by revocation.Rule, now int64) {
	issued, dated := p.IssuedAt(c)
	last := l.warnedAt.Load()
	if !dated || issued <= by.Value || last <= now && now < last+lateWarnEvery || !by.DeniesID() ||
		issued <= by.Value+lateTolerance+p.Settings(c.Issuer()).Skew.Milliseconds() {
		return
	}

	if !l.warnedAt.CompareAndSwap(last, now) {
		return
	}

	kind := health.LateTokens
	if l.ProviderSession(c, by) {
		kind = health.ProviderSession
	}
	l.kind.Store(kind)
	log.Warn(kind.Message, "hint", strings.ReplaceAll(kind.Remedy, "`", ""), "condition", kind.Name)
}

// ProviderSession reports whether deny, the rule that has revoked c by an id, names a session of an identity provider.
func (l *LateTokens) ProviderSession(c *revocation.Claims, deny revocation.Rule) bool {
	return !slices.Contains(deny.Shape.Names, "jti") && l.FromProvider(c.Issuer())
}

// AddRecent adds a condition to the list if Note has warned of a late token recently.
func (l *LateTokens) AddRecent(list *health.List, now int64) {
	if kind := l.kind.Load(); kind != nil && now < l.warnedAt.Load()+lateConditionTTL {
		list.Add(kind.New())
	}
}
