package node

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// A node that starts empty in a cluster is "joining". Its policy has Unused set, in memory and in the journal, so that
// its peers do not adopt its token lifetimes as a limit. It stops joining at the first of these events:
//
//   - It hears from a peer that is not joining and has had records.
//   - It is about to plan a write.
//   - All nodes that have written records are gone.
//
// See docs/contributing/adr/0001-raised-lifetimes.md.

// joining reports whether the node's token lifetimes are not yet a limit for its peers.
func (n *Node) joining() bool { return n.Policy().Unused }

// inheritFromPeer lets a joining node inherit from a peer's validated policy, as it otherwise does from its journal.
// The caller holds n.policyMu.
func (n *Node) inheritFromPeer(ctx context.Context, name string, theirs *revocation.Policy) error {
	// Inherit from each policy only once. Otherwise every poll would restart the week during which a lowered lifetime
	// still keeps revocations for the former one.
	if equalPolicies(n.inheritedFrom[name], theirs) {
		return nil
	}

	given := n.inheritLifetimes(*n.givenPolicy.Load(), theirs, "node "+name)
	if theirs.Unused {
		err := n.replacePolicy(ctx, given)
		if err == nil {
			n.inheritedFrom[name] = theirs
		}
		return err
	}

	// This node has planned no write, so the peer's limits replace those from its own former lifetimes.
	plain := given
	if err := plain.Validate(); err != nil {
		return err
	}
	next := withLimitsOf(&plain, theirs, n.oldLimitsUntil())
	if !equalPolicies(next, &plain) {
		n.log.Warn(lowerLifetimeWarning, "node", name)
	}
	return n.putInForce(ctx, &housekeeping{nextPolicy: next, configured: &given})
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

	// The lock is held until the batch is done, even if the caller gives up. Otherwise inheritFromPeer could run next,
	// and drop the limit for a write that has begun in between.
	done := make(chan error, 1)
	go func() {
		n.policyMu.Lock()
		defer n.policyMu.Unlock()
		var err error
		if next := *n.Policy(); next.Unused { // false if a concurrent call has ended the joining
			next.Unused = false
			err = n.putInForce(context.WithoutCancel(ctx), &housekeeping{nextPolicy: &next, policyIfBlank: &next})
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
