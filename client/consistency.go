package client

import (
	"context"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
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
// The replica of another service may be a few milliseconds behind. To call that service right after a logout:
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
// [Client.Check] with read-your-writes consistency. If ctx carries consistency tokens (see [WithAfter]), the verdict
// reflects the writes that they name, including unblocks and exemptions.
//
// CheckContext waits for those writes to arrive: half a second, or half of the time that ctx has left if that is less.
// After that the verdict is Unknown with the cause [revocation.CauseAfter], which no [Policy] accepts. A token that is
// denied by its id is Revoked without waiting. Consistency tokens from another cluster, or older than an hour, are
// ignored.
func (c *Client) CheckContext(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	if c.starting() {
		ask := func(asker *Client, askUntil time.Duration) revocation.Verdict {
			return asker.checkContext(ctx, claims, askUntil)
		}
		v, done := c.checkDuringStart(ctx, claims, false, ask)
		if done {
			return v
		}
	}
	return c.checkContext(ctx, claims, 0)
}

// checkContext is CheckContext on this replica. askUntil is that of [CheckOptions].
func (c *Client) checkContext(
	ctx context.Context, claims *revocation.Claims, askUntil time.Duration,
) revocation.Verdict {
	o := CheckOptions{Freshness: c.cfg.Freshness, local: true}
	if after, _ := ctx.Value(afterKey{}).([]string); len(after) > 0 && claims != nil {
		v, held := c.checkAfter(ctx, claims, o, after)
		if !held && staleOrNotReady(v) { // a fail-open Policy accepts these causes, but a named write may be missing
			v.Cause = revocation.CauseAfter
		}
		return v
	}

	o.askUntil = askUntil
	return c.CheckFresh(claims, o)
}

// checkAfter is CheckFresh with consistency tokens. held reports whether the replica has the writes that they name.
func (c *Client) checkAfter(
	ctx context.Context, claims *revocation.Claims, o CheckOptions, after []string,
) (v revocation.Verdict, held bool) {
	if !c.initialized.Load() { // consistency tokens cannot be decrypted without the cluster's key
		return revocation.Verdict{Cause: revocation.CauseNotReady}, false
	}

	needs, readable := c.afterCodec.Read(after, c.now.Load())
	if readable && len(needs) == 0 {
		return c.CheckFresh(claims, o), true
	}

	o.after = &after
	v, held = c.afterCodec.Check(ctx, afterReplica{c}, needs, readable, func() revocation.Verdict {
		return c.CheckFresh(claims, o)
	})
	if v.Cause == revocation.CauseUnanswered { // in Filter mode, this may mean that no node has the write
		v.Cause = revocation.CauseAfter
	}
	return v, held
}

// AllowContext is the usual check of verified claims. It applies [Config.OnUnknown] to the verdict of
// [Client.CheckContext], and returns nil, or an error that matches [ErrRevoked] or [ErrUnknown].
//
// Without middleware, pass all claims of a verified token, from token.ParseUnverified. The check misses revocations
// that are based on a claim which you omit.
func (c *Client) AllowContext(ctx context.Context, claims *revocation.Claims) error {
	return c.decide(claims, c.CheckContext(ctx, claims))
}

// afterReplica adapts a Client to [view.Replica], which keeps these methods out of the API of Client.
type afterReplica struct{ c *Client }

func (r afterReplica) Holds(needs []view.Position) bool {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	return view.Reached(r.c.core, needs)
}

func (r afterReplica) Reach(ctx context.Context, needs []view.Position) bool {
	return r.c.wait(ctx, func() bool { return view.Reached(r.c.core, needs) }) == nil
}

// readTimeout limits a fresh read. Nodes use the same limit.
const readTimeout = 2500 * time.Millisecond

// CheckNow is for a caller that needs the verdict itself instead of the error of [Client.AllowNow]. It is
// [Client.Check] with a fresh read. The verdict reflects every write that a majority of the voters had confirmed before
// the call. That takes a round trip to the node, and one from there to the voters. Concurrent calls share these round
// trips.
//
// CheckNow waits 2.5 s, or half of the time that ctx has left if that is less. After that a token that would be Active
// is Unknown with the cause [revocation.CauseStale].
func (c *Client) CheckNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	if claims == nil {
		return c.Check(nil)
	}

	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	if c.starting() {
		v, done := c.checkDuringStart(ctx, claims, false, func(asker *Client, _ time.Duration) revocation.Verdict {
			return asker.checkNow(ctx, claims)
		})
		if done && v.Cause != revocation.CauseUnanswered { // otherwise the replica may still be in time
			return v
		}
	}
	return c.checkNow(ctx, claims)
}

// checkNow is CheckNow on this replica, until ctx ends.
func (c *Client) checkNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	for began := c.elapsed.Mono(); ; {
		complete := c.freshRead(ctx)
		// In Filter mode the lookup may go to a different, staler node than the fresh read. Retry in that case.
		if v, asOf := c.checkAtAnyAge(claims); !complete || v.Status != revocation.Active || asOf >= began {
			return view.AfterRead(v, complete)
		}
	}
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

// freshRead makes a fresh read: it waits until the replica has every write that a majority had confirmed before the
// call. It reports whether that succeeded.
func (c *Client) freshRead(ctx context.Context) bool {
	if !c.initialized.Load() || ctx.Err() != nil {
		return false
	}

	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	_ = c.step(replication.BeginRead{})
	read, _ := c.core.Reads()
	c.mu.Unlock()

	return c.wait(ctx, func() bool {
		_, done := c.core.Reads()
		return done >= read && c.ready.Load() && !c.keyMismatch
	}) == nil
}

// checkAtAnyAge checks a token without a staleness limit. If the check needed a node's answer, asOf is the time, on
// Client.elapsed, up to which that node had caught up. Otherwise asOf is the largest Duration.
func (c *Client) checkAtAnyAge(claims *revocation.Claims) (v revocation.Verdict, asOf time.Duration) {
	h := c.data.Load()
	defer runtime.KeepAlive(h)
	if h.filtered != nil && c.ready.Load() &&
		h.table.CheckWith(claims, c.now.Load(), h.filtered).Cause == revocation.CauseUnanswered {
		return c.askNode(h, claims, CheckOptions{}, 0)
	}
	return c.CheckFresh(claims, CheckOptions{Freshness: Any, local: true}), math.MaxInt64
}
