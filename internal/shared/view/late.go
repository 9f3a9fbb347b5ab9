package view

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
)

// Times of [LateTokens], in milliseconds.
const (
	// lateTolerance is added to the issuer's configured clock skew. A token that was issued within that time after its
	// session's logout is not reported, because a refresh may have been in flight during the logout.
	lateTolerance = int64(10 * time.Second / time.Millisecond)
	// lateWarnEvery is the minimum time between two warnings.
	lateWarnEvery = int64(time.Minute / time.Millisecond)
	// lateConditionTTL is how long the health condition is reported after the last warning. It has to time out, because
	// revokd cannot tell when the issuer has been fixed.
	lateConditionTTL = int64(10 * time.Minute / time.Millisecond)
)

// LateTokens reports tokens that were issued after their session or jti was revoked, which a correct issuer never does.
// The methods may be called concurrently.
type LateTokens struct {
	// FromProvider reports whether an issuer is an identity provider.
	FromProvider func(issuer string) bool

	warnedAt atomic.Int64                // the time of the last warning, in Unix milliseconds
	kind     atomic.Pointer[health.Kind] // the health condition of the last warning
}

type warner interface{ Warn(msg string, args ...any) }

// Note is called when the rule by has revoked a token with the claims c. It logs a warning, at most once a minute, if
// the rule revokes a session or jti and the token was issued well after the rule was written. c must be from a real
// token. now is in Unix milliseconds.
func (l *LateTokens) Note(log warner, p *revocation.Policy, c *revocation.Claims, by revocation.Rule, now int64) {
	issued, dated := p.IssuedAt(c)
	last := l.warnedAt.Load()
	if !dated || issued <= by.Value || last <= now && now < last+lateWarnEvery || !revocation.DeniesID(by) ||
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

// ProviderSession reports whether the token c is from an identity provider, and was revoked by its session id rather
// than its jti. deny is the rule that has revoked it by one of the two.
func (l *LateTokens) ProviderSession(c *revocation.Claims, deny revocation.Rule) bool {
	return !slices.Contains(deny.Shape.Names, "jti") && l.FromProvider(c.Issuer())
}

// AddRecent adds a condition to the list if Note has warned of a late token recently.
func (l *LateTokens) AddRecent(list *health.List, now int64) {
	if kind := l.kind.Load(); kind != nil && now < l.warnedAt.Load()+lateConditionTTL {
		list.Add(kind.New())
	}
}
