package revokdauth

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// checkCache is the process-wide cache of [Check]. It maps a token to its [revocation.Summary], the hashes of its
// claims. All clients can share the cache, because a client ignores a summary that another client has made.
var checkCache = sync.OnceValue(func() token.Summaries { return token.NewSummaries(defaultCacheBytes) })

// Check is [Verifier.Verify] for a service whose own middleware has verified the token. It does not look at the
// signature, the issuer or the audience, so raw must be exactly the string that was verified. In golang-jwt that is
// Token.Raw. With "Bearer " in front of it, the token counts as invalid.
//
// The middleware must also require exp, refuse refresh tokens, and verify that the token's kid is the id of the key
// that signed it. Check finds revoked keys by the kid, so whoever has stolen such a key could otherwise evade its
// revocation by writing another kid, or none.
//
// Check caches the hashes of the tokens in use, in at most 32 MiB for the process. It caches no verdict.
func Check(ctx context.Context, c *client.Client, raw string, after ...string) (context.Context, error) {
	return checkWithCache(ctx, c, checkCache(), raw, after)
}

// checkWithCache is [Check] with the cache as a parameter, so that tests can turn it off.
func checkWithCache(
	ctx context.Context, c *client.Client, cache token.Summaries, raw string, after []string,
) (context.Context, error) {
	if raw == "" {
		return ctx, ErrNoToken
	}

	// Fast path: a cached token that no revocation can match is accepted without being parsed.
	raw = strings.Clone(raw) // some servers reuse the memory of a header
	host := replica.Of(c)
	now := time.Now().UnixMilli()
	summary, cached := cache.Find(raw, now)
	r := &requestContext{Context: client.WithAfter(ctx, after...), client: c, cachedToken: cached}
	if !r.hasConsistencyTokens() && host.Clears(summary, host.Options()).Status == revocation.Active {
		return r, nil
	}

	// Slow path: parse the token, update its cache entry, and check its claims.
	t, err := token.ReadUnverified(raw)
	if err != nil {
		return ctx, wrapVerifyError(err)
	}
	// Summarize must come before setUser. A summary becomes invalid when the nodes change which claim names the user.
	// So if they do that between the two calls, the cache never serves a user that was read from the old claim.
	renewed := host.Summarize(t.Claims, summary)
	if err := setUser(host, t); err != nil {
		return ctx, err
	}
	if renewed != summary {
		cache.Keep(raw, now, t, renewed)
	}
	return r.checkClaims(raw, t)
}
