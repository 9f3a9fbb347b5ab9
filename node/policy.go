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
	given := p
	if err := p.Validate(); err != nil {
		return err
	}
	if !n.replayed.Load() {
		return fmt.Errorf("%w: the journal is being read", ErrNotReady)
	}
	n.settings.Lock()
	defer n.settings.Unlock()
	if err := n.checkReload(given); err != nil {
		return err
	}
	return n.replacePolicy(ctx, n.inherit(given, n.Policy(), "the former settings"))
}

// replacePolicy puts given, a result of [revocation.Policy.Inherit], in force. The caller holds n.settings.
func (n *Node) replacePolicy(ctx context.Context, given revocation.Policy) error {
	plain := given
	if err := plain.Validate(); err != nil {
		return err
	}
	held := *n.Policy()
	plain.Unused, held.Unused = held.Unused, false // see readMeta
	return n.putInForce(ctx, &housekeeping{next: succeeded(&plain, &held, n.raisedAt()), plain: &plain, given: &given})
}

// putInForce stores the policy of w, if there is a journal, and then applies it. The caller holds n.settings.
func (n *Node) putInForce(ctx context.Context, w *housekeeping) error {
	if n.journal != nil {
		if _, err := encodePolicy(w.next); err != nil {
			return err
		}
		return n.journal.Append(ctx, &journal.Batch{User: w})
	}

	if w.plain == nil {
		n.blank.Store(false)
	} else if n.Unused() {
		w.next = w.plain
	}
	n.table.SetPolicy(w.next)
	n.given.Store(cmp.Or(w.given, n.given.Load()))
	return nil
}

// Unused reports whether this node has never held a record. For revokd's own packages only.
func (n *Node) Unused() bool {
	held, _ := n.table.Size()
	return held == 0 && n.blank.Load()
}

// raisedWithin is how long the rollout of a new policy to all nodes may take. Meanwhile some nodes still write cutoffs
// under the old one.
const raisedWithin = time.Hour

// raisedAt returns the Unix millisecond until which newly issued tokens keep the old lifetime limits, if the limits are
// raised now.
func (n *Node) raisedAt() int64 {
	now := max(n.Now(), n.cfg.Clock.Now().UnixMilli())
	if n.members == nil {
		return now
	}
	return now + (raisedWithin - revocation.MaxAheadAbsolute).Milliseconds()
}

// clearBlank records, in memory and in the batch, that this node or a peer has held a record.
func (n *Node) clearBlank(b *journal.Batch) {
	n.blank.Store(false)
	if _, blank := n.journal.Get(metaBlank); blank {
		b.Put(metaBlank, nil)
	}
}

// PolicyJSON returns the policy in force as replicas and other nodes get it. For revokd's own packages only.
func (n *Node) PolicyJSON() ([]byte, error) {
	unused := n.Unused() // before the policy, which changes before the first write
	inForce := *n.Policy()
	inForce.Unused = inForce.Unused || unused
	if inForce.Ceiling > revocation.MaxCeiling {
		inForce.Ceiling = 0 // the reader derives it, so releases before 0.5 accept a lowered lifetime at once
	}
	return json.Marshal(inForce)
}

// succeeded returns a copy of p that keeps the stricter limits of old for tokens issued until at.
func succeeded(p, old *revocation.Policy, at int64) *revocation.Policy {
	next := *p
	next.Succeed(old, at)
	return &next
}

func same(a, b *revocation.Policy) bool {
	x, err := json.Marshal(a)
	y, failed := json.Marshal(b)
	return err == nil && failed == nil && bytes.Equal(x, y)
}
