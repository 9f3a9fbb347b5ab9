package client

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// firstSyncWait is how long after Open checks wait for the first sync, which usually takes milliseconds. All checks
// share this time, so a long sync holds up only the first of them.
const firstSyncWait = time.Second

// beginFirstSync makes checks wait until endFirstSync. It is only for a client whose Open has reached a node. A client
// that has started without a node is serving requests by the time it finds one, and must not stall them.
func (c *Client) beginFirstSync() {
	c.firstSync.Store(new(make(chan struct{})))
	c.idle.Store(true) // so that checks call leaveIdle
	time.AfterFunc(c.cfg.firstSyncWait, c.endFirstSync)
}

// endFirstSync lets checks go on: the replica can answer, a session could not be opened, or the time is up.
func (c *Client) endFirstSync() {
	if ended := c.firstSync.Swap(nil); ended != nil {
		close(*ended)
	}
}

// awaitFirstSync waits for endFirstSync, or for half of the time that ctx has left.
func (c *Client) awaitFirstSync(ctx context.Context) {
	ended := c.firstSync.Load()
	if ended == nil {
		return
	}

	ctx, cancel := clock.Within(ctx, c.cfg.firstSyncWait)
	defer cancel()
	select {
	case <-*ended:
	case <-ctx.Done():
	}
}
