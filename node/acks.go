package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/revocation"
)

// level returns the level for a write. The default is a majority, unless the voters are known to be too few for that
// to survive a failure. mu is held.
func (r *replica) level(asked Ack) Ack {
	switch {
	case asked != AckDefault:
		return asked
	case len(r.voters.Names) >= 3, r.awaitsVoters():
		return AckQuorum
	}
	return AckLocal
}

// awaitsVoters reports whether this member has not heard of the voters yet, for example on a new disk. Its cluster may
// be of any size. mu is held.
func (r *replica) awaitsVoters() bool {
	return len(r.voters.Names) == 0 && r.n.cfg.Cluster != nil && !r.n.cfg.Cluster.StartAlone
}

// wait returns the level for a write in the words of the state machine. mu is held.
func (r *replica) wait(asked Ack) replication.Wait {
	switch r.level(asked) {
	case AckAll:
		return replication.WaitAll
	case AckQuorum:
		return replication.WaitMajority
	}
	return replication.WaitSelf
}

// written reports records of this node, and the level that their write will wait for.
func (r *replica) written(e replication.Written, asked Ack) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.Wait = r.wait(asked)
	r.stepLocked(e)
	r.flush() // the queue may have been full of writes of this node
}

// waiter is a write that waits for other nodes. Its fields are under replica.mu until done is closed.
type waiter struct {
	needs []replication.Dot
	// barriers has what each node held when it had confirmed. Its confirmation counts when this node holds that too.
	barriers map[string][]replication.VectorEntry
	level    Ack
	done     chan struct{}
	receipt  Receipt // valid once done is closed
}

// confirm waits until the dots are durable on as many voters as the level requires, and until this replica holds what those voters held. A limit of 0 means
// the one in Config.
func (r *replica) confirm(ctx context.Context, needs []replication.Dot, asked Ack, limit time.Duration) (Receipt, error) {
	if limit == 0 {
		limit = r.n.cfg.AckTimeout
	}
	r.mu.Lock()
	first := waiter{needs: latest(needs), level: r.level(asked)}
	if first.level > AckLocal {
		first.barriers = make(map[string][]replication.VectorEntry)
	}
	receipt, ok := r.receipt(&first)
	if ok {
		r.mu.Unlock()
		return receipt, nil
	}
	w := new(waiter) // a copy, so that only calls that wait allocate
	*w = first
	w.done = make(chan struct{})
	r.waiters = append(r.waiters, w)
	for _, d := range w.needs {
		r.stepLocked(replication.Await{Dot: d, For: r.wait(w.level)})
	}
	r.mu.Unlock()
	t := time.NewTimer(limit)
	defer t.Stop()
	var err error
	select {
	case <-w.done:
	case <-t.C:
		err = fmt.Errorf("%w: %s", ErrAck, limit)
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", ErrAck, ctx.Err())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settle()
	select {
	case <-w.done: // it was done at the last moment
		return w.receipt, nil // a voter that has confirmed may be gone by now
	default:
		r.waiters = slices.DeleteFunc(r.waiters, func(x *waiter) bool { return x == w })
	}
	if len(r.voters.Names) == 0 {
		err = fmt.Errorf("%w: %w", err, ErrNoVoters)
	}
	receipt, _ = r.receipt(w)
	return receipt, err
}

// Confirm waits until earlier writes, which were made with [AckLocal], reach a level. positions come from their receipts. A limit of 0 means the one in
// Config. If the error matches [ErrAck], the receipt is valid too. Other errors match [ErrNotReady].
func (n *Node) Confirm(ctx context.Context, positions []Position, level Ack, limit time.Duration) (Receipt, error) {
	if !n.complete.Load() {
		return Receipt{}, ErrNotReady
	}
	var needs []replication.Dot
	n.replica.mu.Lock()
	for _, p := range positions {
		if d, ok := n.replica.core.DotOf(p.Origin, p.Number); ok { // otherwise all its records have expired
			needs = append(needs, d)
		}
	}
	n.replica.mu.Unlock()
	receipt, err := n.replica.confirm(ctx, needs, level, limit)
	receipt.After = n.textOf(receipt.Positions)
	return receipt, err
}

// Held says which nodes hold a record, from a step of [Node.Explain]. ok is false if that cannot be told yet.
func (n *Node) Held(s revocation.Step) (r Receipt, ok bool) {
	if s.Dot == 0 || !n.complete.Load() {
		return r, false
	}
	n.replica.mu.Lock()
	defer n.replica.mu.Unlock()
	r, _ = n.replica.receipt(&waiter{needs: []replication.Dot{replication.Dot(s.Dot)}, level: AckLocal})
	return r, true
}

// latest returns the last dot of each origin. A node that holds it also holds all earlier ones.
func latest(dots []replication.Dot) []replication.Dot {
	if len(dots) < 2 {
		return dots
	}
	dots = slices.Clone(dots) // the list may also belong to an idempotency key
	slices.Sort(dots)
	last := dots[:0]
	for i, d := range dots {
		if i+1 == len(dots) || dots[i+1].Index() != d.Index() {
			last = append(last, d)
		}
	}
	return last
}

// settle ends the waiters that have reached their level; mu is held.
func (r *replica) settle() {
	r.waiters = slices.DeleteFunc(r.waiters, func(w *waiter) bool {
		receipt, ok := r.receipt(w)
		if ok {
			w.receipt = receipt
			close(w.done)
		}
		return ok
	})
}

// seen reports whether this node holds everything that another node held when that node confirmed a write. Each node counts separately, because the last
// records of a node that is gone may never arrive. mu is held.
func (r *replica) seen(w *waiter, name string) bool {
	if w.level <= AckLocal {
		return true
	}
	barrier, ok := w.barriers[name]
	if !ok {
		barrier = r.core.Barrier([]string{name})
		w.barriers[name] = barrier
	}
	return r.core.Reached(barrier)
}

// receipt returns the nodes that hold a write durably, and whether they are enough; mu is held.
func (r *replica) receipt(w *waiter) (receipt Receipt, ok bool) {
	receipt = Receipt{Durability: r.n.cfg.Durability, Ack: AckLocal}
	held := true // whether this node holds it
	counts := make(map[string]int)
	for _, d := range w.needs {
		held = held && r.core.Durable(d)
		for _, name := range r.core.Confirmed(d.Index(), d.Number()) {
			counts[name]++
		}
	}
	for _, d := range w.needs {
		if id := r.core.OriginOf(d); id != 0 {
			receipt.Positions = append(receipt.Positions, Position{id, d.Number()})
		}
	}
	if len(w.needs) == 0 { // nothing was written
		receipt.Ack, receipt.Confirmed = w.level, []string{r.n.cfg.Name}
		return receipt, true
	}
	voting := 0
	names := r.voters.Names
	if !slices.Contains(names, r.n.cfg.Name) {
		names = append([]string{r.n.cfg.Name}, names...)
	}
	for _, name := range names {
		self := name == r.n.cfg.Name
		confirmed := self && held || !self && counts[name] == len(w.needs) && r.seen(w, name)
		if !confirmed {
			receipt.Unconfirmed = append(receipt.Unconfirmed, name)
			continue
		}
		receipt.Confirmed = append(receipt.Confirmed, name)
		if !self || r.votes {
			voting++
		}
	}
	switch n := len(r.voters.Names); {
	case n > 0 && voting == n:
		receipt.Ack = AckAll
	case n > 0 && voting >= r.voters.Majority():
		receipt.Ack = AckQuorum
	}
	ok = held && receipt.Ack >= w.level
	receipt.Ack = min(receipt.Ack, max(w.level, AckLocal))
	return receipt, ok
}
