package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// SetPolicy replaces the policy in force. A raised token lifetime does not apply to tokens that were issued before: see
// [revocation.Policy.Succeed]. The new policy is durable before it is used for a write, because the next start must
// know how long records were kept. After an error the old policy stays in force. The error matches [ErrNotReady] while
// the journal is being read. Calls must not overlap.
func (n *Node) SetPolicy(ctx context.Context, p revocation.Policy) error {
	configured := p // Validate fills in defaults, which must not count as configured
	if err := p.Validate(); err != nil {
		return err
	}
	if !n.replayed.Load() {
		return fmt.Errorf("%w: the journal is being read", ErrNotReady)
	}

	n.policyMu.Lock()
	defer n.policyMu.Unlock()
	if err := n.checkReloadedClaimNames(configured); err != nil {
		return err
	}
	return n.replacePolicy(ctx, n.inheritLifetimes(configured, n.Policy(), "the former settings"))
}

// replacePolicy validates a configured policy, adds the lifetime limits of the current one, and puts the result in
// force. configured must have been through [revocation.Policy.Inherit]. The caller holds n.policyMu.
func (n *Node) replacePolicy(ctx context.Context, configured revocation.Policy) error {
	validated := configured
	if err := validated.Validate(); err != nil {
		return err
	}

	// Unused in the policy means that the node is joining (see policy_join.go), which the new policy takes over. Clear
	// it in the copy of the old policy, because withLimitsOf ignores the limits of an unused policy.
	current := *n.Policy()
	validated.Unused = current.Unused
	current.Unused = false
	next := withLimitsOf(&validated, &current, n.oldLimitsUntil())
	return n.storeAndApplyPolicy(ctx, &housekeeping{
		nextPolicy: next, policyIfNeverUsed: &validated, nextConfigured: &configured,
	})
}

// storeAndApplyPolicy stores change.nextPolicy, if there is a journal, and then applies it. The caller holds
// n.policyMu.
func (n *Node) storeAndApplyPolicy(ctx context.Context, change *housekeeping) error {
	if n.journal != nil {
		if _, err := encodePolicy(change.nextPolicy); err != nil {
			return err
		}
		return n.journal.Append(ctx, &journal.Batch{User: change})
	}

	// Without a journal, apply the policy here. The limits of earlier policies matter only if this node or a peer has
	// held a record.
	if change.policyIfNeverUsed == nil { // a peer has held a record
		n.neverUsed.Store(false)
	} else if n.isUnused() {
		change.nextPolicy = change.policyIfNeverUsed
	}
	n.applyPolicy(change)
	return nil
}

// applyPolicy puts change.nextPolicy in force, and confirms the records that have waited for it.
func (n *Node) applyPolicy(change *housekeeping) {
	n.table.SetPolicy(change.nextPolicy)
	n.givenPolicy.Store(cmp.Or(change.nextConfigured, n.givenPolicy.Load()))

	n.replicator.mu.Lock()
	defer n.replicator.mu.Unlock()
	n.replicator.markDurable(n.replicator.withheldSerial)
}

// isUnused reports whether this node has never held a record.
func (n *Node) isUnused() bool {
	records, _ := n.table.Size()
	return records == 0 && n.neverUsed.Load()
}

// policyRolloutTime is how long the rollout of a new policy to all nodes may take. Meanwhile some nodes still write
// cutoffs under the old one.
const policyRolloutTime = time.Hour

// oldLimitsUntil returns the time, in Unix milliseconds, until which newly issued tokens still get the old limit if a
// token lifetime is raised now. That is now on a single node, and the end of the rollout in a cluster.
func (n *Node) oldLimitsUntil() int64 { return n.oldLimitsUntilAfter(math.MaxInt64) }

// oldLimitsUntilAfter is [Node.oldLimitsUntil] for a lifetime that this node last used at lastUsed. A member that was
// off has revoked no token of that time, and must not limit those on its peers. If the peers went on with the old
// lifetime, they have a later limit, which this node adopts.
func (n *Node) oldLimitsUntilAfter(lastUsed int64) int64 {
	now := max(n.Now(), n.cfg.Clock.Now().UnixMilli())
	if n.members == nil {
		return now
	}
	// Subtract MaxAheadAbsolute, because [revocation.Policy.Succeed] adds it again.
	return min(now, lastUsed) + (policyRolloutTime - revocation.MaxAheadAbsolute).Milliseconds()
}

// clearNeverUsed records, in memory and in the batch, that this node or a peer has held a record. From then on, raising
// a token lifetime leaves the old one as a limit for older tokens.
func (n *Node) clearNeverUsed(b *journal.Batch) {
	n.neverUsed.Store(false)
	if _, blank := n.journal.Get(metaNeverUsed); blank {
		b.Put(metaNeverUsed, nil)
	}
}

// PolicyJSON returns the policy in force as replicas and other nodes get it.
func (n *Node) PolicyJSON() ([]byte, error) {
	unused := n.isUnused() // read before the policy, which may still change until the first record is written
	inForce := *n.Policy()
	inForce.Unused = inForce.Unused || unused
	return json.Marshal(inForce)
}

// withLimitsOf returns a copy of p that keeps the stricter limits of old for tokens issued until at, in Unix
// milliseconds.
func withLimitsOf(p, old *revocation.Policy, at int64) *revocation.Policy {
	next := *p
	next.Succeed(old, at)
	return &next
}

// equalPolicies reports whether two policies have the same JSON encoding. Either may be nil.
func equalPolicies(a, b *revocation.Policy) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
