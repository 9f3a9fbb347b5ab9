package client

import (
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/revocation"
)

// HeaderAfter is the HTTP header that carries consistency tokens from one service to the next. Each token names writes
// that the receiver's checks must not miss. In gRPC it is the metadata "revokd-after".
const HeaderAfter = "Revokd-After"

// afterKey is the context key of the consistency tokens, a []string.
type afterKey struct{}

// WithAfter returns a context that carries consistency tokens, so that [Client.CheckContext] does not miss the writes
// that they name. The tokens come from [Receipt.After], or from the header [HeaderAfter] of a request. The middleware
// of packages revokdhttp and revokdgrpc calls WithAfter for each request that has the header.
//
// Other services see a write without that, unless they reach no quorum or use [Any], or the write has [AckLocal]. To
// cover those cases too:
//
//	receipt, err := revokdauth.Logout(ctx)
//	...
//	ctx = client.WithAfter(ctx, receipt.After)
//
// Requests through revokdhttp.Transport, revokdgrpc.PassOnUnary or revokdgrpc.PassOnStream then carry the consistency
// token. That service waits until its replica has the logout. If the logout does not arrive, the service responds with
// 503, even if it normally fails open.
func WithAfter(ctx context.Context, texts ...string) context.Context {
	known, _ := ctx.Value(afterKey{}).([]string)
	all, size := slices.Clip(known), 0
	for text := range view.SplitAfter(texts) {
		if slices.Contains(all, text) {
			continue
		}
		all = append(all, text)
		size += len(text)
		if size > view.MaxAfter { // past this size no check answers Active, so further tokens change nothing
			break
		}
	}

	if len(all) == len(known) {
		return ctx
	}
	return context.WithValue(ctx, afterKey{}, all)
}

// After returns the value of [HeaderAfter] for calls to other services: the consistency tokens in ctx, or "".
func After(ctx context.Context) string {
	texts, _ := ctx.Value(afterKey{}).([]string)
	return strings.Join(texts, ", ")
}

// CheckContext is for a caller that needs the verdict itself instead of the error of [Client.AllowContext]. It is
// [Client.Check] with a deadline for its waits. If ctx carries consistency tokens (see [WithAfter]), the verdict
// reflects the writes that they name, including unblocks and exemptions.
//
// CheckContext waits for those writes to arrive: half a second, or half of the time that ctx has left if that is less.
// After that the verdict is Unknown with the cause [revocation.CauseAfter], which no [Policy] accepts. A token that is
// denied by its id is Revoked without waiting. Consistency tokens from another cluster, or older than an hour, are
// ignored.
func (c *Client) CheckContext(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	after, _ := ctx.Value(afterKey{}).([]string)
	return c.r.CheckContext(ctx, claims, after)
}

// AllowContext is the usual check of verified claims. It applies [Config.OnUnknown] to the verdict of
// [Client.CheckContext], and returns nil, or an error that matches [ErrRevoked] or [ErrUnknown].
//
// Without middleware, pass all claims of a verified token, from token.ParseUnverified. The check misses revocations
// that are based on a claim which you omit.
func (c *Client) AllowContext(ctx context.Context, claims *revocation.Claims) error {
	return c.decide(claims, c.CheckContext(ctx, claims))
}

// CheckNow is for a caller that needs the verdict itself instead of the error of [Client.AllowNow]. It is
// [Client.Check] with a fresh read. The verdict reflects every write that a majority of the voters had confirmed before
// the call, so in an outage it does not go on from memory. That takes a round trip to the node, and one from there to
// the voters. Concurrent calls share these round trips.
//
// CheckNow waits 2.5 s, or half of the time that ctx has left if that is less. After that a token that would be Active
// is Unknown with the cause [revocation.CauseStale].
func (c *Client) CheckNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	return c.r.CheckNow(ctx, claims)
}

// AllowNow is the check to make before a token is renewed: [Client.Allow] with the fresh read of [Client.CheckNow]. It
// ignores [Config.OnUnknown], because a token that is issued by mistake outlives the outage.
func (c *Client) AllowNow(ctx context.Context, claims *revocation.Claims) error {
	v := c.CheckNow(ctx, claims)
	if v.Status == revocation.Unknown {
		return unknownError(v.Cause.String(), "")
	}
	return c.decide(claims, v)
}
