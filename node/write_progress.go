package node

import (
	"slices"
	"sync/atomic"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/revocation"
)

// writeProgress is the outcome of a call of [Node.Write] so far. It carries over when blocks are rewritten.
type writeProgress struct {
	results []Result // one for each request; zero: there is none yet
	needs   []replication.Dot
	blocks  []planned   // the last block or unblock for each match
	again   bool        // superseded blocks are being rewritten, and are not counted twice
	answer  *retryState // nil without an idempotency key
}

func newWriteProgress(requests int, refused map[int]error) writeProgress {
	w := writeProgress{results: make([]Result, requests)}
	for i, err := range refused {
		w.results[i].Err = err
	}
	return w
}

// noteBlock remembers a block or unblock, so that Write can check that it has won. It replaces an earlier one of the
// same call for the same match, in any spelling.
func (w *pendingWrite) noteBlock(p *planned) {
	match := p.plan.Main().Match
	w.done.blocks = slices.DeleteFunc(w.done.blocks, func(o planned) bool {
		return slices.ContainsFunc(o.plan.Revocations, func(r revocation.Revocation) bool { return r.Match.Contains(match) && match.Contains(r.Match) })
	})
	w.done.blocks = append(w.done.blocks, planned{request: p.request, plan: p.plan, stamp: p.stamp})
}

// superseded returns the blocks and unblocks that have lost against an opposite one with a later timestamp.
func (n *Node) superseded(done writeProgress) (lost []planned) {
	if done.answer.given() {
		return nil
	}
	for _, b := range done.blocks {
		if n.table.Superseded(b.plan, b.stamp, n.Now()) {
			lost = append(lost, b)
		}
	}
	return lost
}

// maxRestamps is how often a block or unblock is rewritten after losing to an opposite one with a later timestamp.
const maxRestamps = 3

// without returns a copy of w in which the lost requests have no result, so that they are written again. It copies
// because retries may share w.
func (w writeProgress) without(lost []planned) writeProgress {
	next := writeProgress{results: slices.Clone(w.results), needs: slices.Clip(w.needs), again: true}
	if w.answer != nil {
		next.answer = new(retryState)
	}
	for _, b := range lost {
		next.results[b.request] = Result{}
	}
	for _, b := range w.blocks {
		if next.results[b.request].decided() {
			next.blocks = append(next.blocks, b)
		}
	}
	return next
}

// retryState is the state that a call of Write shares with its retries under the same idempotency key.
type retryState struct {
	known atomic.Bool            // the blocks took effect, so a retry must not rewrite them after a later unblock
	after atomic.Pointer[string] // see [Receipt.After]
}

// repeat gives a retry the consistency token of the first call. A new one would differ, because the encryption is
// randomized.
func (a *retryState) repeat(r *Receipt) {
	if a == nil {
		return
	}
	if after := r.After; !a.after.CompareAndSwap(nil, &after) {
		r.After = *a.after.Load()
	}
}

func (a *retryState) give() {
	if a != nil {
		a.known.Store(true)
	}
}

func (a *retryState) given() bool { return a != nil && a.known.Load() }
