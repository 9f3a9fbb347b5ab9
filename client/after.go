package client

import (
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/revocation"
)

// HeaderAfter is the HTTP header in which one service tells the next one which revocations it must not miss. In gRPC it is the metadata "revokd-after".
const HeaderAfter = "Revokd-After"

type afterKey struct{}

// WithAfter returns a context for work that must not miss earlier revocations. The texts come from [Receipt.After], or from the header [HeaderAfter] of a
// request. The middleware of packages revokdhttp and revokdgrpc calls WithAfter for each request that has the header.
func WithAfter(ctx context.Context, texts ...string) context.Context {
	known, _ := ctx.Value(afterKey{}).([]string)
	all, size := slices.Clip(known), 0
	for text := range view.SplitAfter(texts) {
		if slices.Contains(all, text) {
			continue
		}
		all = append(all, text)
		if size += len(text); size > view.MaxAfter { // no check reads more, and none says Active
			break
		}
	}
	if len(all) == len(known) {
		return ctx
	}
	return context.WithValue(ctx, afterKey{}, all)
}

// After returns the value of [HeaderAfter] for calls to other services. It is empty if the context has no texts.
func After(ctx context.Context) string {
	texts, _ := ctx.Value(afterKey{}).([]string)
	return strings.Join(texts, ", ")
}

// CheckContext is Check for the request that ctx belongs to. If ctx has texts (see [WithAfter]), the verdict includes
// the writes that they stand for, also unblocks and keeps. CheckContext waits for writes that are on their way: half a
// second, or half of the time that ctx has left if that is less. Then the verdict is Unknown with the cause
// [revocation.CauseAfter], which no [Policy] accepts. A token that is denied by its id is Revoked at once. Texts that
// are not of this cluster, or older than an hour, are ignored.
func (c *Client) CheckContext(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	if after, _ := ctx.Value(afterKey{}).([]string); len(after) > 0 {
		return c.checkAfter(ctx, claims, after)
	}
	return c.Check(claims)
}

func (c *Client) checkAfter(ctx context.Context, claims *revocation.Claims, after []string) revocation.Verdict {
	if !c.begun.Load() { // the texts cannot be read without the key
		return revocation.Verdict{Cause: revocation.CauseAfter}
	}
	needs, readable := c.after.Read(after, c.now.Load())
	if readable && len(needs) == 0 {
		return c.Check(claims)
	}
	o := CheckOptions{Freshness: c.cfg.Freshness, after: &after}
	v, held := c.after.Check(ctx, afterReplica{c}, needs, readable, func() revocation.Verdict {
		return c.CheckFresh(claims, o)
	})
	// A Policy can accept these causes too. If a node was asked and has not answered, perhaps no node has the
	// revocations.
	if !held && old(v) || v.Cause == revocation.CauseUnanswered {
		v.Status, v.Cause = revocation.Unknown, revocation.CauseAfter
	}
	return v
}

// AllowContext is Allow for the request that ctx belongs to: see [Client.CheckContext].
func (c *Client) AllowContext(ctx context.Context, claims *revocation.Claims) error {
	return c.Decide(c.CheckContext(ctx, claims))
}

// afterReplica is a client as a [view.Replica]. It keeps these methods out of the API of Client.
type afterReplica struct{ c *Client }

func (r afterReplica) Holds(needs []view.Position) bool {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	return r.holdsLocked(needs)
}

func (r afterReplica) Reach(ctx context.Context, needs []view.Position) bool {
	return r.c.wait(ctx, func() bool { return r.holdsLocked(needs) }) == nil
}

func (r afterReplica) holdsLocked(needs []view.Position) bool {
	missing := func(p view.Position) bool { return !r.c.core.ReachedOrigin(p.Origin, p.Number) }
	return !slices.ContainsFunc(needs, missing)
}
