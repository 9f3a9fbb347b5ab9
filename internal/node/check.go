package node

import (
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// Check reports whether a token is revoked, with the default freshness. c must hold verified claims. Check does not
// block and allocates nothing.
func (n *Node) Check(c *revocation.Claims) revocation.Verdict { return n.check(c, view.CheckOptions{}) }

// check is Check with options, except [view.Now].
func (n *Node) check(c *revocation.Claims, o view.CheckOptions) (v revocation.Verdict) {
	f := n.freshness.Load() // loaded first, so that the table is at least as fresh as f says
	n.table.CheckInto(c, n.now.Load(), &v)
	n.applyStaleness(&v, f, o)
	if !o.Synthetic {
		n.SampleCheck(c, &v, "")
	}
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
