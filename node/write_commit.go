package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// commit enforces and replicates the staged records of w while the journal writes them. It returns when they, and the
// records that cover the other requests, are durable on this node. After an error that matches [admission.ErrPending]
// they may be in force. After any other, nothing has happened.
func (r *replicator) commit(ctx context.Context, w *pendingWrite) error {
	w.encoded, w.durable = make([]replication.Record, len(w.staged)), make(chan error, 1)
	for i := range w.staged {
		if _, err := w.staged[i].record.AppendBinary(w.encoded[i][:0]); err != nil {
			return err
		}
	}
	var overdue <-chan struct{}
	if j := r.n.journal; j != nil {
		overdue = j.Overdue() // the caller is better off at another node
	}
	if err := r.submit(ctx, w); err != nil {
		return err
	}

	var err error
	select {
	case err = <-w.durable:
	case <-overdue:
		err = cmp.Or(r.n.journal.Err(), journal.ErrDisk) // the hang may just have ended
	case <-ctx.Done():
		err = ctx.Err()
		if len(w.durable) > 0 { // both are ready, as always without a journal
			err = <-w.durable
		}
	}
	if errors.Is(err, journal.ErrClosed) {
		err = fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", err, admission.ErrPending)
	}
	return nil
}

// submit refuses w, or starts it. Then the replica releases w, and sends the result to w.durable.
func (r *replicator) submit(ctx context.Context, w *pendingWrite) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(w.staged) == 0 {
		r.awaitDisk(w)
		return nil
	}

	j := r.n.journal
	switch {
	case j == nil:
	case ctx.Err() != nil:
		return ctx.Err()
	case j.Err() != nil:
		return j.Err()
	case len(r.backlog) > 0:
		return fmt.Errorf("%w: %w", ErrBusy, journal.ErrBusy)
	case w.relaxes:
		w.sent = true
		r.writeAhead(w)
		return nil
	}
	if err := r.number(w); err != nil {
		return err
	}
	w.sent = true
	r.apply(w)
	return nil
}

// writeAhead journals the records of w without dots, and applies them only then. If a crash lost a write that relaxes a
// rule, a client that has it would go on accepting tokens that all nodes reject. r.mu must be held.
func (r *replicator) writeAhead(w *pendingWrite) {
	b := newRecordBatch(&replication.JournalWrite{Records: w.encoded, Dots: make([]replication.Dot, len(w.staged))})
	b.User.(*recordWrite).then = func(err error) {
		if err == nil {
			err = r.number(w)
		}
		if err != nil {
			w.release(true)
			w.durable <- err
			return
		}
		r.apply(w)
	}
	r.enqueue(b)
	r.n.journal.Flush()
}

// number gives the records of w consecutive dots. It starts an origin if this run has none in the lane of w. r.mu must
// be held.
func (r *replicator) number(w *pendingWrite) error {
	last := &r.own[w.lane]
	if r.ended {
		return ErrNotReady
	}
	if *last == 0 || last.Number()+uint64(len(w.staged)) > replication.MaxNumber {
		if why := r.paused(); why != "" { // reissues do not ask Node.writable
			return fmt.Errorf("%w: %s", ErrBusy, why)
		}
		index, err := r.core.NewOrigin(replication.MakeOrigin(random(), w.lane))
		if err != nil {
			return fmt.Errorf("%w: %w", ErrBusy, err)
		}
		*last = replication.MakeDot(index, 0)
	}
	w.first = *last + 1
	*last += replication.Dot(len(w.staged))
	return nil
}

// apply merges the numbered records of w into the table, and hands them to replication, which sends and journals them.
//
// r.mu must be held throughout. A peer's record that one of these covers is not journaled, so its version vector must
// not get ahead of them in the journal.
func (r *replicator) apply(w *pendingWrite) {
	n, now := r.n, r.n.Now()
	e := replication.Written{Index: w.first.Index(), First: w.first.Number(), Records: w.encoded, Wait: r.wait(w.ack)}
	var failed error
	for i := range w.staged {
		if i%revocation.MaxRun == 0 && len(w.staged) > 1 {
			n.prefetchStaged(w.staged[i:])
		}
		staged, dot := &w.staged[i], uint64(w.first)+uint64(i)
		if _, err := n.table.Define(staged.shape, staged.record.RetainUntil(), now, revocation.Unbound); err != nil {
			failed = err
			continue
		}
		delta, err := n.table.Merge(staged.record, dot, now, false) // admission has checked the limits
		if err != nil {
			failed = err
		}
		if delta.Joined {
			e.Unnamed = append(e.Unnamed, e.Records[i])
		}
		if w.renames && !delta.Changed && delta.Dot != dot {
			n.table.Rename(staged.record, dot, now)
		}
	}

	if n.journal != nil {
		w.ticket.Save(w.quotas.Put)
	}
	if len(w.quotas.Meta) > 0 {
		_ = n.journal.AppendLater(&w.quotas, func(error) {}) // the next write stores these counters again
	}
	r.stepLocked(e)
	w.release(false)

	if failed != nil { // journaled, but not in the table
		w.durable <- failed
		return
	}
	w.done.needs = append(w.done.needs, w.first+replication.Dot(len(w.staged)-1)) // acks are cumulative
	r.awaitDisk(w)
}

// prefetchStaged prefetches the table's cache lines for the next records, so that their cache misses overlap.
func (n *Node) prefetchStaged(next []stagedRecord) {
	var room [revocation.MaxRun]revocation.Fingerprint
	run := room[:min(len(room), len(next))]
	for i := range run {
		run[i] = next[i].record.Fingerprint
	}
	n.table.Ahead(run)
}

// diskWaiter is a write that waits until the journal writes up to token are durable.
type diskWaiter struct {
	token  uint64
	result chan<- error
}

// awaitDisk arranges that w.durable gets nil when all that w needs is durable here, or else the error of the disk. r.mu
// must be held.
func (r *replicator) awaitDisk(w *pendingWrite) {
	pending := func(d replication.Dot) bool { return !r.core.Durable(d) }
	if r.lastDurable == r.lastSent || !slices.ContainsFunc(w.done.needs, pending) {
		w.durable <- nil
		return
	}
	if err := r.n.journal.Err(); err != nil {
		w.durable <- err
		return
	}

	r.diskWaiters = append(r.diskWaiters, diskWaiter{r.lastSent, w.durable})
	r.startBackfill()
	r.n.journal.Flush()
}

// wakeWriters gives err to the writes that wait for journal writes up to token. r.mu must be held.
func (r *replicator) wakeWriters(token uint64, err error) {
	for len(r.diskWaiters) > 0 && r.diskWaiters[0].token <= token {
		r.diskWaiters[0].result <- err
		r.diskWaiters = r.diskWaiters[1:]
	}
}
