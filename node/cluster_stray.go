package node

import (
	"time"

	"github.com/revokd/revokd/internal/shared/health"
)

const strayCheckInterval = 500 * time.Millisecond

// checkStray stops a cluster of one from serving while a seed connects it with a cluster that refuses it. It may be
// the rebuilt seed of that cluster, and lack its revocations. It may also be a test of a restore, so it does not merge.
func (m *membership) checkStray() {
	var why *health.Condition
	if addr, ok := m.gossip.Stranger(); ok && m.countMembers() == 1 && m.n.replicator.isOnlyVoter() {
		why = new(health.Stray.New(addr).For(addr.String()))
	}
	if was := m.stray.Swap(why); (was == nil) != (why == nil) {
		m.n.replicator.refreshStaleness()
		m.gossip.UpdateMeta()
	}
}

// strangerConditions reports such a cluster if this node goes on serving. m may be nil.
func (m *membership) strangerConditions(l *health.List) {
	if m == nil || m.gossip == nil || m.stray.Load() != nil {
		return
	}
	if addr, ok := m.gossip.Stranger(); ok {
		l.Add(health.OtherCluster.New(addr).For(addr.String()))
	}
}
