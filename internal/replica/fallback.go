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
	// If the fallback is not ready after pauseAfter, the copy may be taking the processor or the link that it needs.
	// The copy then pauses, for at most maxPause.
	pauseAfter = 300 * time.Millisecond
	maxPause   = 3 * time.Second
)

// runFallback has a remote fallback answer the checks during a long first sync, and returns when the table has taken
// over or ctx ends.
//
// The fallback is a second mirror with only the header of a filter. So it starts at once at any size, and looks each
// token up on a node. It has a session of its own, because new revocations, fresh reads and the writes that consistency
// tokens name would queue behind the copy.
func (r *Replica) runFallback(ctx context.Context) {
	copying, cancel := context.WithCancel(ctx)
	defer cancel()
	r.goroutines.Go(func() {
		_ = r.wait(copying, func() bool { return r.snap.Load().caughtUp })
		cancel()
	})

	// The copy has begun when the node has said what it holds. Over a slow link, even that message takes long.
	_ = r.wait(copying, func() bool { return r.openSessionLocked() != nil })
	first, cancelFirst := context.WithTimeout(copying, 3*fallbackDelay)
	_ = r.wait(first, func() bool { return r.core.Stats().Behind > 0 })
	cancelFirst()
	if !sleep(copying, fallbackDelay) {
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

	if r.awaitFallback(copying, fallback) && r.handOver(fallback) {
		r.takeOver(ctx, fallback)
	}
}

// awaitFallback reports whether the fallback has become ready before ctx ends.
func (r *Replica) awaitFallback(ctx context.Context, fallback *mirror) bool {
	soon, cancel := context.WithTimeout(ctx, pauseAfter)
	defer cancel()
	if fallback.Ready(soon) == nil {
		return true
	}

	paused, resume := context.WithTimeout(ctx, maxPause)
	defer resume()
	r.pause.Store(&paused)
	return fallback.Ready(ctx) == nil
}

// yieldToFallback blocks while the copy pauses.
func (m *mirror) yieldToFallback(ctx context.Context) {
	if paused := m.pause.Swap(nil); paused != nil {
		select {
		case <-(*paused).Done():
		case <-ctx.Done():
		}
	}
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
