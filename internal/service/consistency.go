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
	waited   Waited
}

// Waited is the outcome of a check's wait for a quorum. The zero value says that there has been none.
type Waited struct {
	done     bool
	standing view.Standing
}

// Each makes the count checks of one call. Those that have to ask a node run concurrently, with copies of r.
func (r *FreshRead) Each(count int, check func(i int, read *FreshRead)) {
	for i := range count {
		if r.waited.standing == view.CatchingUp {
			view.Together(count-i, func(j int) { check(i+j, new(*r)) })
			return
		}
		check(i, r)
	}
}

// proxyReadWait limits the wait of a proxy's check. Proxies commonly give up after a second, and then refuse a good
// token, or on a route that fails open accept any. Such a route has briefReadWait, which suffices for healthy nodes.
const (
	proxyReadWait = 750 * time.Millisecond
	briefReadWait = 100 * time.Millisecond
)

// awaitStanding waits until the replica has every write that returned before the call, unless req asks for less or for
// a fresh read. With a lease that takes no time.
func (c *Checker) awaitStanding(ctx context.Context, req *CheckRequest) view.Standing {
	level, w := req.Freshness.Freshness, req.waited()
	if level == view.Any || level == view.Now && req.IDs == nil {
		return view.Current
	}
	if !w.done {
		*w = Waited{done: true, standing: c.replica.Standing(ctx, req.readWait())}
	}
	return w.standing
}

func (req *CheckRequest) waited() *Waited {
	if req.SharedRead != nil {
		return &req.SharedRead.waited
	}
	return &req.Waited
}

// readWait returns how long the check may wait for a quorum.
func (req *CheckRequest) readWait() time.Duration {
	switch {
	case req.Text.Value == "":
		return view.MaxReadWait
	case req.Brief:
		return briefReadWait
	}
	return proxyReadWait
}

// lookUp returns the verdict on claims, from the replica or, while that catches up, from a node.
func (c *Checker) lookUp(
	ctx context.Context, req *CheckRequest, claims *revocation.Claims, standing view.Standing,
) revocation.Verdict {
	if standing == view.CatchingUp && !req.Brief {
		if v, ok := c.replica.CheckAtNode(ctx, req.readWait(), claims, req.Freshness, req.After); ok {
			return v
		}
		standing = min(c.replica.Standing(ctx, 0), view.Behind)
		req.waited().standing = standing
	}

	if req.NoWait {
		ctx = canceledCtx // CheckAfter then looks for the writes in req.After, but does not wait
	}
	v := c.replica.CheckAfter(ctx, claims, req.Freshness, req.After)

	// At a gateway the token's holder controls Revokd-After, and some proxies let Unknown pass. That header must not
	// turn Revoked into Unknown, so check again without it.
	if req.Text.Value != "" && v.Cause == revocation.CauseAfter {
		if plain := c.replica.CheckAfter(ctx, claims, req.Freshness, nil); plain.Status == revocation.Revoked {
			return plain
		}
	}
	standing.Judge(&v)
	return v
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
