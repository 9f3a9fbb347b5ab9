package service

import (
	"context"
	"errors"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// cacheShortcut lets a check end as soon as the verifier's cache shows that its token is Active. A function that takes
// the shortcut fills in result, and returns neither a token nor an error.
type cacheShortcut struct {
	freshness Freshness
	result    *CheckResult
}

// verify verifies a raw token at the current time. field is the name of the request field that holds it, for use in
// errors. With [token.ErrExpired] it returns the token too. shortcut may be nil.
func (c *Checker) verify(
	ctx context.Context, field, raw string, o token.Options, shortcut *cacheShortcut,
) (*token.Token, error) {
	t, err := c.verifyByBothClocks(ctx, raw, o, shortcut)

	// Strip quotes, spaces and the auth scheme only after a failure, because most callers send the bare token.
	if errors.Is(err, token.ErrMalformed) && raw != "" {
		clean, cleanErr := revocation.Clean("token", raw)
		if cleanErr != nil {
			return nil, refusal.InField(field, cleanErr)
		}
		if clean != raw {
			t, err = c.verifyByBothClocks(ctx, clean, o, shortcut)
		}
	}
	return t, refusal.InField(field, err)
}

// verifyByBothClocks verifies a token by the wall clock. If that clock may have jumped, it also verifies by the
// jump-filtered clock, and returns [node.ErrClock] if the token is valid by only one of them.
func (c *Checker) verifyByBothClocks(
	ctx context.Context, raw string, o token.Options, shortcut *cacheShortcut,
) (*token.Token, error) {
	wall, trusted := c.replica.Wall()
	o.Now = wall
	if trusted && shortcut != nil {
		return c.verifyUnlessCachedActive(ctx, raw, o, shortcut)
	}

	t, err := c.verifier.Verify(ctx, raw, o)
	if !trusted {
		o.Now = c.replica.Now()
		_, filteredErr := c.verifier.Verify(ctx, raw, o)
		// The jump-filtered clock lags after a pause, so it is not trusted to say that a token is not valid yet.
		if passesTimeChecks(err) != passesTimeChecks(filteredErr) && !errors.Is(filteredErr, token.ErrNotYetValid) {
			return nil, node.ErrClock
		}
	}
	c.setUser(t)
	return t, err
}

// verifyUnlessCachedActive fills in shortcut.result and returns nil, nil if the verifier's cache shows that the token
// is Active. Otherwise it verifies the token, and caches a [revocation.Summary] of it for the next check.
func (c *Checker) verifyUnlessCachedActive(
	ctx context.Context, raw string, o token.Options, shortcut *cacheShortcut,
) (*token.Token, error) {
	var e token.Entry
	if c.verifier.Find(raw, o.Now, &e) {
		if v := c.replica.Clears(e.Summary, shortcut.freshness); v.Status == revocation.Active {
			shortcut.result.cached = e.Cached()
			shortcut.result.Verdict = v
			return nil, nil
		}
	}

	o.Entry = &e
	t, err := c.verifier.Verify(ctx, raw, o)
	if err == nil {
		// A refresh token gets no summary, so that it is parsed at each check: [CheckResult.IsRefresh] needs its
		// claims.
		if !revocation.IsRefresh(t.Claims) {
			e.Summary = c.replica.Summarize(t.Claims, e.Summary)
		}
		// Set the user after the summary is made. If the policy changes in between, that invalidates the summary, so an
		// outdated user is not served from the cache.
		c.setUser(t)
		e.Keep(t)
	}
	return t, err
}

// setUser sets t.User from the claim that [Checker.UserClaim] names, if that function is set. t may be nil.
func (c *Checker) setUser(t *token.Token) {
	if t == nil || c.UserClaim == nil {
		return
	}
	claim, known := c.UserClaim(t.Issuer)
	t.User = token.UserOf(t.Claims, claim)
	if !known && !revocation.OnlyUser(t.Claims, t.User) {
		t.User = "" // the claim is only a guess, and another claim of the token may name the real user
	}
}

// passesTimeChecks reports whether err is anything but a failed exp or nbf check.
func passesTimeChecks(err error) bool {
	return !errors.Is(err, token.ErrExpired) && !errors.Is(err, token.ErrNotYetValid)
}

// verifyToWrite is like verify, for a token that is to be revoked or spent. A signature may look wrong only because the
// issuer has replaced its key under the same id. A check refuses such a token at once, but callers do not repeat a
// refused write, so the token would stay valid. mode says what to do until the key set has been refetched.
func (c *Checker) verifyToWrite(ctx context.Context, field, raw string, mode refetchMode) (*token.Token, error) {
	t, err := c.verify(ctx, field, raw, token.Options{}, nil)
	if !errors.Is(err, token.ErrSignature) || mode == ignoreRefetch {
		return t, err
	}

	// If the rate limit forbids a refetch, the caller must retry: otherwise any visitor could hold an application's
	// worker with a forged token.
	return c.verify(ctx, field, raw, token.Options{Recheck: true, NoFetch: mode == retryAfterRefetch}, nil)
}

// refetchMode says what a write does about a wrong signature while the key set has not been refetched yet.
type refetchMode uint8

const (
	awaitRefetch      refetchMode = iota // refetch the keys if the rate limit allows it, and verify again
	retryAfterRefetch                    // fail with [token.ErrKeysUnavailable], so as not to hold up a batch
	ignoreRefetch                        // refuse the item: a retry would stall a stream at each forged token
)

// refetchModeFor returns the refetchMode for a call with the given number of write requests or renewals. Only a call
// with a single one waits for the keys.
func refetchModeFor(items int, streamed bool) refetchMode {
	switch {
	case streamed:
		return ignoreRefetch
	case items > 1:
		return retryAfterRefetch
	}
	return awaitRefetch
}
