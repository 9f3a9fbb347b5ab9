package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wake"
)

const (
	// tickInterval is the longest time between ticks, and so the precision of the time by which records expire.
	// Staleness does not depend on ticks: each check reads the clock for it. While the mirror is healthy and nobody
	// checks tokens, [follow.IdleTick] takes its place, because each tick wakes several threads of the runtime.
	tickInterval = 100 * time.Millisecond
	minTick      = 5 * time.Millisecond
	// hurriedTick is to a short lease what tickInterval is to a full one. It applies while the link searches for a node
	// without a full lease, and no timer of core runs later than this.
	hurriedTick = tickInterval / 4
	// sweepInterval is the time between two evictions of expired records.
	sweepInterval = 10 * time.Second
)

// timekeeper has the times of a mirror. Records expire by the node's time, never by the clock of this machine.
type timekeeper struct {
	now     atomic.Int64   // the node's jump-filtered time, in Unix milliseconds; 0 until a node has sent it
	idle    atomic.Bool    // no check has come since the tokens were sampled, so the next must call leaveIdle
	asleep  atomic.Bool    // the next tick may be further away than tickInterval
	elapsed *clock.Elapsed // measures staleness and all times of core, including machine suspends
	clock   clock.Clock

	nodeTimeOffset atomic.Int64 // now minus the monotonic clock
	stalledAt      atomic.Int64 // by elapsed: if the next tick has not come by then, the process has stood still
	tickNow        wake.Chan    // cuts the pause between two ticks short

	// These are guarded by mirror.mu, and measured by elapsed.
	nodeTimeSeenAt time.Duration
	nextTick       time.Duration
}

// tick runs the periodic work until ctx ends: the timers of both state machines, the log and the sampling of tokens.
func (m *mirror) tick(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	var nextSample, pause time.Duration
	last := m.clock.Mono()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.tickNow:
		case <-t.C:
		}

		m.mu.Lock()
		mono := m.clock.Mono()
		m.tickLocked(min(mono-last, pause))
		if mono >= nextSample {
			// Become idle only here. A verifier's cache of tokens bypasses leaveIdle until the samples are drained.
			m.asleep.Store(m.idle.Swap(true))
			nextSample = mono + sampleInterval
			if m.reports != nil {
				m.reports.wake.Signal()
			}
		}
		last, pause = mono, m.planTickLocked(mono)
		t.Reset(pause)
		m.mu.Unlock()

		m.logStatus()
		m.granter.Log(m.log)
		m.logTerm()
	}
}

// sweep evicts expired records until ctx ends. In a large table that takes long, which a tick would take for a pause of
// the process.
func (m *mirror) sweep(ctx context.Context) {
	for sleep(ctx, sweepInterval) {
		m.snap.Load().table.Sweep(m.now.Load())
	}
}

// tickLocked runs the timers. waited is that of [follow.Tick].
func (m *mirror) tickLocked(waited time.Duration) {
	woken := m.hasStalled()
	m.nextTick = 0 // the next one is planned afterwards, so nothing has to signal tickNow
	if m.elapsed.Mono() >= m.core.Deadline() {
		_ = m.replicateLocked(replication.Tick{})
		m.readPeerLocked()
	}
	m.adoptRingLocked()
	m.setNow()

	m.gateLeft -= waited
	if m.nodeIsStarting() || m.copy == paused {
		m.gateLeft = m.firstSyncWait()
	}
	if m.copy == paused && m.openSessionLocked() != nil { // it is not listening
		waited = 0
	}
	reading := m.session != nil && m.session.reading.Swap(false)
	m.tellLocked(follow.Tick{Waited: waited, Reading: reading, Woken: woken})
}

// planTickLocked sets nextTick, and returns the time until then.
func (m *mirror) planTickLocked(mono time.Duration) time.Duration {
	now, longest := m.elapsed.Mono(), tickInterval
	// A check that races with this has either reset idle by now, or will see asleep.
	if m.asleep.Load() && m.idle.Load() && m.link.Responsive(mono) && !m.link.Searching() {
		longest = min(max(m.snap.Load().fresh.Left(now, m.failoverAge), tickInterval), follow.IdleTick)
	}
	if m.link.Searching() && m.link.MayHurry() {
		longest = hurriedTick
	}
	if m.gateLeft > 0 && m.snap.Load().gate != nil {
		longest = min(longest, m.gateLeft)
	}
	pause := min(max(min(m.core.Deadline()-now, m.link.Deadline()-mono), minTick), longest)
	m.nextTick = now + pause
	m.stalledAt.Store(int64(m.nextTick + view.MaxStall))
	return pause
}

// hasStalled reports whether the process has stood still since the last tick.
func (t *timekeeper) hasStalled() bool {
	at := time.Duration(t.stalledAt.Load())
	return at != 0 && t.elapsed.Recent() > at
}

// wakeUp runs before a check. Once in a sampleInterval at most it brings the time up to date, and ends the long pause
// between ticks.
func (t *timekeeper) wakeUp() {
	if t.idle.Load() {
		t.leaveIdle()
	}
}

func (t *timekeeper) leaveIdle() {
	t.setNow()
	t.idle.Store(false)
	if t.asleep.Load() {
		t.tickNow.Signal()
	}
}

// noteNodeTimeLocked takes the time that the node has last reported.
func (t *timekeeper) noteNodeTimeLocked(p replication.PeerStats) {
	if p.Guarded > 0 && p.GuardedAt > t.nodeTimeSeenAt {
		t.nodeTimeSeenAt = p.GuardedAt
		t.setNodeTime(p.Guarded)
	}
}

// setNodeTime has the time go on from here with the monotonic clock, whatever the wall clock does. The result lags a
// little, which only makes records expire that much later.
func (t *timekeeper) setNodeTime(unixMilli int64) {
	t.nodeTimeOffset.Store(unixMilli - t.clock.Mono().Milliseconds() - 1) // rounded down
}

// setNow sets now to the node's last reported time plus the time elapsed since.
func (t *timekeeper) setNow() {
	if zero := t.nodeTimeOffset.Load(); zero != 0 {
		t.now.Store(clock.ExpiryTime(t.clock, time.UnixMilli(zero+t.clock.Mono().Milliseconds())).UnixMilli())
	}
}

// coreNow returns the current times in the form that core takes.
func (t *timekeeper) coreNow() replication.Now {
	mono, gained := t.elapsed.Parts()
	return replication.Now{Mono: mono + gained, Skipped: gained, Wall: t.clock.Now().UnixMilli(), Guarded: t.now.Load()}
}

// Now returns the node's jump-filtered time in Unix milliseconds, or 0 before a node has sent it.
func (t *timekeeper) Now() int64 { return t.now.Load() }

// Elapsed returns the time since some moment in the past, including machine suspends.
func (t *timekeeper) Elapsed() time.Duration { return t.elapsed.Mono() }

// sleep returns false if ctx ends before d has passed.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
