package node

import (
	"context"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// Check reports whether a token is revoked, with the default freshness. c must hold verified claims. Check does not
// block and allocates nothing.
func (n *Node) Check(c *revocation.Claims) revocation.Verdict {
	return n.CheckFresh(c, view.CheckOptions{})
}

// CheckFresh is Check with options. It waits only with [view.Now].
func (n *Node) CheckFresh(c *revocation.Claims, o view.CheckOptions) (v revocation.Verdict) {
	if o.Freshness == view.Now {
		return n.CheckAfter(context.Background(), c, o, nil)
	}
	f := n.freshness.Load() // loaded first, so that the table is at least as fresh as f says
	n.table.CheckInto(c, n.now.Load(), &v)
	n.applyStaleness(&v, f, o)
	if !o.Synthetic {
		n.sampleCheck(c, &v)
	}
	return v
}

// Begin starts a check before the token's signature is verified, and [Node.End] finishes it afterwards. Begin
// prefetches the table's cache lines, so the memory latency, which is most of a check's cost, overlaps the
// verification. The check uses the revocations at the time of Begin. p belongs to the caller's goroutine and may be
// reused.
func (n *Node) Begin(c *revocation.Claims, p *revocation.Pending) {
	p.Mark = n.freshness.Load() // Mark is a free slot in p, which carries the freshness to End
	n.table.Begin(c, n.now.Load(), p)
}

// End finishes a check that Begin started.
func (n *Node) End(p *revocation.Pending) revocation.Verdict {
	f, _ := p.Mark.(*view.Freshness)
	v := p.End()
	n.applyStaleness(&v, f, view.CheckOptions{})
	return v
}

// Explain answers like [Node.Check] and also returns each lookup that it made, with the result. It allocates.
func (n *Node) Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	f := n.freshness.Load()
	v, steps := n.table.Explain(c, n.now.Load())
	n.applyStaleness(&v, f, view.CheckOptions{})
	return v, steps
}

// applyStaleness turns Active into Unknown if the node has not caught up or is too stale. Revoked stays Revoked. f must
// have been loaded before the table was read.
func (n *Node) applyStaleness(v *revocation.Verdict, f *view.Freshness, o view.CheckOptions) {
	if !n.caughtUp.Load() {
		view.NotReady(v)
	} else if f != nil { // a single node is never stale
		limit := o.MaxStaleness
		if limit == 0 {
			limit = n.cfg.MaxStaleness
		}
		f.Judge(v, n.elapsedClock, o.Freshness == view.All, o.Freshness == view.Any, limit)
	}
}
