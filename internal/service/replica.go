package service

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

// Replica holds the revocations that a [Checker] looks tokens up in. It is a node, or a client that follows the nodes.
type Replica interface {
	// CheckAfter checks verified claims. It first waits for the writes that the consistency tokens in after name.
	CheckAfter(ctx context.Context, c *revocation.Claims, f Freshness, after []string) revocation.Verdict
	// CheckAtNode is CheckAfter for the standing [view.CatchingUp]. ok is false if no node answers within limit.
	CheckAtNode(
		ctx context.Context, limit time.Duration, c *revocation.Claims, f Freshness, after []string,
	) (v revocation.Verdict, ok bool)
	// Wall returns the wall clock in Unix milliseconds. If trusted is false, that clock may have jumped, and the time
	// from Now may be the correct one.
	Wall() (ms int64, trusted bool)
	// Now returns the time of the jump-filtered clock in Unix milliseconds; see [node.Node.Now].
	Now() int64
	// Feed returns the change feed of the current table, or [NoFeed] if there is none yet. If the replica later
	// replaces its table, the returned Feed still describes the old one.
	Feed() Feed

	// The remaining methods are those of [node.Node] or of its [revocation.Table], which have the details.

	// Policy returns the settings of the issuers.
	Policy() *revocation.Policy
	// Standing says whether the replica has every write that returned before the call. It may wait until limit.
	Standing(ctx context.Context, limit time.Duration) view.Standing
	// ReadNow waits until the replica has every write that a majority of the nodes has acknowledged.
	ReadNow(ctx context.Context) error
	// Holds waits briefly for the writes that the consistency tokens in after name, and reports whether it has them.
	Holds(ctx context.Context, after []string) bool
	// Explain checks claims, and lists each lookup.
	Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	// Narrowed reports whether a limited credential may have revoked the token by further claims, which c lacks.
	Narrowed(c *revocation.Claims) bool
	// Spent reports whether c is a refresh token that can no longer be exchanged. payload is its exact JSON.
	Spent(c *revocation.Claims, payload []byte) bool
	// Attached returns the Redis value that was stored with a revocation.
	Attached(l *revocation.Lookup) revocation.Attached
	// Summarize returns the hashes that a check of c looks up, for a cache of tokens. s is the former result, or zero.
	Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary
	// Clears checks a token by its summary alone. Only Active is final: otherwise the claims must be checked.
	Clears(s revocation.Summary, f Freshness) revocation.Verdict
}

// Freshness limits the staleness that a check accepts.
type Freshness = view.CheckOptions

// NewNodeReplica returns the Replica for a node. c is the clock of the node.
func NewNodeReplica(n *node.Node, c clock.Clock) Replica { return &nodeReplica{Node: n, clock: c} }

// nodeReplica adapts a node to [Replica].
type nodeReplica struct {
	*node.Node
	clock    clock.Clock
	lastWall atomic.Int64 // the last result of Node.Wall: milliseconds << 1, with trusted in the low bit
}

// CheckAtNode fails: a node asks the others by its quorum reads.
func (*nodeReplica) CheckAtNode(
	context.Context, time.Duration, *revocation.Claims, Freshness, []string,
) (v revocation.Verdict, ok bool) {
	return v, false
}

func (r *nodeReplica) Narrowed(c *revocation.Claims) bool { return r.Table().Narrowed(c, r.Now()) }

func (r *nodeReplica) Spent(c *revocation.Claims, payload []byte) bool {
	return r.Table().Spent(c, payload, r.Now())
}

func (r *nodeReplica) Attached(l *revocation.Lookup) revocation.Attached {
	return r.Table().Attached(l, r.Now())
}

func (r *nodeReplica) Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary {
	r.Table().Summarize(c, r.Now(), &s)
	return s
}

// wallTrustCacheMillis is how long, in milliseconds, Wall caches whether the node trusts the wall clock: asking the
// node takes four times as long as reading the clock. A clock jump invalidates the cache.
const wallTrustCacheMillis = 100

// Wall reads the clock, and asks the node whether to trust it only if the cached answer is out of date.
func (r *nodeReplica) Wall() (ms int64, trusted bool) {
	ms = r.clock.Now().UnixMilli()
	if cached := r.lastWall.Load(); cached>>1 <= ms && ms < cached>>1+wallTrustCacheMillis {
		return ms, cached&1 == 1
	}

	ms, trusted = r.Node.Wall()
	cached := ms << 1
	if trusted {
		cached++
	}
	r.lastWall.Store(cached)
	return ms, trusted
}
