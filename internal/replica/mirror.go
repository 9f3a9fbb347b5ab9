package replica

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wake"
	"github.com/revokd/revokd/ttlstore"
)

const (
	// tableShards is far below a node's default, because a replica has one writer. Each shard takes kilobytes, and in a
	// small table each new record would touch a page of memory for the first time.
	tableShards = 64
	// forceGCBytes is the table size above which Close forces a garbage collection.
	forceGCBytes = 8 << 20
)

// mirror is a table with the session that fills it. It is the host of two state machines: core replicates the records,
// and link chooses the node.
type mirror struct {
	snap atomic.Pointer[snapshot] // replaced by publishLocked
	timekeeper

	cfg         Config
	openedAt    time.Duration // on the monotonic clock
	failoverAge time.Duration
	log         hclog.Logger
	pool        *nodepool.Pool
	lookups     lookups
	watch       *watch    // shared with the fallback
	reports     *reporter // nil in the fallback
	retryNow    wake.Chan // cuts the pause between two attempts of bootstrap short

	ctx        context.Context // of the goroutines
	stop       context.CancelFunc
	goroutines sync.WaitGroup

	mu      sync.Mutex
	changed sync.Cond // broadcast when the snapshot, the records or the session change
	core    *replication.Replica
	store   store // core's access to the table
	link    *follow.Link
	granter view.Granter
	linkState
	settings
	logged   statusLog
	gateLeft time.Duration // how much longer checks wait even in an outage
	copy     copyState
	closed   bool
}

// init gives the mirror an empty table. It starts nothing.
func (m *mirror) init(ctx context.Context, cfg Config, w *watch) error {
	m.cfg, m.log, m.watch, m.retryNow = cfg, cfg.Nodes.Logger, w, wake.New()
	m.changed.L = &m.mu
	m.initGranter()
	m.clock, m.elapsed, m.tickNow = cfg.Nodes.Clock, clock.NewElapsed(cfg.Nodes.Clock), wake.New()
	m.lookups.slots, m.lookups.turns = make(chan struct{}, maxConcurrentLookups), make(chan struct{}, maxBatchCalls)
	m.openedAt = m.clock.Mono()
	m.logged.quietUntil = m.openedAt + startupGrace

	m.link = follow.New(follow.Config{
		ProbeEvery: cfg.ProbeEvery, MaxStaleness: cfg.MaxStaleness, Brief: cfg.Mode == headerOnly,
		Backoff: cfg.Nodes.Backoff, Seed: maphash.MakeSeed(), Jitter: backoff.Jitter,
	})
	m.failoverAge = m.link.FailoverAge()

	m.tableConfig.Ring = revocation.NewRing(revocation.Key{1})
	table, err := m.emptyTable()
	if err != nil {
		return err
	}
	m.snap.Store(&snapshot{data: &data{table: table}})
	m.store.Table = table
	if m.core, err = replication.New(m.coreConfig(0, 0), &m.store, nil, nil); err != nil {
		return err
	}

	m.pool = nodepool.New(cfg.Nodes, nodepool.Owner{
		Sorted: m.sorted, Balanced: m.balanced, Held: m.isHeld,
		BeforeWrite: func(ctx context.Context, n nodepool.Node) { m.reports.send(ctx, n, false) },
	})
	m.ctx, m.stop = context.WithCancel(context.WithoutCancel(ctx))
	return nil
}

// emptyTable returns a minimal table on the Go heap, for a mirror that has no records yet or is closed.
func (m *mirror) emptyTable() (*revocation.Table, error) {
	cfg := m.tableConfig
	cfg.Store = ttlstore.Config{Heap: true, Shards: 1}
	return revocation.NewTable(cfg)
}

// run starts the goroutines. One of them calls started once a node has answered.
func (m *mirror) run(started func()) {
	m.spawn(m.pool.Run)
	m.spawn(m.tick)
	m.spawn(m.sweep)
	m.spawn(func(ctx context.Context) {
		if m.bootstrapLater(ctx) {
			m.tell(follow.Start{})
			started()
			m.renewPolicy(ctx)
		}
	})
}

