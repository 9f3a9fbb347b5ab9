package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/lineage"
)

// Keys of the journal's metadata.
const (
	metaShapePrefix  = "shape/"             // + shape id: the definition of that [revocation.Shape]
	metaOriginPrefix = lineage.OriginPrefix // + origin index: that origin, as appendOrigin encodes it
	// metaRepaired exists from a repair until the node has caught up with a peer. Until then the version vector on disk
	// may cover records that were lost.
	metaRepaired     = "repaired"
	metaVectorPrefix = "vector/"          // + origin index: its version vector entry, 8 bytes
	metaTime         = "time"             // the last Node.Now, 8 bytes; a start checks the wall clock against it
	metaSlack        = "slack"            // Config.Slack in seconds, 4 bytes; if absent, the default
	metaQuotaPrefix  = admission.QuotaKey // + account and bucket: its count of records, for the quota
	metaPolicy       = "policy"           // the policy in force, as JSON; putLargeValue splits it into pieces
	metaDigests      = "digests"          // hashes of the settings (Node.Digests), JSON; absent in old journals
	metaNewcomer     = "newcomer"         // present while a new node's claim names differ from the voters'
	metaNeverUsed    = "blank"            // present as long as the node has never held a record
	metaTokenStats   = "seen"             // the claim names seen in tokens (revocation.TokenStats), in pieces
	metaCheckWays    = "checks"           // how applications check tokens (checkWays), JSON in pieces
	metaID           = lineage.IDKey      // 8 random bytes that relate the backups of this journal
	metaOwnerName    = "node"             // the name of the node that owns the journal; absent in a new one
)

// entrySize is the size of a journal entry: a record followed by its dot.
const entrySize = revocation.RecordSize + 8

// parseEntry returns the record and the dot of a journal entry.
func parseEntry(b []byte) (revocation.Record, uint64, error) {
	if len(b) != entrySize {
		return revocation.Record{}, 0, errors.New("entry has the wrong length")
	}
	r, err := revocation.ParseRecord(b[:revocation.RecordSize])
	return r, binary.BigEndian.Uint64(b[revocation.RecordSize:]), err
}

// openJournal opens and locks the data directory. The records are read later, by [Node.start].
func (n *Node) openJournal() error {
	j, err := journal.Open(journal.Config{
		Dir: n.cfg.Dir, FS: n.cfg.FS, Logger: n.cfg.Logger.Named("journal"),
		RecordSize: entrySize, KeyID: uint64(n.cfg.Key.ID()),
		Deadline: n.entryDeadline, Live: n.entryNeeded, Assign: n.assignBatch, Committed: n.batchCommitted,
	})
	if err != nil {
		return err
	}

	n.journal = j
	n.onDisk = onDisk{shapes: make(map[revocation.ShapeID]*shapeDefinition), keyIDs: make(map[string]bool)}
	return nil
}

// runJournal starts the goroutines of the journal, which end with ctx. It returns when the policy in force is on disk,
// or when the disk has refused it. The node is not ready until the policy is stored, because the next start must know
// how long records were kept.
func (n *Node) runJournal(ctx context.Context, g *errgroup.Group) error {
	if n.journal == nil {
		return nil
	}

	// Start the committer, and store the policy and the digests of the settings if they have changed.
	policy, err := encodePolicy(n.Policy())
	if err != nil {
		return err
	}
	n.policyOnDisk.Store(bytes.Equal(policy, n.onDisk.policy))
	g.Go(func() error { return n.journal.Run(ctx) })
	if !n.policyOnDisk.Load() || n.unstoredDigests() != nil {
		if err := n.runHousekeeping(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("the policy is not on disk yet", "error", err)
		}
	}

	// Store the time and other metadata regularly, even without writes.
	g.Go(func() error {
		// The error is dropped, because journal.Err reports it.
		return n.every(ctx, housekeepingInterval, func() { _ = n.runHousekeeping(ctx) })
	})

	// Store urgent metadata, and retry what the disk has refused.
	g.Go(func() error {
		return n.every(ctx, diskRetryInterval, func() {
			_, newWays := n.checkWays.state()
			if !n.policyOnDisk.Load() || n.replicator.origins.hasUrgent() || n.tokenStats.trusted.Urgent() || newWays {
				_ = n.runHousekeeping(ctx) // Ready reports a failure, and the next tick retries
			}
			n.replicator.mu.Lock()
			defer n.replicator.mu.Unlock()
			n.replicator.startBackfill()
		})
	})

	// Remove expired records.
	g.Go(func() error {
		return n.every(ctx, journalExpiryInterval, func() {
			if err := n.journal.Expire(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
				n.log.Warn("expired records stay on disk", "error", err)
			}
		})
	})

	// Remove the records of refresh tokens that later rotations have replaced.
	compaction := compactor{n: n}
	g.Go(func() error {
		return n.every(ctx, cmp.Or(n.cfg.compactEvery, compactInterval), func() { compaction.run(ctx) })
	})
	return nil
}

