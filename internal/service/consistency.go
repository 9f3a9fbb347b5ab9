package service

import (
	"context"

	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Read caches the result of a fresh read, which waits for all writes that a majority has confirmed. The questions of
// one call share it, so that the call waits only once. The zero Read has not been made yet.
type Read struct{ made, complete bool }

// readNow makes a quorum read if q asks for one, and reports whether that completed. The read brings the replica up to
// date, so readNow also removes q's staleness limit.
func (c *Checker) readNow(ctx context.Context, q *CheckRequest) (asked, complete bool) {
	if q.Freshness.Freshness != node.FreshnessNow {
		return false, false
	}
	q.Freshness = Freshness{Freshness: node.FreshnessAny}
	if q.Read != nil && q.Read.made {
		return true, q.Read.complete
	}
	complete = c.replica.ReadNow(ctx) == nil
	if q.Read != nil {
		*q.Read = Read{true, complete}
	}
	return true, complete
}

// Await waits briefly for the writes that the consistency tokens in after name, and reports whether the replica has
// them.
func (c *Checker) Await(ctx context.Context, after []string) bool {
	return len(after) == 0 || c.replica.Holds(ctx, after)
}

// barrier enforces the Revokd-After header (read-your-writes) for checks that bypass [Replica.CheckAfter].
type barrier struct {
	missing  bool // the replica lacks a write that a consistency token names
	readable bool // the consistency tokens were within the size limit
}

// awaitBarrier waits for the writes that the consistency tokens in after name. Call it before reading the table, so
// that the verdicts include those writes, and pass each verdict to [barrier.apply].
func (c *Checker) awaitBarrier(ctx context.Context, after []string) barrier {
	if c.Await(ctx, after) {
		return barrier{}
	}
	return barrier{missing: true, readable: view.Readable(after)}
}

// apply makes a verdict Unknown if a missing write could change it; see [view.Lacking].
func (b barrier) apply(v *revocation.Verdict) {
	if b.missing {
		view.Lacking(v, b.readable)
	}
}
