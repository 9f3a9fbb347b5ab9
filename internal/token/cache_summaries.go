package token

import (
	"github.com/revokd/revokd/internal/revocation"
)

// Summaries caches the user and the [revocation.Summary] of tokens whose signatures the application verifies itself. It
// is separate from the cache of a [Verifier], so that a Verifier never takes these tokens for verified.
type Summaries struct{ cache *cache }

// NewSummaries returns a cache that grows on demand up to the given size.
func NewSummaries(bytes int64) Summaries { return Summaries{newCache(bytes)} }

// Find returns what Keep has stored for exactly this token, or the zero Summary. now is in Unix milliseconds.
func (s Summaries) Find(raw string, now int64) (revocation.Summary, Cached) {
	var e Entry
	e.locate(s.cache, raw)
	e.Find(now)
	return e.Summary, e.Cached()
}

// Keep stores the summary and t.User until the token expires. t is the result of [ReadUnverified] for raw.
func (s Summaries) Keep(raw string, now int64, t *Token, summary revocation.Summary) {
	var e Entry
	e.locate(s.cache, raw)
	e.Find(now)
	e.Summary = summary
	e.record.validUntil = cacheExpiry(t.Claims, 0)
	e.Keep(t)
}