// spawn runs f in a goroutine for which Close waits. The caller is such a goroutine, or knows that Close has not begun.
func (m *mirror) spawn(f func(context.Context)) { m.goroutines.Go(func() { f(m.ctx) }) }

// Close returns when all goroutines have ended. Checks may still be under way. Later ones answer Unknown.
func (m *mirror) Close() error {
	m.Resign()
	m.mu.Lock()
	wasClosed := m.closed
	m.closed = true
	m.changed.Broadcast()
	m.mu.Unlock()
	if wasClosed {
		return nil
	}

	m.stop()
	m.goroutines.Wait()
	return errors.Join(m.pool.Close(), m.releaseTable())
}

// releaseTable replaces the table with an empty one. The old table's memory is outside the Go heap, and checks may
// still be reading it, so a cleanup frees it once the garbage collector finds its data unreachable.
func (m *mirror) releaseTable() error {
	table, err := m.emptyTable()
	if err != nil {
		return err
	}

	var bytes int64
	m.mu.Lock()
	m.hangupLocked()
	m.publishLocked(func(s *snapshot) {
		_, bytes = s.table.Size()
		runtime.AddCleanup(s.data, func(t *revocation.Table) { _ = t.Close() }, s.table)
		*s = snapshot{data: &data{table: table}, fresh: s.fresh, cluster: s.cluster}
	})
	m.mu.Unlock()

	if bytes > forceGCBytes {
		runtime.GC()
	}
	return nil
}

// wait blocks until ok returns true, ctx ends or the mirror closes. It calls ok with mu held, after each change.
func (m *mirror) wait(ctx context.Context, ok func() bool) error {
	defer context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.changed.Broadcast()
	})()

	m.mu.Lock()
	defer m.mu.Unlock()
	for !ok() {
		if m.closed {
			return ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: %w", nodepool.ErrUnavailable, err)
		}
		m.changed.Wait()
	}
	return nil
}

// replicateLocked hands an event to core, and applies its output. An error means that the session must end.
func (m *mirror) replicateLocked(e replication.Event) (err error) {
	now := m.coreNow()
	out := m.core.Step(now, e)
	m.timeReadsLocked(now.Mono)

	if s := m.session; s != nil {
		if len(out.Wake) > 0 {
			s.wake.Signal()
		}
		for _, closing := range out.Close {
			if closing.Peer == s.id {
				err = closing.Err
			}
		}
	}

	for _, k := range out.Keys {
		m.offerKeysLocked(k.Keys)
	}
	if len(out.Changed) > 0 { // before the freshness says that they are here
		s := m.snap.Load()
		if s.filter != nil {
			s.filter.invalidate(out.Changed)
		}
		m.watch.queueRechecks(s.table, out.Changed)
	}
	if out.Views {
		m.publishFreshnessLocked()
	}
	if out.Libraries {
		m.granter.WakeLocked()
	}

	if m.core.Deadline()+hurriedTick < m.nextTick { // the event has left work that cannot wait for the next tick
		m.tickNow.Signal()
	}
	m.changed.Broadcast()
	return err
}

// publishFreshnessLocked shows checks how far the table has caught up.
func (m *mirror) publishFreshnessLocked() {
	m.readPeerLocked() // by the next tick, the time in the node's answer might be a second old
	m.publishLocked(func(s *snapshot) {
		s.fresh.LeasedUntil = 0
		if !m.keyMismatch {
			s.fresh = *view.NewFreshness(m.core.FreshSince())
			s.fresh.LeasedUntil, _ = m.core.Lease()
		}
		// Records expire by the node's time. Without it, tokens of any age would be accepted.
		if now := m.now.Load(); !s.caughtUp && m.core.Leveled() && now > 0 && m.copyCountsLocked(s) {
			s.caughtUp = true
			m.log.Info("the replica has caught up with a node", "records", s.table.Stats(now).Items)
		}
	})

	if !m.copied && m.core.Leveled() {
		m.copied, m.copiedAt = true, m.clock.Mono()
		m.tellLocked(follow.Copied{})
	}
	m.publishReachLocked()
	m.openGateLocked()
	if m.session != nil && !m.lags() {
		m.pool.ForgetRefusals(m.session.addr)
	}
}