// diskError returns the reason why the disk refuses writes, or nil.
func (n *Node) diskError() error {
	if n.journal == nil {
		return nil
	}
	return n.journal.Err()
}

// entryDeadline returns the last Unix second for which the journal must keep the entry b. An entry that cannot be
// parsed is kept forever.
func (n *Node) entryDeadline(b []byte) int64 {
	r, _, err := parseEntry(b)
	if err != nil {
		return 1<<63 - 1
	}
	return int64(n.addSlack(r.RetainUntil()))
}

// entryNeeded reports whether the journal still needs the entry b. An entry can be dropped once a later, durable record
// from the same origin replaces it, or one from any origin if the entry has no dot.
//
// An entry that another origin's record replaces stays until its deadline. Releases up to 0.5 stored no version vector
// entry for a node's own origins, so a restart finds their last sequence numbers from the records. The exception is a
// [revocation.Mark], of which each rotation of a refresh token writes one: those are too numerous to keep that long,
// and canDropMark decides about them.
func (n *Node) entryNeeded(b []byte) bool {
	r, rawDot, err := parseEntry(b)
	if err != nil {
		return true
	}
	if n.table.Ring().Had(r.KeyNumber()) { // it has ended with its fingerprint key
		return false
	}

	current, currentRawDot, found := n.table.Held(r, n.Now())
	dot, currentDot := replication.Dot(rawDot), replication.Dot(currentRawDot)
	if found && r.IsMark() {
		return !n.replicator.canDropMark(r, current, dot, currentDot)
	}

	replaced := dot.Index() == currentDot.Index() && dot < currentDot ||
		dot == 0 && found && revocation.Covers(current, r)
	return !found || !replaced || !n.replicator.canDropReplaced(r, current, currentDot)
}

// addSlack adds Config.Slack to a record's retention time, in Unix seconds, and saturates on overflow.
func (n *Node) addSlack(until uint32) uint32 {
	if d := until + uint32(n.cfg.Slack/time.Second); d > until {
		return d
	}
	return ^uint32(0)
}

// batchHooks is what the node stores in Batch.User. The journal's committer calls its methods.
type batchHooks interface {
	// assign is called in commit order before the batch is encoded. It adds the metadata that belongs to the batch.
	assign(n *Node, b *journal.Batch)
	// committed is called in the same order when the batch is durable or has failed.
	committed(n *Node, b *journal.Batch, err error)
}

// assignBatch is the journal's Assign callback. It adds metadata to b just before b is written.
func (n *Node) assignBatch(b *journal.Batch) {
	// If the journal comes from a node with another name, the first batch of any kind makes this node its owner, and
	// stores the version vector entries of the former owner's records.
	if n.onDisk.inheritedVector != nil {
		b.Put(metaOwnerName, []byte(n.cfg.Name))
		for _, v := range n.onDisk.inheritedVector {
			b.Put(vectorKey(v.Index), binary.BigEndian.AppendUint64(nil, v.Number))
		}
	}
	if c, ok := b.User.(batchHooks); ok {
		c.assign(n, b)
	}
}

// batchCommitted is the journal's Committed callback. err is nil if b is durable.
func (n *Node) batchCommitted(b *journal.Batch, err error) {
	if err == nil {
		n.noteStoredKeyIDs(b)
		n.onDisk.inheritedVector = nil
	}
	if c, ok := b.User.(batchHooks); ok {
		c.committed(n, b, err)
	}
}
