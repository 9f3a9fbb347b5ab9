package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// commit merges the staged records of w into the table and replicates them, while the journal writes them. It returns
// when they are durable on this node, and so are the existing records that cover other requests of w. After an error
// that matches [admission.ErrPending] they may be in force. After any other, nothing has happened.
func (r *replicator) commit(ctx context.Context, w *pendingWrite) error {
	w.encoded = make([]replication.Record, len(w.staged))
	w.durable = make(chan error, 1)
	for i := range w.staged {
		if _, err := w.staged[i].record.AppendBinary(w.encoded[i][:0]); err != nil {
			return err
		}
	}

	// If the disk hangs, the call fails instead of waiting, so that the caller can turn to another node.
	var overdue <-chan struct{}
	if j := r.n.journal; j != nil {
		overdue = j.Overdue()
	}
	if err := r.submit(ctx, w); err != nil {
		return err
	}

	var err error
	select {
	case err = <-w.durable:
	case <-overdue:
		err = cmp.Or(r.n.journal.Err(), journal.ErrDisk) // Err is nil if the hang has just ended
	case <-ctx.Done():
		err = ctx.Err()
		if len(w.durable) > 0 { // prefer a result that is ready too, as it always is without a journal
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

// submit starts the commit of w, or returns an error and leaves w without effect. Once it has started, the result
// arrives on w.durable. If w has staged records, the replicator also takes over the call of w.release.
func (r *replicator) submit(ctx context.Context, w *pendingWrite) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(w.staged) == 0 {
		r.awaitDisk(w)
		return nil
	}

	j := r.n.journal
	switch {
	case j == nil: // without a disk there is nothing to check or to wait for
	case ctx.Err() != nil:
		return ctx.Err()
	case j.Err() != nil:
		return j.Err()
	case len(r.backlog) > 0:
		return fmt.Errorf("%w: %w", ErrBusy, journal.ErrBusy)
	case w.relaxesRule:
		w.ownedByReplicator = true
		r.journalThenApply(w)
		return nil
	}

	if err := r.assignDots(w); err != nil {
		return err
	}
	w.ownedByReplicator = true
	r.apply(w)
	return nil
}

// journalThenApply commits a write that relaxes a rule, such as an unblock. It first journals the records of w, without
// dots, and numbers and applies them only when they are durable. If they were replicated first and then lost in a
// crash, a client replica that had received them would go on accepting tokens that all nodes reject. r.mu must be held.
func (r *replicator) journalThenApply(w *pendingWrite) {
	b := newRecordBatch(&replication.JournalWrite{Records: w.encoded, Dots: make([]replication.Dot, len(w.staged))})
	b.User.(*recordWrite).onDone = func(err error) {
		if err == nil {
			err = r.assignDots(w)
		}
		if err != nil {
			w.release(true /* failed */)
			w.durable <- err
			return
		}
		r.apply(w)
	}
	r.enqueue(b)
	r.n.journal.Flush()
}

// assignDots gives the records of w consecutive dots. It starts a new origin if this run has none in the lane of w, or
// if that has too few sequence numbers left. r.mu must be held.
func (r *replicator) assignDots(w *pendingWrite) error {
	last := &r.lastOwnDot[w.lane]
	if r.ended {
		return ErrNotReady
	}

	if *last == 0 || last.Number()+uint64(len(w.staged)) > replication.MaxNumber {
		// checkWritable has checked this for callers' writes, but not for the records that the node itself reissues.
		if why := r.writePauseReason(); why != "" {
			return fmt.Errorf("%w: %s", ErrBusy, why)
		}
		index, err := r.core.NewOrigin(replication.MakeOrigin(randomUint64(), w.lane))
		if err != nil {
			return fmt.Errorf("%w: %w", ErrBusy, err)
		}
		*last = replication.MakeDot(index, 0)
	}

	w.firstDot = *last + 1
	*last += replication.Dot(len(w.staged))
	return nil
}

// apply merges the numbered records of w into the table, and hands them to replication, which sends and journals them.
//
// r.mu must be held from the merge until the records are queued for the journal. Otherwise a peer's record could arrive
// in between, be covered by one of these, and therefore not be journaled. The version vector on disk would then include
// it, although neither it nor the covering record is on disk yet.
func (r *replicator) apply(w *pendingWrite) {
	n := r.n
	now := r.n.Now()
	event := replication.Written{
		Index: w.firstDot.Index(), First: w.firstDot.Number(), Records: w.encoded, Wait: r.replicationWaitOf(w.ack),
		Approval: w.awaitsLeases,
	}

	var mergeErr error
	for i := range w.staged {
		if i%revocation.MaxRun == 0 && len(w.staged) > 1 {
			n.prefetchStaged(w.staged[i:])
		}

		staged := &w.staged[i]
		dot := uint64(w.firstDot) + uint64(i)
		if _, err := n.table.Define(staged.shape, staged.record.RetainUntil(), now, revocation.Unbound); err != nil {
			mergeErr = err
			continue
		}
		delta, err := n.table.Merge(staged.record, dot, now, false) // false: not limited, as admit has reserved room
		if err != nil {
			mergeErr = err
		}
		delta = n.table.Mend(delta, now)

		// The merge has combined the old and the new record into a third one, which no dot identifies. Listing it as
		// Unnamed makes the node reissue it with a dot of its own.
		if delta.Joined {
			event.Unnamed = append(event.Unnamed, event.Records[i])
		}
		// A record that is reissued is in the table already, so the merge changes nothing and may leave its old dot.
		// Rename replaces that with the new one.
		if w.onlyRenumbers && !delta.Changed && delta.Dot != dot {
			n.table.Rename(staged.record, dot, now)
		}
	}

	// The quota counters go to disk together with the records.
	if n.journal != nil {
		w.ticket.Save(w.changedQuotas.Put)
	}
	if len(w.changedQuotas.Meta) > 0 {
		_ = n.journal.AppendLater(&w.changedQuotas, func(error) {}) // if this fails, the next write stores the counters
	}
	r.stepLocked(event)
	w.release(false /* not failed */)

	if mergeErr != nil { // journaled, but not in the table
		w.durable <- mergeErr
		return
	}

	// It is enough to wait for the last record, because its acknowledgement includes the earlier ones.
	w.progress.awaited = append(w.progress.awaited, w.firstDot+replication.Dot(len(w.staged)-1))
	r.awaitDisk(w)
}

// prefetchStaged prefetches the table's cache lines for the next records, so that their cache misses overlap.
func (n *Node) prefetchStaged(next []stagedRecord) {
	var buffer [revocation.MaxRun]revocation.Fingerprint
	group := buffer[:min(len(buffer), len(next))]
	for i := range group {
		group[i] = next[i].record.Fingerprint
	}
	n.table.Ahead(group)
}

// diskWaiter is a call of [Node.Write] that waits for the disk.
type diskWaiter struct {
	journalToken uint64       // the last journal write that must be durable (replication.JournalWrite.Token)
	result       chan<- error // receives nil then, or the error of the disk
}

// awaitDisk arranges that w.durable receives nil once all records that w needs are durable here, or else the error of
// the disk. It does not block. r.mu must be held.
func (r *replicator) awaitDisk(w *pendingWrite) {
	pending := func(d replication.Dot) bool { return !r.core.Durable(d) }
	if r.lastDurableSerial == r.lastQueuedSerial || !slices.ContainsFunc(w.progress.awaited, pending) {
		w.durable <- nil
		return
	}
	if err := r.n.journal.Err(); err != nil {
		w.durable <- err
		return
	}

	r.diskWaiters = append(r.diskWaiters, diskWaiter{r.lastQueuedSerial, w.durable})
	r.startBackfill()
	r.n.journal.Flush()
}

// wakeWriters ends the wait of the calls that need only the journal writes numbered up to token. They receive err,
// which is nil if those writes are durable. r.mu must be held.
func (r *replicator) wakeWriters(token uint64, err error) {
	for len(r.diskWaiters) > 0 && r.diskWaiters[0].journalToken <= token {
		r.diskWaiters[0].result <- err
		r.diskWaiters = r.diskWaiters[1:]
	}
}
