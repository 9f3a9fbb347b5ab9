package node

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// A node that starts empty in a cluster is joining: its policy is marked Unused, in force and in the journal, so that
// its lifetimes are no limit for its peers. That ends when it hears from a peer that is not joining and has had
// records, before it plans a write, or if all writers are gone: see docs/contributing/adr/0001-raised-lifetimes.md.

func (n *Node) joining() bool { return n.Policy().Unused }

// join lets a joining node inherit from a peer's validated policy, as it otherwise does from its journal. The caller
// holds n.settings.
func (n *Node) join(ctx context.Context, name string, theirs *revocation.Policy) error {
	if same(n.met[name], theirs) { // each poll would begin the week of a lowered lifetime again
		return nil
	}
	given := n.inherit(*n.given.Load(), theirs, "node "+name)
	if theirs.Unused {
		err := n.replacePolicy(ctx, given)
		if err == nil {
			n.met[name] = theirs
		}
		return err
	}

	// This node has planned no write, so the peer's limits replace those from its own former lifetimes.
	plain := given
	if err := plain.Validate(); err != nil {
		return err
	}
	next := succeeded(&plain, theirs, n.raisedAt())
	if !same(next, &plain) {
		n.log.Warn(lowerElsewhere, "node", name)
	}
	return n.putInForce(ctx, &housekeeping{next: next, given: &given})
}

// endJoining makes the lifetimes in force a limit for all nodes. That must be durable before a write is planned.
func (n *Node) endJoining(ctx context.Context) error {
	if !n.joining() {
		return nil
	}
	var overdue <-chan struct{}
	if n.journal != nil {
		overdue = n.journal.Overdue()
	}

	// The lock is held until the batch is done, even if the caller gives up. Otherwise join could follow it, and drop
	// the limit for a write that has begun in between.
	done := make(chan error, 1)
	go func() {
		n.settings.Lock()
		defer n.settings.Unlock()
		var err error
		if next := *n.Policy(); next.Unused { // unless another call was first
			next.Unused = false
			err = n.putInForce(context.WithoutCancel(ctx), &housekeeping{next: &next, plain: &next})
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-overdue:
		return cmp.Or(n.journal.Err(), journal.ErrDisk)
	case <-ctx.Done():
		return ctx.Err()
	}
}
