package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// Confirm waits until earlier writes, which were made with [AckLocal], reach an acknowledgement level. positions come
// from their receipts. A limit of 0 means Config.AckTimeout. If the error matches [ErrAck], the receipt is valid too.
// Other errors match [ErrNotReady].
func (n *Node) Confirm(ctx context.Context, positions []Position, level Ack, limit time.Duration) (Receipt, error) {
	if !n.caughtUp.Load() {
		return Receipt{}, ErrNotReady
	}
	var needs []replication.Dot
	n.replicator.mu.Lock()
	for _, p := range positions {
		// An origin that the node has forgotten is skipped, because its records have expired.
		if d, ok := n.replicator.core.DotOf(p.Origin, p.Number); ok {
			needs = append(needs, d)
		}
	}
	n.replicator.mu.Unlock()

	receipt, err := n.replicator.confirm(ctx, needs, level, level != AckLocal, limit)
	receipt.After = n.consistencyToken(receipt.Positions)
	return receipt, err
}

// Held returns a receipt that lists the nodes which hold the record that a step of [Node.Explain] found. ok is false if
// the node is not ready or the record has no sequence number yet.
func (n *Node) Held(s revocation.Step) (r Receipt, ok bool) {
	if s.Dot == 0 || !n.caughtUp.Load() {
		return r, false
	}
	n.replicator.mu.Lock()
	defer n.replicator.mu.Unlock()
	r, _ = n.replicator.receipt(&ackWaiter{awaited: []replication.Dot{replication.Dot(s.Dot)}, level: AckLocal})
	return r, true
}

// ackWaiter is a write that waits for acknowledgements from other nodes. replicator.mu guards its fields until done is
// closed.
type ackWaiter struct {
	awaited []replication.Dot // the last record of each origin that must be acknowledged
	// vectorsAtAck has, for each node that has acknowledged, that node's version vector at that moment. The
	// acknowledgement counts only once this node holds all of those records too. That is how a block learns of an
	// opposite unblock that the other node has already accepted.
	vectorsAtAck map[string][]replication.VectorEntry
	level        Ack           // never AckDefault
	awaitsLeases bool          // the voters must also approve the records, so that every holder of a lease has them
	done         chan struct{} // closed when the level is reached
	receipt      Receipt       // valid once done is closed
}

// confirm waits until the records with these dots are durable on as many voters as the level requires, and until this
// node has caught up with those voters. With awaitsLeases it also waits until every holder of a lease has them. A limit
// of 0 means Config.AckTimeout. The receipt is valid even with an error.
func (r *replicator) confirm(
	ctx context.Context, needs []replication.Dot, asked Ack, awaitsLeases bool, limit time.Duration,
) (Receipt, error) {
	if limit == 0 {
		limit = r.n.cfg.AckTimeout
	}

	// Return at once if the level has been reached already, which is always so for a write that asks for AckLocal.
	r.mu.Lock()
	onStack := ackWaiter{awaited: lastPerOrigin(needs), level: r.resolveAck(asked)}
	onStack.awaitsLeases = awaitsLeases && len(r.voters.Names) > 0 // without voters there are no leases
	if onStack.level > AckLocal {
		onStack.vectorsAtAck = make(map[string][]replication.VectorEntry)
	}
	receipt, ok := r.outcome(&onStack)
	if ok {
		r.mu.Unlock()
		return receipt, nil
	}

	w := new(ackWaiter) // a copy, so that only calls that wait allocate
	*w = onStack
	w.done = make(chan struct{})
	r.ackWaiters = append(r.ackWaiters, w)
	for _, d := range w.awaited {
		r.stepLocked(replication.Await{Dot: d, For: r.replicationWaitOf(w.level), Approval: w.awaitsLeases})
	}
	r.mu.Unlock()

	err := r.awaitOutcome(ctx, w, limit)

	// The wait has ended. Look once more under the lock, and unregister the waiter if its level is still not reached.
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeAckWaiters()
	select {
	case <-w.done: // the level was reached just as the wait ended
		return w.receipt, nil // not recomputed, because a voter that acknowledged may have disconnected
	default:
		r.ackWaiters = slices.DeleteFunc(r.ackWaiters, func(x *ackWaiter) bool { return x == w })
	}

	if len(r.voters.Names) == 0 {
		err = fmt.Errorf("%w: %w", err, ErrNoVoters)
	}
	receipt, stored := r.receipt(w)
	if stored {
		err = fmt.Errorf("%w: the write is stored, but a replica may not have it yet", err)
	}
	return receipt, err
}

// awaitOutcome waits for w.done. limit is for the voters' disks. A write that they have stored gets the time that any
// lease needs to run out, because it would fail only for another's fault.
func (r *replicator) awaitOutcome(ctx context.Context, w *ackWaiter, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for extend := w.awaitsLeases; ; extend = false {
		select {
		case <-w.done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrAck, ctx.Err())
		case <-timer.C:
		}

		r.mu.Lock()
		_, stored := r.receipt(w)
		r.mu.Unlock()
		if !stored || !extend {
			return fmt.Errorf("%w: %s", ErrAck, limit)
		}
		timer.Reset(2 * replication.LeaseWait) // a busy voter may begin its wait late
	}
}

// outcome returns the receipt of a write whose wait is over. r.mu must be held.
func (r *replicator) outcome(w *ackWaiter) (_ Receipt, ok bool) {
	if w.awaitsLeases && slices.ContainsFunc(w.awaited, func(d replication.Dot) bool { return !r.core.Approved(d) }) {
		return Receipt{}, false
	}
	return r.receipt(w)
}

