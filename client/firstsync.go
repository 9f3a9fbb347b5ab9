package client

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
)

const (
	// firstSyncWait is how long after Open checks wait even in an outage. All checks share this time, so only the first
	// of them are held up. Otherwise the replica or its stand-in can usually answer within milliseconds.
	firstSyncWait = time.Second
	// busyNodeWait is how long a check waits during the start while there is no outage. Many replicas that
	// start together can saturate their machines.
	busyNodeWait = 5 * time.Second
)

// beginFirstSync makes checks wait until endFirstSync. It is called once at most: after an outage the service is
// serving requests by the time the client finds a node, and must not stall them.
func (c *Client) beginFirstSync() {
	c.firstSync.Store(new(make(chan struct{})))
	c.expireFirstSync(c.cfg.firstSyncWait)
}

// expireFirstSync lets checks go on after the time left, once the replica is ready or there is an outage. Before that
// they would be accepted unchecked by a service that fails open.
func (c *Client) expireFirstSync(left time.Duration) {
	time.AfterFunc(tickInterval, func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		left -= tickInterval
		if c.ownNodeIsReplaying() {
			left = c.cfg.firstSyncWait
		}
		if !c.initialized.Load() { // tick does not run yet
			c.outage.silence += tickInterval
		}

		if left <= 0 && (c.ready.Load() || c.inOutage()) {
			c.endFirstSync()
		} else if c.firstSync.Load() != nil {
			c.expireFirstSync(left)
		}
	})
}

// ownNodeIsReplaying reports whether an embedded node is still reading its journal. It refuses sessions meanwhile, but
// that is part of the service's start, and no outage.
func (c *Client) ownNodeIsReplaying() bool { return c.hooks.Replayed != nil && !c.hooks.Replayed() }

// endFirstSync lets checks go on: the replica or its stand-in can answer, or there is an outage.
func (c *Client) endFirstSync() {
	if ended := c.firstSync.Swap(nil); ended != nil {
		close(*ended)
	}
}

// starting reports whether a check must call checkDuringStart. The order of the loads matters, because the stand-in is
// set before the wait ends.
func (c *Client) starting() bool { return c.firstSync.Load() != nil || c.asker() != nil }

// asker returns the client that looks each token up on a node during the start: the stand-in, or c itself while it has
// only the outline of a filter. It returns nil if there is none.
func (c *Client) asker() *Client {
	if p := c.data.Load().filtered; p != nil && p.isOutline() {
		return c
	}
	return c.standIn.Load()
}

// complete reports whether the client has what its mode holds: all records, or the filter.
func (c *Client) complete() bool {
	p := c.data.Load().filtered
	return c.ready.Load() && c.standIn.Load() == nil && (p == nil || !p.isOutline() || c.isStandIn)
}

// checkDuringStart waits for the replica or an asker, and calls check on the latter, whose lookups may last until
// askUntil. If done is false, the replica must answer: because it can by now, or because there is an outage, in which
// it knows at least some revocations. synthetic is as in [CheckOptions].
func (c *Client) checkDuringStart(
	ctx context.Context, claims *revocation.Claims, synthetic bool,
	check func(asker *Client, askUntil time.Duration) revocation.Verdict,
) (v revocation.Verdict, done bool) {
	if claims == nil {
		return v, false
	}
	if !synthetic {
		c.reports.sampler.Offer(claims)
	}

	limit := max(busyNodeWait, c.cfg.firstSyncWait)
	began, share := c.cfg.clock.Mono(), c.timeShare(ctx, limit, 2)
	ctx, cancel := clock.Within(ctx, limit)
	defer cancel()
	if ended := c.firstSync.Load(); ended != nil {
		select {
		case <-*ended:
		case <-ctx.Done():
			return revocation.Verdict{Cause: revocation.CauseUnanswered}, !c.ready.Load() // no Policy accepts this
		}
	}

	// The asker reports an outage as CauseNotReady. So CauseUnanswered means that its node is only slow.
	for asker := c.asker(); asker != nil; asker = c.asker() {
		// A lookup that begins late still gets AskTimeout, as far as limit allows.
		least := asker.cfg.AskTimeout
		v = check(asker, min(max(began+share, c.cfg.clock.Mono()+least), began+max(limit, least)))
		if v.Cause != revocation.CauseUnanswered {
			retired := c.asker() == nil
			return v, v.Status != revocation.Unknown || !staleOrNotReady(v) && !retired
		}

		select {
		case <-time.After(tickInterval):
		case <-ctx.Done():
			return v, c.asker() != nil
		}
	}
	return v, false
}
