package node

import (
	"errors"
	"slices"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/view"
)

// Lagging reports whether the node is staler than a healthy one, so that its callers are better off elsewhere. For
// revokd's own packages only.
func (n *Node) Lagging() bool {
	left := n.FreshFor()
	return n.members != nil && (left == 0 || n.cfg.MaxStaleness-left > view.MaxHealthyStaleness)
}

// Draining reports whether a load balancer should avoid the node, although it may still be ready. For revokd's own
// packages only.
//
// If all nodes drain, callers lose the time up to MaxStaleness in which they would still get verdicts. So a node does
// not drain if it knows that no other is healthy, or if its operator has raised MaxStaleness to ride out outages.
func (n *Node) Draining() bool {
	return n.Lagging() && n.cfg.MaxStaleness <= defaultStaleness && n.members.quorumElsewhere()
}

// quorumElsewhere reports whether the other voters may form a quorum without this node. A silent voter may be healthy
// beyond a partition. One that has left or refuses connections is not.
func (m *membership) quorumElsewhere() bool {
	var members []cluster.Member
	if m.gossip != nil {
		members = m.gossip.Members()
	}
	config, running := m.status.Load().Config, 0
	connected, _ := m.n.replica.others()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range config.Voters {
		left := slices.ContainsFunc(members, func(p cluster.Member) bool {
			return p.Name == v.Name && p.Status == cluster.Left
		})
		d := m.dials[v.Name]
		down := left || d != nil && errors.Is(d.err, platform.ErrConnRefused)
		if v.Name != m.n.cfg.Name && (!down || slices.Contains(connected, v.Name)) {
			running++
		}
	}
	return running >= config.Majority()
}
