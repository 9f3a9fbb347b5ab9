package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// SetPolicy replaces the policy in force: see [revocation.Policy.Succeed]. The new policy is durable before it is used
// for a write, because a start must know how long records were kept. After an error the old policy stays in force. The
// error matches [ErrNotReady] while the journal is being read. Calls must not overlap.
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
	if err := n.checkReload(configured); err != nil {
		return err
	}
	return n.replacePolicy(ctx, n.inheritLifetimes(configured, n.Policy(), "the former settings"))
}

// replacePolicy puts given, a result of [revocation.Policy.Inherit], in force. The caller holds n.policyMu.
func (n *Node) replacePolicy(ctx context.Context, given revocation.Policy) error {
	plain := given
	if err := plain.Validate(); err != nil {
		return err
	}

	// The new policy takes over whether the node is joining. The old one must not count as unused here, or its limits
	// would be dropped; see readMeta.
	current := *n.Policy()
	plain.Unused = current.Unused
	current.Unused = false
	next := withLimitsOf(&plain, &current, n.oldLimitsUntil())
	return n.putInForce(ctx, &housekeeping{nextPolicy: next, policyIfBlank: &plain, configured: &given})
}

// putInForce stores the policy of w, if there is a journal, and then applies it. The caller holds n.policyMu.
func (n *Node) putInForce(ctx context.Context, w *housekeeping) error {
	if n.journal != nil {
		if _, err := encodePolicy(w.nextPolicy); err != nil {
			return err
		}
		return n.journal.Append(ctx, &journal.Batch{User: w})
	}

	// Without a journal, apply the policy here. The limits of earlier policies matter only if this node or a peer has
	// held a record.
	if w.policyIfBlank == nil {
		n.neverUsed.Store(false)
	} else if n.Unused() {
		w.nextPolicy = w.policyIfBlank
	}
	n.table.SetPolicy(w.nextPolicy)
	n.givenPolicy.Store(cmp.Or(w.configured, n.givenPolicy.Load()))
	return nil
}

// Unused reports whether this node has never held a record. For revokd's own packages only.
func (n *Node) Unused() bool {
	records, _ := n.table.Size()
	return records == 0 && n.neverUsed.Load()
}

// policyRolloutTime is how long the rollout of a new policy to all nodes may take. Meanwhile some nodes still write
// cutoffs under the old one.
const policyRolloutTime = time.Hour

// oldLimitsUntil returns the time, in Unix milliseconds, until which newly issued tokens keep the old lifetime limits
// if the limits are raised now.
func (n *Node) oldLimitsUntil() int64 {
	now := max(n.Now(), n.cfg.Clock.Now().UnixMilli())
	if n.members == nil {
		return now
	}
	return now + (policyRolloutTime - revocation.MaxAheadAbsolute).Milliseconds()
}

// clearBlank records, in memory and in the batch, that this node or a peer has held a record.
func (n *Node) clearBlank(b *journal.Batch) {
	n.neverUsed.Store(false)
	if _, blank := n.journal.Get(metaBlank); blank {
		b.Put(metaBlank, nil)
	}
}

// PolicyJSON returns the policy in force as replicas and other nodes get it. For revokd's own packages only.
func (n *Node) PolicyJSON() ([]byte, error) {
	unused := n.Unused() // read this first, because the policy changes before the first write
	inForce := *n.Policy()
	inForce.Unused = inForce.Unused || unused
	if inForce.Ceiling > revocation.MaxCeiling {
		// The reader derives the ceiling itself. Leaving it out lets releases before 0.5 accept a lowered lifetime at
		// once.
		inForce.Ceiling = 0
	}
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
