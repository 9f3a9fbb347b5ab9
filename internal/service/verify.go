package service

import (
	"context"
	"errors"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// verify verifies a raw token; errors name the request's field. With [token.ErrExpired] it returns the token too.
func (c *Checker) verify(ctx context.Context, field, raw string) (*token.Token, error) {
	return c.verifyField(ctx, field, raw, nil)
}

// shortcut lets a check end as soon as the cache shows that its token is Active. The functions that take one then fill
// in the answer, and return neither a token nor an error.
type shortcut struct {
	freshness Freshness
	answer    *CheckResult
}

// verifyField is verify with a shortcut, which may be nil.
func (c *Checker) verifyField(ctx context.Context, field, raw string, s *shortcut) (*token.Token, error) {
	t, err := c.verifyByBothClocks(ctx, raw, s)
	// Trim only after a failure, because most callers send the bare token.
	if errors.Is(err, token.ErrMalformed) && raw != "" {
		clean, unclear := revocation.Clean("token", raw)
		if unclear != nil {
			return nil, refusal.InField(field, unclear)
		}
		if clean != raw {
			t, err = c.verifyByBothClocks(ctx, clean, s)
		}
	}
	return t, refusal.InField(field, err)
}

// verifyByBothClocks verifies a token by the wall clock. If that clock is suspect, it also verifies by guarded time
// (the wall clock with jumps filtered out), and returns [node.ErrClock] if only one of them finds the token current.
func (c *Checker) verifyByBothClocks(ctx context.Context, raw string, s *shortcut) (*token.Token, error) {
	wall, believed := c.replica.Wall()
	if believed && s != nil {
		return c.verifyOrClear(ctx, raw, wall, s)
	}
	t, err := c.verifier.Verify(ctx, raw, wall)
	if !believed {
		_, guarded := c.verifier.Verify(ctx, raw, c.replica.Now())
		// Guarded time lags after a pause, so it does not judge whether a token is from the future.
		if timely(err) != timely(guarded) && !errors.Is(guarded, token.ErrNotYetValid) {
			return nil, node.ErrClock
		}
	}
	c.setUser(t)
	return t, err
}

// verifyOrClear takes the shortcut if it can. Otherwise it verifies the token, and caches a summary for the next check.
func (c *Checker) verifyOrClear(ctx context.Context, raw string, now int64, s *shortcut) (*token.Token, error) {
	var e token.Entry
	if c.verifier.Find(raw, now, &e) {
		if v := c.replica.Clears(e.Summary, s.freshness); v.Status == revocation.Active {
			s.answer.cached, s.answer.Verdict = e.Cached(), v
			return nil, nil
		}
	}
	t, err := c.verifier.VerifyEntry(ctx, &e)
	if err == nil {
		if !t.Claims.IsRefresh() { // the shortcut has no claims, which [CheckResult.IsRefresh] needs
			e.Summary = c.replica.Summarize(t.Claims, e.Summary)
		}
		c.setUser(t) // after the summary, so that a change of the policy in between makes that void
		e.Keep(t)
	}
	return t, err
}

func (c *Checker) setUser(t *token.Token) {
	if t == nil || c.UserClaim == nil {
		return
	}
	claim, known := c.UserClaim(t.Issuer)
	t.User = token.UserOf(t.Claims, claim)
	if !known && !t.Claims.OnlyUser(t.User) {
		t.User = "" // a guess might be another user's id
	}
}

// timely reports whether err is anything but a failed exp or nbf check.
func timely(err error) bool {
	return !errors.Is(err, token.ErrExpired) && !errors.Is(err, token.ErrNotYetValid)
}

// verifyToWrite is verify for a token that is to be revoked or spent. A check refuses a wrong signature at once,
// although the issuer may have replaced its key under the same id. Nobody repeats a write after such a refusal.
func (c *Checker) verifyToWrite(ctx context.Context, field, raw string, r refetch) (*token.Token, error) {
	t, err := c.verify(ctx, field, raw)
	if !errors.Is(err, token.ErrSignature) || r == ignoreRefetch {
		return t, err
	}

	if r == retryAfterRefetch {
		ctx = ended
	}
	bare, _ := revocation.Clean("token", raw) // verify has parsed it
	if _, err := c.verifier.VerifyReport(ctx, bare); err != nil {
		return nil, refusal.InField(field, err)
	}
	return c.verify(ctx, field, raw)
}

// refetch says what a write does about a wrong signature until the key set has been refetched.
type refetch uint8

const (
	awaitRefetch      refetch = iota
	retryAfterRefetch         // fail with [token.ErrKeysUnavailable]: one item must not hold up the rest of a batch
	ignoreRefetch             // refuse the item: a retry would stall a stream at each forged token
)

// refetchFor returns how a call with so many items deals with a wrong signature.
func refetchFor(items int, streamed bool) refetch {
	switch {
	case streamed:
		return ignoreRefetch
	case items > 1:
		return retryAfterRefetch
	}
	return awaitRefetch
}
