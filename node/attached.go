package node

import "github.com/revokd/revokd/revocation"

// Attached is [revocation.Table.Attached].
func (n *Node) Attached(l *revocation.Lookup) revocation.Attached {
	return n.table.Attached(l, n.now.Load())
}

// DeniesEnd returns a time, in Unix milliseconds, by which all denies in the table have ended. It is 0 without denies.
func (n *Node) DeniesEnd() (ms int64) {
	for _, c := range n.table.LiveClasses(n.now.Load()) {
		if c.Class == revocation.ClassDeny {
			ms = max(ms, int64(c.Until)*1000-n.Slack().Milliseconds())
		}
	}
	return ms
}
