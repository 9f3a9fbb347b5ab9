package replica

import (
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// phase says where a check gets its answer. The package comment has the transitions.
type phase uint8

const (
	empty phase = iota
	loading
	remote
	local
)

// snapshot is all that a check reads, apart from the time. It never changes. The records in its table do, and are at
// least as fresh as it says. A reader of the table must keep the snapshot alive: see releaseTable.
type snapshot struct {
	phase phase
	*data
	fresh    view.Freshness
	caughtUp bool // the table has had all that a node had, and the node's time is known
	reach    reach

	cluster  *cluster      // nil until a node has answered
	gate     chan struct{} // not nil while checks wait after Open; closed when they may go on
	fallback *mirror       // not nil while it answers in place of the table
}

// reach is what the link says of a replica without a lease.
type reach struct {
	cutOff, unanswered, catchingUp bool // see the methods of [follow.Link]
}

// data is a table, and in Filter mode the filter for the older records.
type data struct {
	table  *revocation.Table
	filter *filterState // nil in Full mode, where the table has all records
}

// cluster is what a node says at the first contact, and never changes.
type cluster struct {
	ringID revocation.KeyID // identifies the ring of fingerprint keys
	after  *view.After      // reads and writes consistency tokens
}

// isHeader reports whether there is only the header of a filter, so that every fingerprint hits.
func (d *data) isHeader() bool { return d.filter != nil && d.filter.bloom == nil }

// publishLocked replaces the snapshot with a changed copy. Nothing else sets the phase.
func (m *mirror) publishLocked(change func(*snapshot)) {
	old := m.snap.Load()
	s := *old
	change(&s)
	switch {
	case s.cluster == nil:
		s.phase = empty
	case s.fallback != nil, s.isHeader():
		s.phase = remote
	case !s.caughtUp, s.gate != nil:
		s.phase = loading
	default:
		s.phase = local
	}

	m.snap.Store(&s)
	if old.gate != nil && s.gate == nil {
		close(old.gate)
	}
	m.changed.Broadcast()
}

// complete reports whether the mirror has what its mode holds, and answers from that.
func (m *mirror) complete() bool {
	s := m.snap.Load()
	return s.caughtUp && (s.phase != remote || m.cfg.Mode == headerOnly)
}

// canAnswer reports whether the table is complete and fresh enough to answer Active.
func (m *mirror) canAnswer() bool {
	s := m.snap.Load()
	age := s.fresh.Age(m.elapsed.Mono(), m.cfg.Freshness == view.All)
	return s.caughtUp && (m.cfg.Freshness == view.Any || age <= m.cfg.MaxStaleness)
}

// staleness returns how long ago the table had all that a quorum had.
func (m *mirror) staleness() time.Duration { return m.snap.Load().fresh.Age(m.elapsed.Mono(), false) }

// lags reports whether the mirror is so stale that its link looks for another node.
func (m *mirror) lags() bool { return m.staleness() > m.failoverAge }
