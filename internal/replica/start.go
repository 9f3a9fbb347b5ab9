package replica

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

const (
	// firstSyncWait is how long after Open checks wait even in an outage. All checks share this time, so only the first
	// of them are held up. Otherwise the table or the fallback can usually answer within milliseconds.
	firstSyncWait = time.Second
	// busyNodeWait is how long a check waits during the start while there is no outage. Many replicas that start
	// together can saturate their machines.
	busyNodeWait = 5 * time.Second
	// searchTime is how long a stale first copy waits for a healthy node to answer.
	searchTime = 300 * time.Millisecond
)

func (m *mirror) firstSyncWait() time.Duration { return max(firstSyncWait, m.cfg.Hooks.FirstSyncWait) }

// nodeIsStarting reports whether an embedded node is still reading its journal. It refuses sessions meanwhile, but that
// is part of the service's start, and no outage.
func (m *mirror) nodeIsStarting() bool { return m.cfg.Hooks.Replayed != nil && !m.cfg.Hooks.Replayed() }

// copyCountsLocked reports whether a complete copy ends the start. That of a node without a quorum may lack any record,
// so it does only if no better node answers.
func (m *mirror) copyCountsLocked(s *snapshot) bool {
	fresh := s.fresh.Age(m.elapsed.Mono(), false) <= m.cfg.MaxStaleness
	if fresh || m.cfg.Mode != Full || m.cfg.Freshness == view.Any || m.keyMismatch {
		return true
	}
	searched := m.copied && m.clock.Mono()-m.copiedAt >= searchTime && !m.link.KnowsHealthyNode()
	return searched || m.link.NoBetterNode()
}

// startedInOutageLocked reports whether a stale copy has just counted for that reason. That is evidence of an outage,
// until the link has had the time to find its own.
func (m *mirror) startedInOutageLocked() bool {
	recent := m.cfg.Mode == Full && m.clock.Mono() < m.copiedAt+searchTime+view.MaxStall
	return recent && m.staleness() > m.cfg.MaxStaleness && !m.link.KnowsHealthyNode()
}

// closeGate makes checks wait. Only Open does so: after an outage the service is serving requests by the time a node is
// found, and must not stall them.
func (r *Replica) closeGate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gateLeft = r.firstSyncWait()
	r.publishLocked(func(s *snapshot) { s.gate = make(chan struct{}) })
}

// openGateLocked lets checks go on if the table can answer, or if waiting is of no use. Before that, a service that
// fails open would accept tokens unchecked.
func (m *mirror) openGateLocked() {
	s := m.snap.Load()
	if s.gate == nil {
		return
	}

	// A node that is still starting accepts a session and ends it. That one is worth the usual wait.
	refused := m.sessions == 0 && m.hasDialed && m.link.Refused()
	timeIsUp := m.gateLeft <= 0 && (s.caughtUp || m.link.Outage())
	if m.canAnswer() || refused || timeIsUp {
		m.publishLocked(func(s *snapshot) { s.gate = nil })
	}
}

// asker returns the mirror that looks each token up on a node, or nil if the phase is not remote.
func (r *Replica) asker() *mirror {
	switch s := r.snap.Load(); {
	case s.phase != remote:
		return nil
	case s.fallback != nil:
		return s.fallback
	}
	return &r.mirror
}

// checkDuringStart waits at the gate, and calls check on the asker, whose lookups may last until askUntil. If done is
// false, the table must answer: because it can by now, or because there is an outage, in which it knows at least some
// revocations.
func (r *Replica) checkDuringStart(
	ctx context.Context, check func(asker *mirror, askUntil time.Duration) revocation.Verdict,
) (v revocation.Verdict, done bool) {
	s := r.snap.Load()
	if s.gate == nil && s.phase != remote {
		return v, false
	}

	limit := max(busyNodeWait, r.firstSyncWait())
	began, share := r.clock.Mono(), r.pool.TimeShare(ctx, limit, 2)
	ctx, cancel := clock.Within(ctx, limit)
	defer cancel()
	if s.gate != nil {
		select {
		case <-s.gate:
		case <-ctx.Done():
			return revocation.Verdict{Cause: revocation.CauseUnanswered}, !r.snap.Load().caughtUp // never failed open
		}
	}

	// The asker reports an outage as CauseNotReady. So CauseUnanswered means that its node is only slow.
	for asker := r.asker(); asker != nil; asker = r.asker() {
		// A lookup that begins late still gets AskTimeout, as far as limit allows.
		least := asker.cfg.AskTimeout
		v = check(asker, min(max(began+share, r.clock.Mono()+least), began+max(limit, least)))
		if v.Cause != revocation.CauseUnanswered {
			retired := r.asker() == nil
			return v, v.Status != revocation.Unknown || !StaleOrNotReady(v) && !retired
		}
		if !sleep(ctx, tickInterval) {
			return v, r.asker() != nil
		}
	}
	return v, false
}
