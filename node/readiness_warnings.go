package node

import (
	"fmt"
	"slices"

	"github.com/revokd/revokd/cluster"
)

// Warnings describes risks that do not affect readiness: too few voters, a quorum that one more failure would lose,
// many restarts, and settings that differ from those of the data or of a peer. The messages name no node and no value,
// because the readiness endpoint is unauthenticated.
func (n *Node) Warnings() []string {
	return slices.Concat(n.members.votersWarnings(), n.replicator.originWarnings(), n.settingsWarnings())
}

// votersWarnings warns if the failure of one more voter would lose the quorum. A cluster of one node gets no warning,
// because that is the operator's choice. Neither does a quorum that is lost already, which [Node.Obstacles] reports.
func (m *membership) votersWarnings() []string {
	if m == nil {
		return nil
	}
	st := m.status.Load()
	connected, _ := m.n.replicator.connectedNodes()
	voters := len(st.Config.Voters)
	absent := len(m.absentVoters(connected, st))

	switch {
	case voters == 1 && m.countMembers() > 1:
		return []string{fmt.Sprintf("only one of %d nodes votes, so the cluster fails with that node: "+
			"add the others with revokd voters add", m.countMembers())}
	case voters == 2:
		return []string{"two voters acknowledge a write from one disk, and lose the quorum if either fails: " +
			"add a third with revokd voters add"}
	case voters > 2 && voters-absent == st.Config.Majority():
		return []string{fmt.Sprintf("one more failure loses the quorum: only %d of %d voters are reachable. "+
			"Bring back those that revokd status names. To replace one, add a voter first, then remove it",
			voters-absent, voters)}
	}
	return nil
}

// countMembers returns the number of members that have not left.
func (m *membership) countMembers() int {
	if m.gossip == nil {
		return 0
	}
	return len(slices.DeleteFunc(m.gossip.Members(), func(p cluster.Member) bool { return p.Status == cluster.Left }))
}
