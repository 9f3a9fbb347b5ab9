package service

import (
	"context"
	"sync/atomic"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Replica holds the revocations that a [Checker] asks: a node, or a client that follows the nodes.
type Replica interface {
	// CheckAfter checks verified claims; see [node.Node.CheckAfter].
	CheckAfter(ctx context.Context, c *revocation.Claims, f Freshness, after []string) revocation.Verdict
	// Wall returns the wall clock in Unix milliseconds. If believed is false, that clock may have jumped, and the time
	// from Now may be the correct one.
	Wall() (ms int64, believed bool)
	// Now returns guarded time, the clock that is protected against jumps, in Unix milliseconds.
	Now() int64
	// Feed returns the change feed, or [NoFeed]. A Feed stays bound to its table if the replica replaces the table.
	Feed() Feed

	// [node.Node] documents the remaining methods.

	Policy() *revocation.Policy
	ReadNow(ctx context.Context) error
	Holds(ctx context.Context, after []string) bool
	Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	Narrowed(c *revocation.Claims) bool
	Attached(l *revocation.Lookup) revocation.Attached
	Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary
	Clears(s revocation.Summary, f Freshness) revocation.Verdict
}

// Freshness limits the staleness that a check accepts.
type Freshness = node.CheckOptions

// OnNode returns the Replica for a node. c is the clock of the node.
func OnNode(n *node.Node, c clock.Clock) Replica { return &nodeReplica{Node: n, clock: c} }

type nodeReplica struct {
	*node.Node
	clock clock.Clock
	asked atomic.Int64 // caches Node.Wall: its time in milliseconds << 1, with believed in the low bit
}

// askEvery is how long, in milliseconds, Wall caches whether the node trusts the wall clock: asking the node takes four
// times as long as reading the clock. A clock jump invalidates the cache.
const askEvery = 100

func (r *nodeReplica) Wall() (ms int64, believed bool) {
	ms = r.clock.Now().UnixMilli()
	if asked := r.asked.Load(); asked>>1 <= ms && ms < asked>>1+askEvery {
		return ms, asked&1 == 1
	}
	ms, believed = r.Node.Wall()
	asked := ms << 1
	if believed {
		asked++
	}
	r.asked.Store(asked)
	return ms, believed
}
