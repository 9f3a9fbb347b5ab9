package service

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// verify verifies a raw token; errors name the request's field. With [token.ErrExpired] it returns the token too.
func (c *Checker) verify(ctx context.Context, field, raw string) (*token.Token, error) {
	return c.verifyField(ctx, field, raw, nil)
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

// timely reports whether err is anything but a failed exp or nbf check.
func timely(err error) bool {
	return !errors.Is(err, token.ErrExpired) && !errors.Is(err, token.ErrNotYetValid)
}

// Text is a string from a request to an application that may contain a token, such as a header or a cookie.
type Text struct {
	Value string
	// Found says that the caller has already extracted the token, and Value is that token. Otherwise only a bare token
	// of a configured issuer is checked, and the answer [NoToken] asks the caller to search Value for one.
	Found        bool
	OtherIssuers bool // a token of an issuer that is not configured counts as no token
	Verified     bool // the caller has verified the token
	Untrusted    bool // with Verified: the caller is not trusted, and could forge claims about any user
}

var (
	errNoToken   = errors.New("the string contains no token")
	errUntrusted = errors.New("an untrusted proxy vouches for a token")
)

// longestScheme is the length of the longest HTTP auth scheme, with some margin. Any token is longer.
const longestScheme = 20

// notPlain lists the errors which suggest that a Text is not a bare token. The verifier returns them before the costly
// signature check.
var notPlain = []error{
	token.ErrMalformed, token.ErrTooLarge, token.ErrUnsigned, token.ErrDuplicateClaim, token.ErrUnknownIssuer,
	token.ErrAlgorithm,
}

// verifyText verifies the token in a Text, after skipping an auth scheme such as "Bearer". Nearly all requests have
// that form, so a cached token is found without a search.
func (c *Checker) verifyText(ctx context.Context, text *Text, s *shortcut) (*token.Token, error) {
	raw := text.Value
	if word, rest, ok := strings.Cut(raw, " "); ok && len(word) <= longestScheme {
		raw = rest
	}
	t, err := c.verifyByBothClocks(ctx, raw, s)
	switch {
	case err == nil:
	case !text.Found && slices.ContainsFunc(notPlain, func(e error) bool { return errors.Is(err, e) }),
		text.OtherIssuers && errors.Is(err, token.ErrUnknownIssuer):
		return nil, errNoToken
	}
	return t, err
}

func (t *Text) parse() (*revocation.Claims, error) {
	switch {
	case !t.Found:
		return nil, errNoToken
	case t.Untrusted:
		return nil, errUntrusted
	}
	return token.ParseUnverified(t.Value)
}
