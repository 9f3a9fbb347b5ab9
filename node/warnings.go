package node

import (
	"fmt"

	"github.com/revokd/revokd/cluster"
)

// Warnings returns what puts the cluster at risk although this node may be ready. The texts name no node, because
// anybody may ask whether a node is ready.
func (n *Node) Warnings() []string {
	gossip := n.Gossip()
	n.replica.mu.Lock()
	voters := len(n.replica.voters.Names)
	n.replica.mu.Unlock()
	if gossip == nil || voters != 1 {
		return nil
	}
	nodes := 0
	for _, m := range gossip.Members() {
		if m.Status != cluster.Left {
			nodes++
		}
	}
	if nodes < 2 {
		return nil
	}
	return []string{fmt.Sprintf("only one of %d nodes votes, so the cluster fails with that node: "+
		"add the others with revokd voters add", nodes)}
}
