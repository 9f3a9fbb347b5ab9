package client

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/revocation"
)

const (
	// firstSyncWait is how long after Open checks wait in an outage. All checks share this time, so only the first of
	// them are held up. Otherwise the replica or its stand-in can usually answer within milliseconds.
	firstSyncWait = time.Second
	// busyNodeWait is how long a check waits during the start while a node is healthy, but slow. Many replicas that
	// start together can saturate their machines.
	busyNodeWait = 5 * time.Second
)

// beginFirstSync makes checks wait until endFirstSync. It is only for a client whose Open has reached a node. A client
// that has started without a node is serving requests by the time it finds one, and must not stall them.
func (c *Client) beginFirstSync() {
	c.firstSync.Store(new(make(chan struct{})))
	time.AfterFunc(c.cfg.firstSyncWait, c.expireFirstSync)
}

// expireFirstSync lets checks go on, unless the replica is still being copied from a healthy node. They would be
// accepted by a service that fails open, which is for outages only.
func (c *Client) expireFirstSync() {
	c.mu.Lock()
	copying := c.attempt != nil && !c.ready.Load() && !c.failover.noBetterNode
	c.mu.Unlock()

	if copying && c.firstSync.Load() != nil {
		time.AfterFunc(tickInterval, c.expireFirstSync)
		return
	}
	c.endFirstSync()
}

// endFirstSync lets checks go on: the replica or its stand-in can answer, or there is an outage.
func (c *Client) endFirstSync() {
	if ended := c.firstSync.Swap(nil); ended != nil {
		close(*ended)
	}
}

// starting reports whether a check must call checkDuringStart. The order of the loads matters, because the stand-in is
// set before the wait ends.
func (c *Client) starting() bool { return c.firstSync.Load() != nil || c.standIn.Load() != nil }

// complete reports whether the client has what its mode holds: all records, or the filter.
func (c *Client) complete() bool {
	p := c.data.Load().filtered
	return c.ready.Load() && c.standIn.Load() == nil && (p == nil || !p.isOutline() || c.isStandIn)
}

// checkDuringStart waits for the replica or its stand-in, and calls check on the latter. If done is false, the replica
// must answer: because it can by now, or because there is an outage, in which it knows at least some revocations.
func (c *Client) checkDuringStart(
	ctx context.Context, claims *revocation.Claims, check func(standIn *Client) revocation.Verdict,
) (v revocation.Verdict, done bool) {
	if claims == nil {
		return v, false
	}
	c.reports.sampler.Offer(claims)

	ctx, cancel := clock.Within(ctx, max(busyNodeWait, c.cfg.firstSyncWait))
	defer cancel()
	if ended := c.firstSync.Load(); ended != nil {
		select {
		case <-*ended:
		case <-ctx.Done():
			return revocation.Verdict{Cause: revocation.CauseUnanswered}, !c.ready.Load() // no Policy accepts this
		}
	}

	// The stand-in reports an outage as CauseNotReady. So CauseUnanswered means that its node is only slow.
	for standIn := c.standIn.Load(); standIn != nil; standIn = c.standIn.Load() {
		v = check(standIn)
		if v.Cause != revocation.CauseUnanswered {
			retired := c.standIn.Load() == nil
			return v, v.Status != revocation.Unknown || !staleOrNotReady(v) && !retired
		}

		select {
		case <-time.After(tickInterval):
		case <-ctx.Done():
			return v, true
		}
	}
	return v, false
}
