package client

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
)

// standInDelay is how long the copy of the records may take before a stand-in is opened. Small tables need none.
const standInDelay = 100 * time.Millisecond

// runStandIn has a stand-in answer the checks during a long first sync, and returns when the replica has taken over or
// ctx ends.
//
// The stand-in is a second client, in Filter mode with only the outline of a filter. So it starts at once at any size,
// and looks each token up on a node. It has a session of its own, because new revocations, fresh reads and the writes
// that consistency tokens name would queue behind the copy on the replica's session.
func (c *Client) runStandIn(ctx context.Context) {
	copying, cancel := context.WithCancel(ctx)
	defer cancel()
	c.goroutines.Go(func() {
		_ = c.wait(copying, c.ready.Load)
		cancel()
	})

	// The copy has begun when the node has said what it holds. Over a slow link, even that message takes long.
	_ = c.wait(copying, func() bool { return c.stream != nil })
	first, cancelFirst := context.WithTimeout(copying, 3*standInDelay)
	_ = c.wait(first, func() bool { return c.core.Stats().Behind > 0 })
	cancelFirst()
	select {
	case <-copying.Done():
		return
	case <-time.After(standInDelay):
	}

	standIn := c.newStandIn()
	if standIn.initPlaceholder() != nil {
		return
	}
	standIn.startGoroutines(ctx)
	defer standIn.Close()
	if standIn.Ready(copying) == nil && c.handOver(standIn) {
		c.takeOver(ctx, standIn)
	}
}

// newStandIn returns a stand-in that runs nothing yet.
func (c *Client) newStandIn() *Client {
	cfg := c.cfg
	cfg.Mode, cfg.AskTimeout = Filter, max(cfg.AskTimeout, firstSyncWait)
	cfg.firstBalanceInterval = maxBalanceInterval // it is too short-lived to look for a nearer node
	cfg.Logger = hclog.NewNullLogger()            // the replica has the same to say
	cfg.adviceLog = cfg.Logger

	standIn := newClient(cfg)
	standIn.setHooks(c.hooks)
	standIn.isStandIn, standIn.watch, standIn.node = true, c.watch, c.Status().Node
	return standIn
}

// handOver sends the checks to the stand-in, unless the replica has become ready or follows another cluster.
func (c *Client) handOver(standIn *Client) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ready.Load() || standIn.ringID != c.ringID {
		return false
	}

	c.standIn.Store(standIn)
	c.endFirstSync()
	c.stateChanged.Broadcast() // for awaitRecords
	return true
}

// takeOver waits until the replica can answer in place of the stand-in, and then sends the checks to it.
func (c *Client) takeOver(ctx context.Context, standIn *Client) {
	// The copy lacks what was written while it was made, which the stand-in has already shown to checks. So the replica
	// must be fresh. If the stand-in is not fresh either, it must at least have what its node has, except in an outage.
	standInLags := func() bool { return standIn.fresh.Load().Age(standIn.elapsed.Mono(), false) > c.failoverAge() }
	_ = c.wait(ctx, c.ready.Load)
	copied := c.elapsed.Mono()
	_ = c.wait(ctx, func() bool {
		caughtUp := slices.ContainsFunc(c.core.Peers(), func(p replication.PeerStats) bool { return p.View >= copied })
		return !c.needsFailover() || standInLags() && (caughtUp || c.inOutage())
	})
	if !standInLags() {
		read, cancel := clock.Within(ctx, readTimeout)
		c.freshRead(read)
		cancel()
	}

	c.mu.Lock()
	c.standIn.Store(nil)
	c.stateChanged.Broadcast()
	c.mu.Unlock()

	// A record that reached the replica first had its registrations checked by the stand-in, which lacked it.
	c.watch.mu.Lock()
	c.watch.recheckAllDue = true
	c.watch.mu.Unlock()
	signal(c.watch.wake)
}
