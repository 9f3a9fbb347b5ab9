package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/shared/clock"
)

const (
	// fallbackDelay is how long the copy of the records may take before a fallback is opened. Small tables need none.
	fallbackDelay = 100 * time.Millisecond
	// A copy of largeCopy records needs one in any case.
	largeCopy = 50_000
	// The copy may take the processor or the link that the fallback needs to start. So a large one pauses at once, and
	// any other after pauseAfter, until the fallback is ready or maxPause has passed.
	pauseAfter = 300 * time.Millisecond
	maxPause   = 3 * time.Second
)

// copyState says whether the first copy gives way to the fallback.
type copyState uint8

const (
	running copyState = iota
	mayPause
	paused
)

// copyGoesOnLocked reports whether the session may read its next message.
func (m *mirror) copyGoesOnLocked() bool {
	isLarge := func(p replication.PeerStats) bool { return p.Ahead >= largeCopy }
	if m.copy == mayPause && slices.ContainsFunc(m.core.Peers(), isLarge) {
		m.copy = paused
	}
	return m.copy != paused
}

func (m *mirror) setCopy(state copyState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.copy = state
	m.changed.Broadcast()
}

// runFallback has a remote fallback answer the checks during a long first sync, and returns when the table has taken
// over or ctx ends.
//
// The fallback is a second mirror with only the header of a filter. So it starts at once at any size, and looks each
// token up on a node. It has a session of its own, because new revocations, fresh reads and the writes that consistency
// tokens name would queue behind the copy.
func (r *Replica) runFallback(ctx context.Context) {
	copying, cancel := context.WithCancel(ctx)
	defer cancel()
	defer r.setCopy(running)
	r.goroutines.Go(func() {
		_ = r.wait(copying, func() bool { return r.snap.Load().caughtUp })
		cancel()
	})

	// The copy has begun when the node has said what it holds. Over a slow link, even that message takes long.
	var dialedAt time.Duration
	_ = r.wait(copying, func() bool {
		dialedAt = r.link.Session().Began
		return r.openSessionLocked() != nil
	})
	r.waitFor(copying, 3*fallbackDelay, func() bool { return r.core.Stats().Behind > 0 })
	r.waitFor(copying, fallbackDelay, func() bool { return !r.copyGoesOnLocked() })
	if copying.Err() != nil {
		return
	}

	cfg := r.cfg
	cfg.Mode, cfg.AskTimeout = headerOnly, max(cfg.AskTimeout, firstSyncWait)
	cfg.Nodes.Logger, cfg.Advice = hclog.NewNullLogger(), hclog.NewNullLogger() // the replica has the same to say
	fallback := new(mirror)
	if fallback.init(ctx, cfg, r.watch) != nil {
		return
	}
	fallback.tell(follow.Prefer{Addr: r.Status().Node})
	fallback.run(func() {})
	defer fallback.Close()

	settled := func() bool { return fallback.complete() || fallback.lastError != nil }
	fallback.waitFor(copying, pauseAfter, settled)
	r.setCopy(paused)
	fallback.waitFor(copying, maxPause, settled)
	if !fallback.complete() || fallback.lags() { // it may be long before it can answer
		r.setCopy(running)
	}
	if fallback.Ready(copying) != nil || !r.handOver(fallback) {
		return
	}

	// The checks that have waited make their lookups now, which on a busy machine takes as long as the start has.
	sleep(copying, min(r.clock.Mono()-dialedAt, maxPause))
	r.setCopy(running)
	r.takeOver(ctx, fallback)
}

// waitFor is wait for at most d.
func (m *mirror) waitFor(ctx context.Context, d time.Duration, ok func() bool) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = m.wait(ctx, ok)
}

// handOver sends the checks to the fallback, unless the table has caught up or follows another cluster.
func (r *Replica) handOver(fallback *mirror) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.snap.Load(); s.caughtUp || s.cluster.ringID != fallback.snap.Load().cluster.ringID {
		return false
	}
	r.publishLocked(func(s *snapshot) { s.fallback, s.gate = fallback, nil })
	return true
}

// takeOver waits until the table can answer in place of the fallback, and then sends the checks to it.
func (r *Replica) takeOver(ctx context.Context, fallback *mirror) {
	// The copy lacks what was written while it was made, which the fallback has already shown to checks. So the table
	// must be fresh. If the fallback is not fresh either, it must at least have what its node has, except in an outage.
	fallbackLags := func() bool { return fallback.staleness() > r.failoverAge }
	_ = r.wait(ctx, func() bool { return r.snap.Load().caughtUp })
	copied := r.elapsed.Mono()
	_ = r.wait(ctx, func() bool {
		level := slices.ContainsFunc(r.core.Peers(), func(p replication.PeerStats) bool { return p.View >= copied })
		return !r.lags() || fallbackLags() && (level || r.link.Outage())
	})
	if !fallbackLags() {
		read, cancel := clock.Within(ctx, readTimeout)
		r.freshRead(read)
		cancel()
	}

	r.mu.Lock()
	r.publishLocked(func(s *snapshot) { s.fallback = nil })
	r.mu.Unlock()

	// A record that reached the table first had its registrations checked by the fallback, which lacked it.
	r.watch.queueAll()
}
