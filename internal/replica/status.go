package replica

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// startupGrace is how long checks may be Unknown after Open before the log says why.
	startupGrace = 10 * time.Second
	// openLogDelay is how long Open waits for a node before it logs why.
	openLogDelay = time.Second
)

// Status describes a replica. client.Status describes the fields.
type Status struct {
	Name                   string
	Lease, LeaseLimit      string
	Ready                  bool
	Node                   string
	Since                  time.Time
	Sessions, BytesIn      uint64
	Records                int
	Bytes                  int64
	Behind                 uint64
	QuorumAge, AllAge, RTT time.Duration
	Voters                 []VoterStatus
	LastError              error
	Filter                 *FilterStatus

	// These are for the metrics of a sidecar or gateway.
	Leased      bool
	Replication replication.Stats
}

// FilterStatus has the counters of Filter mode.
type FilterStatus struct {
	Filtered                uint64
	Recent                  int
	AsOf                    time.Time
	Refreshed, Doubts, Asks uint64
}

// VoterStatus reports how far a replica lags behind one voter.
type VoterStatus struct {
	Name string
	Age  time.Duration
}

// Status returns the current status.
func (r *Replica) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()

	s, now := r.snap.Load(), r.elapsed.Mono()
	defer runtime.KeepAlive(s)
	st := Status{
		Ready: r.complete(), Sessions: r.sessions, BytesIn: r.bytesIn, LastError: r.lastError,
		QuorumAge: s.fresh.Age(now, false), AllAge: s.fresh.Age(now, true),
		Leased: s.fresh.Leased(r.elapsed), Replication: r.core.Stats(),
	}
	st.Records, st.Bytes = s.table.Size()

	limit := r.core.Term().Limit
	st.Name, st.Lease, st.LeaseLimit = r.cfg.Name, leaseWord(st.Leased, limit), limit.String()

	if s.filter != nil {
		l := &r.lookups
		st.Filter = &FilterStatus{
			Recent: st.Records, Refreshed: l.refreshes.Load(), Doubts: l.hits.Load(), Asks: l.calls.Load(),
		}
	}
	if s.filter != nil && !s.isHeader() {
		meta := s.filter.bloom.Meta()
		st.Filter.Filtered, st.Filter.AsOf = meta.Count, time.UnixMilli(meta.AsOf)
		st.Records += int(meta.Count)
		st.Bytes += int64(s.filter.bloom.M() / 8)
	}

	switch session := r.openSessionLocked(); {
	case session == nil:
	case r.link.Session().State == follow.Held:
		st.LastError = fmt.Errorf("%s: %w", session.addr, nodepool.ErrSilent)
	default:
		st.Node, st.Since = session.addr, session.openedAt
	}
	if r.link.OtherKey() || r.keyMismatch {
		st.LastError = nodepool.ErrKeyChanged
	}

	for _, p := range r.core.Peers() {
		st.RTT, st.Behind = p.RTT, p.Ahead
	}
	for _, name := range r.core.Voters().Names {
		age := view.Oldest
		if at := r.core.View(name); at > never {
			age = now - at
		}
		st.Voters = append(st.Voters, VoterStatus{name, age})
	}
	return st
}

// statusLog tracks which changes have been logged, so that each is logged once. Its times are on the monotonic clock.
type statusLog struct {
	quietUntil    time.Duration // Unknown checks are not logged before this time
	waitLogged    bool          // the log has said why Open waits
	unknownLogged bool          // the log has said that checks are Unknown
	unknownSince  time.Duration // when that was logged
	recovered     bool          // the replica has adopted a recovered cluster's voter list; still to be logged

	limit          replication.Limit // of the last line about the lease
	withheld       bool
	infoAt, warnAt time.Duration // the earliest times of the next such lines
}

// logWaiting logs once why Open is still waiting for a node.
func (m *mirror) logWaiting(err error) {
	explained := m.pool.Refusal() != nil && m.cfg.Advice == m.log // the pool has logged it, and the log is on
	m.mu.Lock()
	due := !m.logged.waitLogged && !explained && m.clock.Mono()-m.openedAt >= openLogDelay
	m.logged.waitLogged = m.logged.waitLogged || due
	m.mu.Unlock()

	if due {
		m.cfg.Advice.Warn("waiting for a revokd node",
			"addresses", strings.Join(m.cfg.Nodes.Addrs, ","), "because", nodepool.OneLine(err))
	}
}

// logStatus logs when checks become Unknown, with the cause, and when they recover.
func (m *mirror) logStatus() {
	m.mu.Lock()
	n, mono, fallback := &m.logged, m.clock.Mono(), m.snap.Load().fallback
	canAnswer := m.canAnswer() || fallback != nil && fallback.canAnswer()
	answersAgain := canAnswer && n.unknownLogged
	becameUnknown := !canAnswer && !n.unknownLogged && mono >= n.quietUntil
	recovered, outage, because := n.recovered, mono-n.unknownSince, ""

	n.recovered = false
	if canAnswer {
		n.unknownLogged, n.quietUntil = false, mono
	} else if becameUnknown {
		n.unknownLogged, n.unknownSince = true, mono
		because = m.unknownReasonLocked()
	}
	m.mu.Unlock()

	// Log without the lock, because the application's logger may block.
	if recovered {
		m.log.Warn("the cluster has begun again, as after a recovery from a backup: this replica follows it, " +
			"and keeps the revocations that it holds")
	}
	switch {
	case answersAgain:
		m.log.Info("checks get real answers again", "after", outage.Round(time.Second).String())
	case becameUnknown:
		m.log.Warn("checks are answered Unknown, except for known revocations", "because", because)
	}
}

// unknownReasonLocked describes why checks are Unknown.
func (m *mirror) unknownReasonLocked() string {
	s, refusal, stats := m.openSessionLocked(), m.pool.Refusal(), m.core.Stats()
	switch {
	case m.keyMismatch:
		return "the cluster has another fingerprint key: restart this program"
	case s == nil && refusal != nil:
		return nodepool.OneLine(refusal)
	case s == nil:
		return "no node can be reached: " + nodepool.OneLine(cmp.Or(m.lastError, nodepool.ErrSilent))
	case !m.link.Responsive(m.clock.Mono()):
		return s.addr + " is silent"
	case stats.Behind > 0 && stats.LastRefused != nil:
		return "this replica cannot take all records: " + nodepool.OneLine(stats.LastRefused)
	case stats.Behind > 0 || !m.core.Leveled():
		return "the revocations are being copied from " + s.addr
	case m.peer.Outdated:
		return s.addr + " has an earlier list of voters than this replica, and too few other nodes have it: " +
			"if the cluster was recovered with fewer nodes, restart this program"
	case m.cfg.Freshness == view.All:
		return s.addr + " has not heard from all voters recently"
	}
	return s.addr + " has not heard from a quorum recently"
}
