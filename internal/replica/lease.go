package replica

import (
	"context"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// heldFor is how long a node's word counts that writes are waiting for a lease. It repeats that with its answers.
	heldFor = 1200 * time.Millisecond
	// maxReadGrowth limits how much one slow read adds to the usual time of a read, because it may have met a pause.
	maxReadGrowth = 50 * time.Millisecond
)

// reachOf returns the reach in s. What a process has found before it stood still does not count, even before the next
// tick.
func (m *mirror) reachOf(s *snapshot) reach {
	if m.hasStalled() {
		return reach{}
	}
	return s.reach
}

// needsQuorum reports whether a check needs a lease, a fresh read or evidence of an outage.
func (m *mirror) needsQuorum(s *snapshot, o view.CheckOptions) bool {
	waived := o.Repeated || o.Freshness == view.Any || m.cfg.Freshness == view.Any
	return s.caughtUp && !waived // an incomplete table accepts no token anyway
}

// readsFirst reports whether a check without a lease makes a fresh read. Otherwise it goes on from memory.
func (m *mirror) readsFirst(s *snapshot, o view.CheckOptions) bool {
	return m.needsQuorum(s, o) && !m.reachOf(s).cutOff
}

// standing returns the standing of a check that waits no longer. If final is false, waiting could improve it.
func (m *mirror) standing(o view.CheckOptions) (_ view.Standing, final bool) {
	s := m.snap.Load()
	if s.fresh.Leased(m.elapsed) {
		return view.Current, true
	}
	switch reach := m.reachOf(s); {
	case !m.readsFirst(s, o):
		return view.CutOff, true
	case reach.unanswered:
		return view.CutOff, false
	case reach.catchingUp:
		return view.CatchingUp, true
	}
	return view.Behind, false
}

// catchUp returns the standing of a check that begins now. Without a lease, it makes a fresh read of at most limit,
// which may be 0.
func (m *mirror) catchUp(ctx context.Context, o view.CheckOptions, limit time.Duration) view.Standing {
	standing, final := m.standing(o)
	if final || limit == 0 {
		return standing
	}

	m.wakeUp()
	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	if read, ok := m.beginRead(); ok {
		_ = m.wait(ctx, func() bool {
			standing, final = m.standing(o)
			if m.hasReadLocked(read) {
				standing, final = view.Current, true
			}
			return final
		})
	}
	return standing
}

// checkCurrent returns a verdict that reflects every write that has returned, unless there is an outage. check gives
// that of this mirror.
func (m *mirror) checkCurrent(
	ctx context.Context, claims *revocation.Claims, o view.CheckOptions, after []string,
	check func() revocation.Verdict,
) revocation.Verdict {
	standing := m.catchUp(ctx, o, view.MaxReadWait)
	if standing == view.CatchingUp {
		if v, ok := m.CheckAtNode(ctx, view.MaxReadWait, claims, o, after); ok {
			return v
		}
		standing, _ = m.standing(o)
	}
	v := check()
	standing.Judge(&v)
	return v
}

// Standing is for a sidecar. It returns the standing of a check that begins now, and may wait for at most limit.
func (r *Replica) Standing(ctx context.Context, limit time.Duration) view.Standing {
	return r.catchUp(ctx, r.Options(), limit)
}

// unprovenLocked returns how long ago the mirror was last known to reach a quorum, or 0 if that does not matter.
func (m *mirror) unprovenLocked() time.Duration {
	_, provedAt := m.core.Lease()
	switch {
	case !m.snap.Load().caughtUp || m.cfg.Freshness == view.Any:
		return 0
	case provedAt < never:
		return view.Oldest
	}
	return m.elapsed.Mono() - provedAt
}

// termLocked returns the term of the lease, for the link.
func (m *mirror) termLocked() follow.Term {
	t := m.core.Term()
	if t.Limit == replication.Unlimited {
		return follow.Term{}
	}
	until, _ := m.core.Lease()
	return follow.Term{
		Limited: true, Length: t.Length, RenewEvery: t.RenewAfter(m.cfg.ProbeEvery),
		Recalled: t.Length > 0 && until < never,
	}
}

// timeReadsLocked notes when fresh reads begin and end.
func (m *mirror) timeReadsLocked(now time.Duration) {
	begun, done := m.core.Reads()
	if m.read != 0 && m.read <= done {
		m.read, m.readTook = 0, min(now-m.readAt, m.readTook+maxReadGrowth)
	}
	if m.read == 0 && begun > done {
		m.read, m.readAt = begun, now
	}
}

// unreadLocked returns for how long a fresh read has been overdue. Between distant nodes each one takes long.
func (m *mirror) unreadLocked() time.Duration {
	if m.read == 0 {
		return 0
	}
	return max(0, m.elapsed.Mono()-m.readAt-m.readTook)
}

// publishReachLocked shows checks whether a fresh read is worth their wait.
func (m *mirror) publishReachLocked() {
	neverFresh := m.keyMismatch || m.staleness() == view.Oldest
	now := reach{
		cutOff:     m.link.CutOff() || neverFresh,
		unanswered: m.link.Unanswered() || m.startedInOutageLocked(),
		catchingUp: m.link.CatchingUp(),
	}
	if now != m.snap.Load().reach {
		m.publishLocked(func(s *snapshot) { s.reach = now })
	}
}

// isHeld reports whether the node at addr has just said that writes are waiting for a lease.
func (m *mirror) isHeld(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.openSessionLocked()
	return s != nil && s.addr == addr && m.core.HeldAt() > m.elapsed.Mono()-heldFor
}

// Resign releases the lease, so that no write waits for it after the process has ended. A sidecar first recalls those
// of its libraries. From then on each check makes a fresh read.
func (m *mirror) Resign() {
	m.mu.Lock()
	if !m.closed {
		_ = m.replicateLocked(replication.Resign{})
	}
	m.mu.Unlock()
	m.waitFor(context.Background(), replication.LeaseWait+time.Second, func() bool { return m.core.Resigned() })
}

// HasLibraries reports whether a library has ever held a lease of this sidecar.
func (m *mirror) HasLibraries() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.core.HasLibraries()
}

// initGranter prepares the leases of a sidecar's libraries.
func (m *mirror) initGranter() {
	m.granter = view.Granter{
		Mu: &m.mu, Now: m.coreNow,
		Step: func(e replication.Event) { _ = m.replicateLocked(e) },
		Core: func() *replication.Replica {
			if m.closed || m.keyMismatch {
				return nil
			}
			return m.core
		},
	}
}
