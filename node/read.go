package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/faults"
)

// ErrNoMajority: too few voters have answered a fresh read in time. Nothing was written. Ask another node.
var ErrNoMajority = errors.New("no majority of the voters has answered in time")

// ReadNow makes a fresh read. When it returns nil, this node holds every write that a majority of the voters had
// confirmed before the call. Calls that wait together share their questions. The limit is half of Config.AckTimeout,
// or half of the time that ctx has left. Errors match [ErrNotReady] or [ErrNoMajority].
func (n *Node) ReadNow(ctx context.Context) error {
	if !n.complete.Load() {
		return ErrNotReady
	}
	if n.members == nil || faults.Mutant("no-fresh-read") {
		return nil
	}
	read, next := n.replica.beginRead()
	if next == nil {
		return nil
	}
	ctx, cancel := clock.Within(ctx, n.cfg.AckTimeout/2)
	defer cancel()
	for ; next != nil; next = n.replica.awaitRead(read) {
		select {
		case <-next:
		case <-ctx.Done():
			return fmt.Errorf("%w: %v", ErrNoMajority, ctx.Err())
		}
	}
	return nil
}

// beginRead returns the number of a new read, and the result of awaitRead.
func (r *replica) beginRead() (read uint64, next <-chan struct{}) {
	r.mu.Lock()
	if r.ended {
		r.mu.Unlock()
		return 0, make(chan struct{}) // no answer will come
	}
	r.stepLocked(replication.BeginRead{})
	read, _ = r.core.Reads()
	r.mu.Unlock()
	return read, r.awaitRead(read)
}

// awaitRead returns nil if a read is complete. Otherwise it returns a channel that is closed when some reads are.
func (r *replica) awaitRead(read uint64) <-chan struct{} {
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
