package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// runHousekeeping writes one housekeeping batch and waits until it is durable.
func (n *Node) runHousekeeping(ctx context.Context) error {
	return n.journal.Append(ctx, &journal.Batch{User: new(housekeeping)})
}

// housekeeping is a journal batch without records. It stores the time, the policy and other pending metadata, and
// removes the definitions of shapes that no record uses any more.
type housekeeping struct {
	// nextPolicy takes effect when the batch is durable. It is nil if the policy does not change.
	nextPolicy *revocation.Policy
	// policyIfNeverUsed replaces nextPolicy if this node has never held a record. It lacks the limits on token
	// lifetimes that nextPolicy inherits from earlier policies, which matter only if records may have expired under
	// those. It is nil if peers have had records.
	policyIfNeverUsed *revocation.Policy
	// nextConfigured, is nextPolicy without defaults and without the limits from earlier policies. Later changes start
	// from it, so the node keeps it when nextPolicy takes effect. It is nil if it does not change.
	nextConfigured *revocation.Policy

	// The remaining fields say what assign has put into the batch.
	storedPolicy []byte       // the encoded policy; nil if the disk has it already
	storedTime   int64        // Node.Now; 0 if the time is not stored
	origins      batchOrigins // requeued if the batch fails
}

// assign adds all metadata that has changed to b.
func (w *housekeeping) assign(n *Node, b *journal.Batch) {
	n.putTokenStats(b) // the claim names seen in tokens
	n.putCheckWays(b)

	// A new policy needs the limits of earlier ones only if this node or a peer has ever held a record.
	switch {
	case w.nextPolicy == nil:
	case w.policyIfNeverUsed == nil:
		n.clearNeverUsed(b)
	case n.neverUsed.Load():
		w.nextPolicy = w.policyIfNeverUsed
	}

	w.origins = n.putOrigins(b)
	n.gate.Forget(b.Put) // deletes expired quota counters
	n.dropKeyIDs(b)

	// Remove the definitions of shapes that are no longer needed.
	live := make(map[revocation.ShapeID]bool)
	for _, s := range n.table.Shapes() {
		live[s.ID()] = true
	}
	now := n.Now()
	for id, def := range n.onDisk.shapes {
		if live[id] {
			def.idleSince = 0
		} else if def.removable(now) {
			b.Put(shapeKey(id), nil)
			// Forget it now, so that the next write with this shape stores the definition whether or not this batch
			// succeeds.
			delete(n.onDisk.shapes, id)
		}
	}

	// After a repair, the version vector on disk becomes valid again once the node has caught up.
	if _, repaired := n.journal.Get(metaRepaired); repaired && n.replicator.recoveredFromRepair() {
		b.Put(metaRepaired, nil)
		if n.onDisk.vectorDistrusted {
			n.resetVector(b)
		}
	}

	// The first housekeeping of a run stores the slack, and whether the node has never held a record.
	if !n.onDisk.slackStored {
		if n.neverUsed.Load() {
			b.Put(metaNeverUsed, []byte{1})
		}
		b.Put(metaSlack, binary.BigEndian.AppendUint32(nil, uint32(n.cfg.Slack/time.Second)))
	}

	if _, ok := n.journal.Get(metaID); !ok {
		b.Put(metaID, binary.BigEndian.AppendUint64(nil, n.replicator.runID))
	}

	// The time on disk moves backwards only if the clock is trusted.
	if now > n.onDisk.lastTimeMillis || n.clockState() == "ok" {
		w.storedTime = now
		b.Put(metaTime, binary.BigEndian.AppendUint64(nil, uint64(now)))
	}

	// Store the digests of the settings and the policy, if they have changed.
	if digests := n.unstoredDigests(); digests != nil {
		b.Put(metaDigests, digests)
	}
	inForce := n.Policy()
	if w.nextPolicy != nil {
		inForce = w.nextPolicy
	}
	if policy, err := json.Marshal(inForce); err == nil && !bytes.Equal(policy, n.onDisk.policy) {
		n.putLargeValue(b, metaPolicy, policy)
		w.storedPolicy = policy
	}
}

// committed updates the node's state to match the disk, or requeues the origins if the batch has failed.
func (w *housekeeping) committed(n *Node, _ *journal.Batch, err error) {
	if err != nil {
		n.replicator.origins.requeue(w.origins)
		return
	}

	if w.storedPolicy != nil {
		n.onDisk.policy = w.storedPolicy
		n.policyOnDisk.Store(true)
	}
	if w.nextPolicy != nil { // applied here, in commit order, so that no later batch stores the old policy
		n.applyPolicy(w)
	}
	n.onDisk.slackStored = true
	n.onDisk.lastTimeMillis = max(w.storedTime, n.onDisk.lastTimeMillis)
}

const (
	compactInterval   = 10 * time.Second // how often the compactor checks whether a rewrite is due
	minCompactGarbage = 1 << 20          // in bytes; with less garbage a rewrite is not worth its cost
)

// compactor removes replaced records of refresh tokens from the journal by rewriting it. It waits until they fill about
// half of the journal, so that rewrites only about double the bytes written to disk.
//
// Each refresh token rotation writes a [revocation.Mark] that replaces the previous one. Without compaction the journal
// would grow with the number of rotations instead of the number of sessions.
type compactor struct {
	n                *Node
	sizeAfterRewrite int64 // the journal's bytes after the last rewrite, with any garbage that it could not remove
}

// run rewrites the journal if it has grown to twice its necessary size and the table has records of refresh tokens.
func (c *compactor) run(ctx context.Context) {
	n := c.n
	records, _ := n.table.Size()
	before := n.journal.Stats()
	c.sizeAfterRewrite = min(c.sizeAfterRewrite, before.Bytes)
	if before.Bytes < 2*max(int64(records)*entrySize, c.sizeAfterRewrite)+minCompactGarbage ||
		!n.table.HasMarks(n.Now()) {
		return
	}

	if err := n.journal.Squeeze(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
		n.log.Warn("replaced marks of refresh tokens stay on disk", "error", err)
		c.sizeAfterRewrite = before.Bytes
		return
	}

	// Records written during the rewrite are not counted, because they may all be garbage by now.
	after := n.journal.Stats()
	c.sizeAfterRewrite = after.Bytes - int64(after.Records-before.Records)*entrySize
}

// canDropMark reports whether the journal can drop mark, a [revocation.Mark] of a refresh token. It can if current,
// the record in the table, is from a later rotation and is on disk. The next record of mark's origin must be on disk
// too, because a restart may need an origin's last record to find its last sequence number.
func (r *replicator) canDropMark(mark, current revocation.Record, markDot, currentDot replication.Dot) bool {
	if current.Value <= mark.Value || markDot.Number() == replication.MaxNumber {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core != nil && r.core.Durable(currentDot) && r.core.Durable(markDot+1)
}

// canDropReplaced reports whether the journal can drop the record older, because current, its replacement in the table,
// is on disk. dot is the dot of current.
//
// If this run wrote current, the journal has it exactly as the table does. A peer's record in the table may instead be
// the merge of two records, and a restart may need both to rebuild it. So older must then stay, unless current is a
// block or unblock with a later timestamp, which replaces an older one entirely.
func (r *replicator) canDropReplaced(older, current revocation.Record, dot replication.Dot) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil || !r.core.Durable(dot) {
		return false
	}
	if slices.ContainsFunc(r.core.Own(), func(own replication.Dot) bool { return own.Index() == dot.Index() }) {
		return true
	}
	blockOrUnblock := current.Class == revocation.ClassBlock || current.Class == revocation.ClassUnblock
	return blockOrUnblock && current.Value > older.Value
}
