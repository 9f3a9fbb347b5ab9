package node

import (
	"slices"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/shared/view"
)

// Lagging reports whether the node is staler than a healthy one, so that its callers are better off elsewhere.
func (n *Node) Lagging() bool {
	freshFor := n.FreshFor()
	return n.members != nil && (freshFor == 0 || n.cfg.MaxStaleness-freshFor > view.MaxHealthyStaleness)
}

// draining reports whether a load balancer should avoid the node, although it may still be ready.
//
// A node drains when it lags (see [Node.Lagging]), with two exceptions, because a lagging node still gives verdicts
// until it is as stale as MaxStaleness. It does not drain if the other voters cannot form a quorum: they would all lag
// and drain too, and a balancer without a fallback would fail every request. And it does not drain if its operator has
// raised MaxStaleness to ride out outages.
func (n *Node) draining() bool {
	return n.Lagging() && n.cfg.MaxStaleness <= defaultMaxStaleness && n.members.othersMayFormQuorum()
}

// othersMayFormQuorum reports whether the other voters may form a quorum without this node. Only a voter that has
// announced its leave is known to be down. A failed dial proves nothing, because a firewall can refuse connections too.
func (m *membership) othersMayFormQuorum() bool {
	var members []cluster.Member
	if m.gossip != nil {
		members = m.gossip.Members()
	}

	config := m.status.Load().Config
	running := 0
	for _, v := range config.Voters {
		left := slices.ContainsFunc(members, func(p cluster.Member) bool {
			return p.Name == v.Name && p.Status == cluster.Left
		})
		if v.Name != m.n.cfg.Name && !left {
			running++
		}
	}
	return running >= config.Majority()
}
