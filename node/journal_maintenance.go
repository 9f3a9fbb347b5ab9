package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

func (n *Node) runHousekeeping(ctx context.Context) error {
	return n.journal.Append(ctx, &journal.Batch{User: new(housekeeping)})
}

// housekeeping is a journal batch without records. It stores the time, the policy and other pending metadata, and
// removes the definitions of shapes (sets of claim names) that no record uses any more.
type housekeeping struct {
	next *revocation.Policy // the policy that takes effect with the batch; nil: the policy does not change
	// plain is the new policy without the limits that next inherits from earlier ones. It replaces next if there has
	// never been a record, because then none can have expired under an earlier policy. It is nil if peers have had
	// records.
	plain   *revocation.Policy
	given   *revocation.Policy // for Node.given, if plain is set
	policy  []byte
	time    int64
	origins batchOrigins
}

func (w *housekeeping) assign(n *Node, b *journal.Batch) {
	n.putSeen(b)
	switch {
	case w.next == nil:
	case w.plain == nil:
		n.clearBlank(b)
	case n.blank.Load():
		w.next = w.plain
	}
	w.origins = n.putOrigins(b)
	n.gate.Forget(b.Put)
	n.dropKeyIDs(b)
	live := make(map[revocation.ShapeID]bool)
	for _, s := range n.table.Shapes() {
		live[s.ID()] = true
	}
	now := n.Now()
	for id, def := range n.onDisk.shapes {
		if live[id] {
			def.idle = 0
		} else if def.gone(now) {
			b.Put(shapeKey(id), nil)
			// Forget it now, so that the next write with this shape stores the definition whether or not this batch
			// succeeds.
			delete(n.onDisk.shapes, id)
		}
	}
	if _, repaired := n.journal.Get(metaRepaired); repaired && n.replicator.recovered() {
		b.Put(metaRepaired, nil)
		if n.onDisk.distrusted {
			n.resetVector(b)
		}
	}
	if !n.onDisk.slack {
		if n.blank.Load() {
			b.Put(metaBlank, []byte{1})
		}
		b.Put(metaSlack, binary.BigEndian.AppendUint32(nil, uint32(n.cfg.Slack/time.Second)))
	}
	// The time on disk moves backwards only if the clock is trusted.
	if now > n.onDisk.time || n.clockState() == "ok" {
		w.time = now
		b.Put(metaTime, binary.BigEndian.AppendUint64(nil, uint64(now)))
	}
	if digests := n.unstoredDigests(); digests != nil {
		b.Put(metaDigests, digests)
	}
	inForce := n.Policy()
	if w.next != nil {
		inForce = w.next
	}
	if policy, err := json.Marshal(inForce); err == nil && !bytes.Equal(policy, n.onDisk.policy) {
		n.putLong(b, metaPolicy, policy)
		w.policy = policy
	}
}

func (w *housekeeping) committed(n *Node, _ *journal.Batch, err error) {
	if err != nil {
		n.replicator.origins.requeue(w.origins)
		return
	}
	if w.policy != nil {
		n.onDisk.policy = w.policy
		n.policyKept.Store(true)
	}
	if w.next != nil { // applied here, in commit order, so that no later batch stores the old policy
		n.table.SetPolicy(w.next)
		n.given.Store(cmp.Or(w.given, n.given.Load()))
	}
	n.onDisk.slack, n.onDisk.time = true, max(w.time, n.onDisk.time)
}

// Each refresh token rotation writes a mark (the session's newest generation) that replaces the previous one. Without
// compaction the journal would grow with the number of rotations instead of the number of sessions.

const (
	compactEvery = 10 * time.Second
	compactFloor = 1 << 20 // bytes of garbage below which a rewrite does not pay
)

// compactor rewrites the journal when about half of it is obsolete rotation records, for a write amplification near 2.
type compactor struct {
	n    *Node
	left int64 // journal size after the last rewrite, including garbage that a rewrite cannot remove
}

func (s *compactor) run(ctx context.Context) {
	n := s.n
	records, _ := n.table.Size()
	before := n.journal.Stats()
	s.left = min(s.left, before.Bytes)
	if before.Bytes < 2*max(int64(records)*entrySize, s.left)+compactFloor || !n.table.HasMarks(n.Now()) {
		return
	}
	if err := n.journal.Squeeze(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
		n.log.Warn("replaced marks of refresh tokens stay on disk", "error", err)
		s.left = before.Bytes
		return
	}
	// Records written during the rewrite are not counted, because they may all be garbage by now.
	after := n.journal.Stats()
	s.left = after.Bytes - int64(after.Records-before.Records)*entrySize
}

// markReplaced reports whether the journal can drop mark, a refresh token rotation record, because the table's record
// held has a later generation and is on disk. dot and holds are their sequence positions. The last record of each
// writer stays: see [Node.live].
func (r *replicator) markReplaced(mark, held revocation.Record, dot, holds replication.Dot) bool {
	if held.Value <= mark.Value || dot.Number() == replication.MaxNumber {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core != nil && r.core.Durable(holds) && r.core.Durable(dot+1)
}
