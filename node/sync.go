package node

import (
	"time"

	"github.com/revokd/revokd/revocation"
)

// Changes is [revocation.Table.Changes], for programs that remember verdicts.
func (n *Node) Changes() *revocation.Changes { return n.table.Changes() }

// Lease is [revocation.Table.Lease] by the clocks of the node.
func (n *Node) Lease(c *revocation.Claims, verdict revocation.Status) revocation.Lease {
	return n.table.Lease(c, verdict, n.cfg.Clock.Now().UnixMilli(), n.Now())
}

// FreshFor returns how long [Node.Check] could go on to answer Active without news from other nodes.
func (n *Node) FreshFor() time.Duration {
	switch f := n.fresh.Load(); {
	case !n.complete.Load():
		return 0
	case f == nil: // the view of a single node has no age
		return n.cfg.MaxStaleness
	default:
		return f.Left(n.elapsed.Mono(), n.cfg.MaxStaleness)
	}
}
