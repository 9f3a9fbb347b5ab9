package node

import (
	"maps"
	"slices"

	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/health"
)

// A node that starts empty beside the data of a stopped one may be that node under a new host name. It may also be a
// clone of a live machine, or share its data directory. So it may join a cluster, which has the revocations. But it
// forms no new one without that data.

// findStoppedSiblings fills m.stoppedSiblings, unless this node has been in a cluster itself.
func (m *membership) findStoppedSiblings() {
	if st := m.machine.Status(); m.n.journal == nil || !st.Config.IsZero() || !st.Before.IsZero() {
		return
	}

	for _, name := range slices.Sorted(maps.Keys(m.cfg.Siblings)) {
		id, matters := m.inspectSibling(m.cfg.Siblings[name])
		if matters {
			m.n.log.Warn("this node starts without the data of another one in its data directory: "+
				"if the machine was renamed, set --node-name", "data_of", name)
			m.stoppedSiblings = append(m.stoppedSiblings, voters.Voter{Name: name, Incarnation: id})
		}
	}
}

// inspectSibling reports whether the journal in dir may have revocations of this cluster, and no process uses it.
func (m *membership) inspectSibling(dir string) (id voters.Incarnation, matters bool) {
	if r, err := journal.OpenReading(journal.ReadConfig{Dir: dir, RecordSize: entrySize}); err == nil {
		defer r.Close()
		if _, blank := r.Get(metaNeverUsed); blank || len(r.Keys("")) == 0 || r.KeyID() != uint64(m.n.cfg.Key.ID()) {
			return id, false
		}
		id = voters.Incarnation(r.Incarnation())
	}

	// This comes last, because it takes the lock for a moment, which would fail a sibling that is just starting.
	exists, used, _ := journal.InUse(dir)
	return id, exists && !used
}

// absentSiblings returns a reason for each stopped sibling whose data no connected node has.
func (m *membership) absentSiblings() (reasons health.List) {
	present := map[voters.Incarnation]bool{voters.Incarnation(m.n.replicator.incarnation): true}
	for _, p := range m.n.nodePeers() {
		present[voters.Incarnation(p.Incarnation)] = p.Timed
	}

	for _, s := range m.stoppedSiblings {
		reasons.AddIf(!present[s.Incarnation], health.UnusedData.New(s.Name).For(s.Name))
	}
	return reasons
}
