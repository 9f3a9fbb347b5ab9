package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
)

// ErrNoMajority: too few voters have answered a quorum read in time. Nothing was written. Ask another node.
var ErrNoMajority = errors.New("no majority of the voters has answered in time")

// ReadNow makes a quorum read. When it returns nil, this node holds every write that a majority of the voters had
// acknowledged before the call. Concurrent calls share their round trips. The timeout is half of Config.AckTimeout, or
// half of the time that ctx has left if that is less. Errors match [ErrNotReady] or [ErrNoMajority].
func (n *Node) ReadNow(ctx context.Context) error {
	if !n.caughtUp.Load() {
		return ErrNotReady
	}
	if n.members == nil {
		return nil
	}

	read, next := n.replicator.beginRead()
	if next == nil {
		return nil
	}

	ctx, cancel := clock.Within(ctx, n.cfg.AckTimeout/2)
	defer cancel()
	for ; next != nil; next = n.replicator.readProgressSignal(read) {
		select {
		case <-next:
		case <-ctx.Done():
			return fmt.Errorf("%w: %v", ErrNoMajority, ctx.Err())
		}
	}
	return nil
}

// beginRead starts a quorum read. It returns the read's number, and the result of readProgressSignal for it.
func (r *replicator) beginRead() (read uint64, next <-chan struct{}) {
	r.mu.Lock()
	if r.ended {
		r.mu.Unlock()
		return 0, make(chan struct{}) // never closed: a stopped replicator completes no read
	}
	r.stepLocked(replication.BeginRead{})
	read, _ = r.core.Reads()
	r.mu.Unlock()
	return read, r.readProgressSignal(read)
}

// readProgressSignal returns nil if the read is complete. Otherwise it returns a channel that is closed when the next
// reads complete, which may not include this one.
func (r *replicator) readProgressSignal(read uint64) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, done := r.core.Reads(); done >= read {
		return nil
	}
	if r.readsDone == nil {
		r.readsDone = make(chan struct{})
	}
	return r.readsDone
}

// wakeReadersLocked closes the channel of readProgressSignal.
func (r *replicator) wakeReadersLocked() {
	if r.readsDone != nil {
		close(r.readsDone)
		r.readsDone = nil
	}
}
