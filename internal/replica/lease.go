package replica

import (
	"context"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
)

// heldFor is how long a node's word counts that writes are waiting for a lease. It repeats that with its answers.
const heldFor = 1200 * time.Millisecond

// readsFirst reports whether a check without a lease makes a fresh read. Otherwise it goes on from memory, because its
// caller accepts any staleness or the read would be in vain.
func (m *mirror) readsFirst(s *snapshot, o view.CheckOptions) bool {
	return !s.cutOff && s.caughtUp && !o.Repeated && o.Freshness != view.Any && m.cfg.Freshness != view.Any
}

// catchUp reports whether the mirror has every write that returned before the call. Without a lease, it makes a fresh
// read for that, of at most limit.
func (m *mirror) catchUp(ctx context.Context, o view.CheckOptions, limit time.Duration) bool {
	s := m.snap.Load()
	if s.fresh.Leased(m.elapsed) {
		return true
	}
	if !m.readsFirst(s, o) {
		return false
	}

	m.wakeUp()
	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	read, ok := m.beginRead()
	current := false
	return ok && m.wait(ctx, func() bool {
		s := m.snap.Load()
		current = m.hasReadLocked(read) || s.fresh.Leased(m.elapsed)
		return current || s.cutOff
	}) == nil && current
}

// Current is for a sidecar. It reports whether the replica has every write that returned before the call.
func (r *Replica) Current(ctx context.Context, limit time.Duration) bool {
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

// publishCutOffLocked shows checks whether a fresh read is worth their wait.
func (m *mirror) publishCutOffLocked() {
	cutOff := m.link.CutOff() || m.keyMismatch || m.staleness() == view.Oldest
	if cutOff != m.snap.Load().cutOff {
		m.publishLocked(func(s *snapshot) { s.cutOff = cutOff })
	}
}

// isHeld reports whether the node at addr has just said that writes are waiting for a lease.
func (m *mirror) isHeld(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.openSessionLocked()
	return s != nil && s.addr == addr && m.core.HeldAt() > m.elapsed.Mono()-heldFor
}

// Resign returns the lease, so that no write waits for it after the process has ended. A sidecar first takes back those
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
