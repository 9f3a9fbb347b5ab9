package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// writeProgress is the outcome of a call of [Node.Write] so far. It carries over from one attempt to the next when
// blocks or unblocks have to be rewritten.
type writeProgress struct {
	results   []Result          // one for each request; zero while the request is still to be carried out
	awaited   []replication.Dot // the records that must be acknowledged before the call returns
	blocks    []plannedRequest  // the call's last block or unblock for each match
	isRewrite bool              // this is not the first attempt, so the requests have been counted in WriteStats
	stale     bool              // the quorum read of catchUpForBlocks has failed
	retry     *retryState       // shared with retries under the same idempotency key; nil without a key
}

// newWriteProgress returns the progress of a call with that many requests. refused has the errors of those that were
// refused already, by index.
func newWriteProgress(requests int, refused map[int]error) writeProgress {
	w := writeProgress{results: make([]Result, requests)}
	for i, err := range refused {
		w.results[i].Err = err
	}
	return w
}

// rewriteWindow is for how long after its arrival a block or unblock may get a new timestamp. Later its caller may have
// given up.
const rewriteWindow = 500 * time.Millisecond

func isBlockOrUnblock(r revocation.Request) bool {
	return r.Action == revocation.Block || r.Action == revocation.Unblock
}

// catchUpForBlocks makes a quorum read for a write with a block or unblock, because what these store depends on the
// acknowledged ones before them. It waits for half of rewriteWindow at most, since a node without a quorum must still
// enforce a block. It returns when it was called, on the monotonic clock.
func (n *Node) catchUpForBlocks(ctx context.Context, p *writeProgress) time.Duration {
	arrival := n.cfg.Clock.Mono()
	ctx, cancel := context.WithTimeout(ctx, rewriteWindow) // ReadNow takes half of it
	defer cancel()
	p.stale = n.ReadNow(ctx) != nil
	return arrival
}

// trackBlock remembers a block or unblock, so that Write can check afterwards that no concurrent opposite one has
// overridden it. It replaces an earlier one of the same call for the same match, or for an equivalent form of it (1 and
// "1").
func (w *pendingWrite) trackBlock(p *plannedRequest) {
	match := p.plan.Main().Match
	w.progress.blocks = slices.DeleteFunc(w.progress.blocks, func(o plannedRequest) bool {
		return slices.ContainsFunc(o.plan.Revocations, func(r revocation.Revocation) bool {
			return r.Match.Contains(match) && match.Contains(r.Match)
		})
	})
	w.progress.blocks = append(w.progress.blocks,
		plannedRequest{requestIndex: p.requestIndex, plan: p.plan, stamp: p.stamp})
}

// supersededBlocks returns the blocks and unblocks that have lost against an opposite one with a later timestamp.
func (n *Node) supersededBlocks(progress writeProgress) (lost []plannedRequest) {
	if progress.retry.hasSucceeded() {
		return nil
	}
	for _, b := range progress.blocks {
		if n.table.Superseded(b.plan, b.stamp, n.Now()) {
			lost = append(lost, b)
		}
	}
	return lost
}

// maxRewrites is how often a block or unblock is written again after losing to an opposite one with a later timestamp.
const maxRewrites = 3

// forRewriteOf returns the progress for the next attempt: a copy of w in which the lost blocks and unblocks have no
// result, so that they are written again. w itself must not change, because the idempotency cache may share it.
func (w writeProgress) forRewriteOf(lost []plannedRequest) writeProgress {
	next := writeProgress{results: slices.Clone(w.results), awaited: slices.Clip(w.awaited), isRewrite: true}
	if w.retry != nil {
		next.retry = new(retryState)
	}

	for _, b := range lost {
		next.results[b.requestIndex] = Result{}
	}
	for _, b := range w.blocks {
		if next.results[b.requestIndex].decided() {
			next.blocks = append(next.blocks, b)
		}
	}
	return next
}

// retryState is the state that a call of Write shares with its retries under the same idempotency key.
type retryState struct {
	// succeeded is set once a call has found its blocks and unblocks in force. A retry must not rewrite them after
	// that, or it would undo an opposite call that the caller has made since.
	succeeded        atomic.Bool
	consistencyToken atomic.Pointer[string] // the consistency token that all retries return: see [Receipt.After]
}

// reuseToken stores the consistency token of the first call, and puts it into the receipt of a retry. A new token would
// differ, because the encryption is randomized. s may be nil.
func (s *retryState) reuseToken(r *Receipt) {
	if s == nil {
		return
	}
	if after := r.After; !s.consistencyToken.CompareAndSwap(nil, &after) {
		r.After = *s.consistencyToken.Load()
	}
}

// setSucceeded records that a call has succeeded. s may be nil.
func (s *retryState) setSucceeded() {
	if s != nil {
		s.succeeded.Store(true)
	}
}

// hasSucceeded reports whether a call with the same idempotency key has succeeded. s may be nil.
func (s *retryState) hasSucceeded() bool { return s != nil && s.succeeded.Load() }
