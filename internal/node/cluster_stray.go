package node

import (
	"cmp"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
)

const strayCheckInterval = 500 * time.Millisecond

// checkStray stops the only voter from serving while a seed connects it with a cluster that refuses it. It may belong
// there, as a rebuilt seed does, and lack the revocations. It may also be a test of a restore, so it does not merge.
func (m *membership) checkStray() {
	var why *health.Condition
	switch senior, _ := m.gossip.Strangers(); {
	case !m.n.replicator.isOnlyVoter():
	case senior.IsValid():
		why = new(health.Stray.New(senior).For(senior.String()))
	case m.stray.Load() != nil && m.lacksMembersRecords(): // the only voter would count as caught up
		why = new(health.NotReady.New("this node must catch up with the cluster that it has joined"))
	}

	if was := m.stray.Swap(why); (was == nil) != (why == nil) {
		m.n.replicator.refreshStaleness()
		m.gossip.UpdateMeta()
	}
}

// lacksMembersRecords reports whether a live member has records that this node lacks, or may have.
func (m *membership) lacksMembersRecords() bool {
	connected, behind := m.n.replicator.connectedNodes()
	return behind > 0 || len(m.unreachedMembers(connected)) > 0
}

// strangerConditions reports another cluster that a seed connects with this node, if it goes on serving. m may be nil.
func (m *membership) strangerConditions(l *health.List) {
	if m == nil || m.gossip == nil || m.stray.Load() != nil {
		return
	}
	senior, junior := m.gossip.Strangers() // a node that has joined an only voter counts as senior, and is not the seed
	if addr := cmp.Or(junior, senior); addr.IsValid() {
		l.Add(health.OtherCluster.New(addr).For(addr.String()))
	}
}
