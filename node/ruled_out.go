package node

import "github.com/revokd/revokd/revocation"

// RulesOut reports whether no rule of a shape and class can match a token of which only some claims are known: see
// [revocation.Table.RulesOut]. For revokd's own packages only.
func (n *Node) RulesOut(c *revocation.Claims, names []string, class revocation.Class) bool {
	return n.table.RulesOut(c, names, class, n.Now())
}
