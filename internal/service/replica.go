package service

import (
	"context"
	"sync/atomic"

	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Replica holds the revocations that a [Checker] asks: a node, or a client that follows the nodes.
type Replica interface {
	// CheckAfter judges verified claims; see [node.Node.CheckAfter].
	CheckAfter(ctx context.Context, c *revocation.Claims, f Freshness, after []string) revocation.Verdict
	// Wall returns the wall clock in Unix milliseconds. If believed is false, the time of Now may be right instead.
	Wall() (ms int64, believed bool)
	// Now returns guarded time in Unix milliseconds.
	Now() int64
	Policy() *revocation.Policy
}

// Table is what questions about [IDs] and fresh reads need of a replica. The methods are those of [node.Node].
type Table interface {
	ReadNow(ctx context.Context) error
	Holds(ctx context.Context, after []string) bool
	Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	Narrowed(c *revocation.Claims) bool
	Attached(l *revocation.Lookup) revocation.Attached
}

var _ Table = (*node.Node)(nil)

// Follower is a Replica that is no node, and can judge [IDs] all the same.
type Follower interface {
	Replica
	Table
}

// checkMadeUp judges a token that nobody has. It avoids the Check of a node, which learns what real tokens look like.
func (c *Checker) checkMadeUp(t *revocation.Claims, p *revocation.Pending) revocation.Verdict {
	if c.node == nil {
		return c.replica.CheckAfter(ended, t, Freshness{}, nil)
	}
	c.node.Begin(t, p)
	return c.node.End(p)
}

// Freshness says how old the view of a replica may be.
type Freshness = node.CheckOptions

// OnNode returns the Replica for a node. c is the clock of the node.
func OnNode(n *node.Node, c clock.Clock) Replica { return &nodeReplica{Node: n, clock: c} }

type nodeReplica struct {
	*node.Node
	clock clock.Clock
	asked atomic.Int64 // when the node was last asked about its clock, times two, plus one if it believed the clock
}

// askEvery is how long, in milliseconds, the wall clock is read without asking the node, which takes four times as
// long. After a jump the node is asked at once.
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
