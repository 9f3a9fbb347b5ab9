package service

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// FreshRead caches the result of a fresh read, which waits for all writes that a majority has confirmed. The checks of
// one call share it, so that the call waits only once. The zero value is a read that has not been tried yet.
type FreshRead struct {
	tried    bool // the read has been tried
	caughtUp bool // it has succeeded
	awaited  bool // awaitCurrent has run
}

// proxyReadWait limits the wait of a proxy's check. Proxies commonly give up after a second, and then refuse a good
// token, or on a route that fails open accept any.
const proxyReadWait = 750 * time.Millisecond

// awaitCurrent waits until the replica has every write that returned before the call, unless req asks for less or for
// a fresh read. With a lease that takes no time. In an outage the check goes on with what the replica has.
func (c *Checker) awaitCurrent(ctx context.Context, req *CheckRequest) {
	level, shared := req.Freshness.Freshness, req.SharedRead
	if level == view.Any || level == view.Now && req.IDs == nil || shared != nil && shared.awaited {
		return
	}

	switch {
	case req.Text.Value == "":
		c.replica.Current(ctx, view.MaxReadWait)
	case !req.NoWait:
		c.replica.Current(ctx, proxyReadWait)
	}
	if shared != nil {
		shared.awaited = true
	}
}

// freshRead makes a fresh read (see [FreshRead]) if req asks for one. It reports whether req did, and whether the
// replica has caught up with a majority. The read takes the place of req's staleness limit, so freshRead removes that
// limit.
func (c *Checker) freshRead(ctx context.Context, req *CheckRequest) (requested, caughtUp bool) {
	if req.Freshness.Freshness != view.Now {
		return false, false
	}

	req.Freshness = Freshness{Freshness: view.Any}
	if req.SharedRead != nil && req.SharedRead.tried {
		return true, req.SharedRead.caughtUp
	}

	caughtUp = c.replica.ReadNow(ctx) == nil
	if req.SharedRead != nil {
		req.SharedRead.tried, req.SharedRead.caughtUp = true, caughtUp
	}
	return true, caughtUp
}

// AwaitWrites waits briefly for the writes that the consistency tokens in after name, and reports whether the replica
// has them.
func (c *Checker) AwaitWrites(ctx context.Context, after []string) bool {
	return len(after) == 0 || c.replica.Holds(ctx, after)
}

// consistencyBarrier enforces the Revokd-After header (read-your-writes) for checks that bypass [Replica.CheckAfter].
type consistencyBarrier struct {
	writeMissing          bool // the replica lacks a write that a consistency token names
	headerWithinSizeLimit bool // with writeMissing: the header was not too long; if it was, Revoked stays Revoked
}

// awaitBarrier waits for the writes that the consistency tokens in after name. Call it before reading the table, so
// that the verdicts include those writes, and pass each verdict to [consistencyBarrier.apply].
func (c *Checker) awaitBarrier(ctx context.Context, after []string) consistencyBarrier {
	if c.AwaitWrites(ctx, after) {
		return consistencyBarrier{}
	}
	return consistencyBarrier{writeMissing: true, headerWithinSizeLimit: view.Readable(after)}
}

// apply makes a verdict Unknown if the replica lacks an awaited write that could change it.
func (b consistencyBarrier) apply(v *revocation.Verdict) {
	if b.writeMissing {
		view.Lacking(v, b.headerWithinSizeLimit)
	}
}