// lastPerOrigin reduces dots to the highest one of each origin. Waiting for these is enough, because a node
// acknowledges an origin's records in order.
func lastPerOrigin(dots []replication.Dot) []replication.Dot {
	if len(dots) < 2 {
		return dots
	}

	dots = slices.Clone(dots) // the idempotency cache may share the slice
	slices.Sort(dots)
	last := dots[:0]
	for i, d := range dots {
		if i+1 == len(dots) || dots[i+1].Index() != d.Index() {
			last = append(last, d)
		}
	}
	return last
}

// resolveAck returns the acknowledgement level for a write that asked for the given one. The default is a quorum,
// unless this node is known to be the only voter. r.mu must be held.
func (r *replicator) resolveAck(asked Ack) Ack {
	switch {
	case asked != AckDefault:
		return asked
	case len(r.voters.Names) > 0 && !r.isOnlyVoterLocked(), r.awaitsVoters():
		return AckQuorum
	}
	return AckLocal
}

// awaitsVoters reports whether this cluster member has not received a list of voters yet, for example on a new disk.
// Its cluster may then be of any size. r.mu must be held.
func (r *replicator) awaitsVoters() bool {
	return len(r.voters.Names) == 0 && r.n.cfg.Cluster != nil && !r.n.cfg.Cluster.StartAlone
}

// replicationWaitOf converts a write's acknowledgement level to the replication state machine's type. r.mu must be
// held.
func (r *replicator) replicationWaitOf(asked Ack) replication.Wait {
	switch r.resolveAck(asked) {
	case AckAll:
		return replication.WaitAll
	case AckQuorum:
		return replication.WaitMajority
	}
	return replication.WaitSelf
}

// wakeAckWaiters wakes the writes that have reached their acknowledgement level. r.mu must be held.
func (r *replicator) wakeAckWaiters() {
	r.ackWaiters = slices.DeleteFunc(r.ackWaiters, func(w *ackWaiter) bool {
		receipt, ok := r.outcome(w)
		if ok {
			w.receipt = receipt
			close(w.done)
		}
		return ok
	})
}

// receipt returns the nodes that hold a write durably, and whether they satisfy its level. r.mu must be held.
func (r *replicator) receipt(w *ackWaiter) (receipt Receipt, ok bool) {
	receipt = Receipt{Durability: r.n.cfg.Durability, Ack: AckLocal}

	// Find out which nodes have the awaited records on disk.
	durableHere := true
	acked := make(map[string]int) // by node, how many of w.awaited it has acknowledged
	for _, d := range w.awaited {
		durableHere = durableHere && r.core.Durable(d)
		for _, name := range r.core.Confirmed(d.Index(), d.Number()) {
			acked[name]++
		}
	}
	for _, d := range w.awaited {
		if id := r.core.OriginOf(d); id != 0 {
			receipt.Positions = append(receipt.Positions, Position{id, d.Number()})
		}
	}
	if len(w.awaited) == 0 { // nothing was written
		receipt.Ack, receipt.Confirmed = w.level, []string{r.n.cfg.Name}
		return receipt, true
	}

	// The receipt lists the voters and this node. This node counts towards the level only if it votes.
	confirmedVoters := 0
	names := r.voters.Names
	if !slices.Contains(names, r.n.cfg.Name) {
		names = append([]string{r.n.cfg.Name}, names...)
	}
	for _, name := range names {
		self := name == r.n.cfg.Name
		if acked[name] < len(w.awaited) {
			delete(w.vectorsAtAck, name) // if it had acknowledged, it has crashed since, and its barrier may be lost
		}
		confirmed := self && durableHere || !self && acked[name] == len(w.awaited) && r.caughtUpWith(w, name)
		if !confirmed {
			receipt.Unconfirmed = append(receipt.Unconfirmed, name)
			continue
		}
		receipt.Confirmed = append(receipt.Confirmed, name)
		if !self || r.isVoter {
			confirmedVoters++
		}
	}

	// Derive the level that was reached from the number of voters.
	switch n := len(r.voters.Names); {
	case n > 0 && confirmedVoters == n:
		receipt.Ack = AckAll
	case n > 0 && confirmedVoters >= r.voters.Majority():
		receipt.Ack = AckQuorum
	}
	ok = durableHere && receipt.Ack >= w.level
	receipt.Ack = min(receipt.Ack, max(w.level, AckLocal)) // a receipt shows no more than was asked for
	return receipt, ok
}

// caughtUpWith reports whether this node holds every record that the named node held when it acknowledged w. This is
// tracked per node, because the last records of a failed node may never arrive. r.mu must be held.
func (r *replicator) caughtUpWith(w *ackWaiter, name string) bool {
	if w.level <= AckLocal {
		return true
	}
	barrier, ok := w.vectorsAtAck[name]
	if !ok {
		barrier = r.core.Barrier([]string{name})
		w.vectorsAtAck[name] = barrier
	}
	return r.core.Reached(barrier)
}

// holdsAllUpTo reports whether this node holds all records of d's origin up to d, so that its version vector includes
// d. If there is a gap before d, no node can acknowledge d until the gap is filled. That never happens if the node that
// wrote the missing records has lost them in a crash.
func (r *replicator) holdsAllUpTo(d replication.Dot) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.Reached([]replication.VectorEntry{{Index: d.Index(), Number: d.Number()}})
}
