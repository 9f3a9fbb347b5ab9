package client

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/revocation"
)

// readTimeout limits a fresh read. It is that of a node.
const readTimeout = 2500 * time.Millisecond

// CheckNow is Check for the renewal of a token. The verdict includes every write that a majority of the voters had
// confirmed before the call. That takes a round trip to the node, and one from there to the voters. Calls that wait
// together share these.
//
// CheckNow waits 2.5 s, or half of the time that ctx has left if that is less. Then a token that would be Active is
// Unknown with the cause [revocation.CauseStale]. So it is with a node of a release that knows no fresh reads.
func (c *Client) CheckNow(ctx context.Context, claims *revocation.Claims) revocation.Verdict {
	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	for began := c.elapsed.Mono(); ; {
		complete := c.readNow(ctx)
		// A node that answers what the filter leaves open may be another one, with an older view.
		if v, asOf := c.checkAtAnyAge(claims); !complete || v.Status != revocation.Active || asOf >= began {
			return view.AfterRead(v, complete)
		}
	}
}

// AllowNow is Allow with the verdict of [Client.CheckNow]. It ignores [Config.OnUnknown], because a token that is
// issued by mistake outlives the outage.
func (c *Client) AllowNow(ctx context.Context, claims *revocation.Claims) error {
	v := c.CheckNow(ctx, claims)
	if v.Status == revocation.Unknown && v.Cause != revocation.CauseExpired {
		return fmt.Errorf("%w: %s", ErrUnknown, v.Cause)
	}
	return c.Decide(v)
}

func (in insider) ReadNow(ctx context.Context) error {
	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	if !in.c.readNow(ctx) {
		return ErrUnavailable
	}
	return nil
}

// readNow makes a fresh read, and reports whether it is complete.
func (c *Client) readNow(ctx context.Context) bool {
	if !c.begun.Load() || ctx.Err() != nil {
		return false
	}
	if faults.Mutant("no-fresh-read") {
		return true
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	_ = c.step(replication.BeginRead{})
	read, _ := c.core.Reads()
	c.mu.Unlock()
	return c.wait(ctx, func() bool {
		_, done := c.core.Reads()
		return done >= read && c.ready.Load() && !c.otherKey
	}) == nil
}

// checkAtAnyAge also returns the time of the view of a node that was asked, or the largest Duration.
func (c *Client) checkAtAnyAge(claims *revocation.Claims) (v revocation.Verdict, asOf time.Duration) {
	h := c.held.Load()
	defer runtime.KeepAlive(h)
	if h.part != nil && c.ready.Load() &&
		h.table.CheckWith(claims, c.now.Load(), h.part).Cause == revocation.CauseUnanswered {
		return c.ask(h, claims, false, 0, nil)
	}
	return c.CheckFresh(claims, CheckOptions{Freshness: Any}), math.MaxInt64
}
