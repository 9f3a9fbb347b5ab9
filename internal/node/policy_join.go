package node

import (
	"cmp"
	"context"
	"sync"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// A node that starts empty in a cluster is "joining". Its policy has Unused set, in memory and in the journal, so that
// its peers do not adopt its token lifetimes as a limit. It stops joining at the first of these events:
//
//   - It hears from a peer that is not joining and has had records.
//   - It is about to plan a write.
//   - All nodes that have written records are gone.
//
// Until then it confirms no record. See docs/contributing/adr/0001-raised-lifetimes.md.

// joining reports whether the node has started empty in a cluster, and its token lifetimes are not yet a limit for its
// peers. The comment at the top of this file says when that ends.
func (n *Node) joining() bool { return n.Policy().Unused }

// needsWriterPolicy reports whether the node has copied records, and does not know under which policy they were
// written.
func (n *Node) needsWriterPolicy() bool {
	return n.joining() && !n.isUnused() && n.members != nil && n.members.cfg.Policy != nil
}

// fetchWriterPolicyLoop asks the peers for their policies whenever the confirmation of a record waits for that, until
// ctx ends. It asks them concurrently, so that one that hangs does not fail the write. pollPoliciesLoop retries.
func (m *membership) fetchWriterPolicyLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.n.replicator.policyWanted:
		}

		var polls sync.WaitGroup
		for name := range m.n.replicator.peerSessions() {
			polls.Go(func() { m.pollPeer(ctx, name) })
		}
		polls.Wait()
	}
}

// inheritFromPeer lets a joining node take over token lifetimes and their limits from a peer's validated policy, as an
// established node does from its own journal. The caller holds n.policyMu.
func (n *Node) inheritFromPeer(ctx context.Context, name string, theirs *revocation.Policy) error {
	// Inherit from each policy only once. Otherwise every poll would restart the week during which a lowered lifetime
	// still keeps revocations for the former one.
	if equalPolicies(n.inheritedFrom[name], theirs) {
		return nil
	}

	configured := n.inheritLifetimes(*n.givenPolicy.Load(), theirs, "node "+name)
	if theirs.Unused { // the peer is joining too, or has had no records, so this node goes on joining
		err := n.replacePolicy(ctx, configured)
		if err == nil {
			n.inheritedFrom[name] = theirs
		}
		return err
	}

	// The peer has had records, which ends the joining. This node has planned no write, so its own former lifetimes do
	// not matter, and only the peer's limits are kept.
	validated := configured
	if err := validated.Validate(); err != nil {
		return err
	}
	next := withLimitsOf(&validated, theirs, n.oldLimitsUntil())
	if !equalPolicies(next, &validated) {
		n.log.Warn(lowerLifetimeWarning, "node", name)
	}
	return n.storeAndApplyPolicy(ctx, &housekeeping{nextPolicy: next, nextConfigured: &configured})
}

// endJoining ends the state of a node that has started empty (see [Node.joining]), so that its peers adopt its token
// lifetimes as a limit. Call it before planning a write, whose revocations are kept only for those lifetimes. It
// returns when the change is durable.
func (n *Node) endJoining(ctx context.Context) error {
	if !n.joining() {
		return nil
	}
	var overdue <-chan struct{} // signals that the disk hangs
	if n.journal != nil {
		overdue = n.journal.Overdue()
	}

	// Store the policy in a goroutine, which holds the lock until that is done, even if the caller gives up. Otherwise
	// inheritFromPeer could run next, and drop this node's lifetimes as a limit although a write has begun under them.
	done := make(chan error, 1)
	go func() {
		n.policyMu.Lock()
		defer n.policyMu.Unlock()
		var err error
		if next := *n.Policy(); next.Unused { // false if a concurrent call has ended the joining
			next.Unused = false
			err = n.storeAndApplyPolicy(context.WithoutCancel(ctx),
				&housekeeping{nextPolicy: &next, policyIfNeverUsed: &next})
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
