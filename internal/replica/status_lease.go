package replica

import (
	"cmp"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// termLogEvery is the shortest time between two lines of one level about the lease.
const termLogEvery = time.Minute

// limitReasons explains the limits in the log.
var limitReasons = map[replication.Limit]string{
	replication.LimitExpired: "a process with the same credential was killed or paused, or has exited without Close",
	replication.LimitLate:    "this process keeps answering late: it is paused, short of CPU time, or on a bad link",
	replication.LimitCrowded: "the node has too many holders of leases",
	replication.LimitFrozen:  "AWS Lambda freezes this process between requests",
}

// leaseWord names a lease for users.
func leaseWord(held bool, limit replication.Limit) string {
	switch {
	case !held:
		return "none"
	case limit != replication.Unlimited:
		return "short"
	}
	return "full"
}

// logTerm logs that the lease has become short, withheld or full. A change that comes too soon is logged later, if it
// has lasted.
func (m *mirror) logTerm() {
	m.mu.Lock()
	term, n, mono := m.core.Term(), &m.logged, m.clock.Mono()
	withheld := term.Length == 0
	warns, notBefore := withheld && term.Limit != replication.LimitFrozen, &n.infoAt
	if warns {
		notBefore = &n.warnAt
	}
	changed := term.Limit != n.limit || withheld != n.withheld
	due := changed && mono >= *notBefore && term.Limit != replication.LimitNew // that one is over in a moment
	if due {
		n.limit, n.withheld, *notBefore = term.Limit, withheld, mono+termLogEvery
	}
	m.mu.Unlock()
	if !due {
		return
	}

	because := cmp.Or(limitReasons[term.Limit], "the node has chosen so")
	details := []any{"name", m.cfg.Name, "limit", term.Limit.String(), "because", because}
	switch {
	case warns:
		m.cfg.Advice.Warn("the lease is withheld, so each check asks the nodes until the cause has passed", details...)
	case withheld:
		m.log.Info("this process takes no lease, so each check asks the nodes", details...)
	case term.Limit != replication.Unlimited:
		m.log.Info("the lease is short: checks read memory as before, and it is renewed more often", details...)
	default:
		m.log.Info("the lease is full again", "name", m.cfg.Name)
	}
}
