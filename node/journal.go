package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// Keys of the journal's metadata.
const (
	metaShape  = "shape/"  // + id: the definition of a shape, the claim names of a match
	metaOrigin = "origin/" // + index: an origin, a writer of sequence numbers; see appendOrigin
	// metaRepaired exists from a repair until the node has caught up with a peer. Until then the version vector on disk
	// may cover records that were lost.
	metaRepaired = "repaired"
	metaVector   = "vector/"          // + origin index: its version vector entry, 8 bytes
	metaTime     = "time"             // the last Node.Now, 8 bytes: see clock.GuardConfig.HighWater
	metaSlack    = "slack"            // Config.Slack in seconds, 4 bytes; absent in old directories: the default
	metaQuota    = admission.QuotaKey // + account and bucket: the number of records in it
	metaPolicy   = "policy"           // the policy in force, JSON, by putLong: see revocation.Policy.Succeed
	metaDigests  = "digests"          // Node.Digests, JSON; absent in the journals of earlier releases
	metaNewcomer = "newcomer"         // present while a new node has other claim names than the voters
	metaBlank    = "blank"            // present as long as the node has never held a record
	metaSeen     = "seen"             // the claim names seen in tokens, by putLong: see revocation.Seen
	metaNode     = "node"             // the node's name, once the journal has records or a former owner
)

// entrySize is the size of a journal entry: a record followed by its dot (origin and sequence number).
const entrySize = revocation.RecordSize + 8

func parseEntry(b []byte) (revocation.Record, uint64, error) {
	if len(b) != entrySize {
		return revocation.Record{}, 0, errors.New("entry has the wrong length")
	}
	r, err := revocation.ParseRecord(b[:revocation.RecordSize])
	return r, binary.BigEndian.Uint64(b[revocation.RecordSize:]), err
}

// maxPolicy is the size of the largest stored policy. The rest of a batch is for the other metadata of a housekeeping.
const maxPolicy = journal.MaxBatch - 512<<10

// putLong adds a value that may exceed [journal.MaxMetaValue] to b, in pieces under key, key/1, key/2 and so on. Up to
// release 0.5 only the first piece is read, and a policy that is cut short stops the start.
func (n *Node) putLong(b *journal.Batch, key string, value []byte) {
	for _, former := range n.journal.Keys(key + "/") {
		b.Put(former, nil)
	}

	i := 0
	for piece := range slices.Chunk(value, journal.MaxMetaValue) {
		b.Put(pieceKey(key, i), piece)
		i++
	}
	if len(value)%journal.MaxMetaValue == 0 { // Keys lacks the pieces of a batch that is not durable yet
		b.Put(pieceKey(key, i), nil)
	}
}

// getLong returns a value that putLong has stored. It ends with the first piece that is not full.
func (n *Node) getLong(key string) (value []byte, ok bool) {
	for i := 0; len(value) == i*journal.MaxMetaValue; i++ {
		piece, _ := n.journal.Get(pieceKey(key, i))
		value = append(value, piece...)
	}
	return value, len(value) > 0
}

func pieceKey(key string, i int) string {
	if i == 0 {
		return key
	}
	return key + "/" + strconv.Itoa(i)
}

func (n *Node) openJournal() error {
	j, err := journal.Open(journal.Config{
		Dir: n.cfg.Dir, FS: n.cfg.FS, Logger: n.cfg.Logger.Named("journal"), RecordSize: entrySize, KeyID: uint64(n.cfg.Key.ID()),
		Deadline: n.deadline, Live: n.live, Assign: n.assign, Committed: n.committed,
	})
	if err != nil {
		return err
	}
	n.journal = j
	n.onDisk = onDisk{shapes: make(map[revocation.ShapeID]*definition), keyIDs: make(map[string]bool)}
	return nil
}

// deadline returns the last Unix second for which the journal must keep a record. A record that cannot be parsed is
// kept for ever.
func (n *Node) deadline(b []byte) int64 {
	r, _, err := parseEntry(b)
	if err != nil {
		return 1<<63 - 1
	}
	return int64(n.deadlineOf(r.RetainUntil()))
}

// live reports whether the journal still needs the record b. It does not if a later, durable record from the same
// origin replaces it, or from any origin if b has none. Otherwise b stays until its deadline, because a restart
// recovers the last sequence number of an earlier release's origin from its records. The records of refresh token
// rotations are too numerous to keep that long: see markReplaced.
func (n *Node) live(b []byte) bool {
	r, d, err := parseEntry(b)
	if err != nil {
		return true
	}
	held, by, ok := n.table.Held(r, n.Now())
	dot, holds := replication.Dot(d), replication.Dot(by)
	if ok && r.IsMark() {
		return !n.replicator.markReplaced(r, held, dot, holds)
	}
	later := dot.Index() == holds.Index() && dot < holds || dot == 0 && ok && revocation.Covers(held, r)
	return !ok || !later || !n.replicator.superseded(r, held, holds)
}

// deadlineOf adds Config.Slack to a record's retention time, in Unix seconds, and saturates on overflow.
func (n *Node) deadlineOf(until uint32) uint32 {
	if d := until + uint32(n.cfg.Slack/time.Second); d > until {
		return d
	}
	return ^uint32(0)
}

// onDisk mirrors the journal's metadata, including changes that are being written. The committer owns it.
type onDisk struct {
	shapes map[revocation.ShapeID]*definition
	keyIDs map[string]bool // the entries under metaKey that are on disk
	policy []byte
	time   int64 // the value of Node.Now last stored, Unix milliseconds
	slack  bool  // metaSlack is stored
	// distrusted is set if this run ignores the version vector on disk, because the journal was repaired.
	distrusted bool
	// inherited has the version vector entries for the records of the journal's former owner, a node with another name.
	// It is nil if there are none, or once they are on disk.
	inherited []replication.VectorEntry
}

// definition tracks the stored definition of a shape (the claim names of a match). It stays on disk until no journal
// file can hold a record that needs it. Files keep records for a while after their expiry, and a start with a wrong
// clock may load them.
type definition struct {
	unused bool  // no file has a record with this shape
	idle   int64 // since when the table has had no such record, in Unix ms; 0: it has one, or unchecked
}

// keepDefinition is how long the definition of a shape (a set of claim names) stays on disk after its last live record.
// That is longer than any journal file outlives its records, even if the clock goes back by a month.
const keepDefinition = 33 * 24 * time.Hour

// gone reports whether a definition can be removed. It is called while the table has no record with this shape.
func (d *definition) gone(now int64) bool {
	if d.idle == 0 || d.idle > now {
		d.idle = now
	}
	return d.unused || now-d.idle >= keepDefinition.Milliseconds()
}

// holds notes that the journal has a record with this shape (set of claim names), so its definition must stay.
func (d *onDisk) holds(id revocation.ShapeID) {
	if held := d.shapes[id]; held != nil {
		*held = definition{}
	} else {
		d.shapes[id] = new(definition)
	}
}

// change is the node's side of a journal batch. It is stored in Batch.User, and the committer calls its methods.
type change interface {
	// assign is called in commit order before the batch is encoded. It adds the metadata that belongs to the batch.
	assign(n *Node, b *journal.Batch)
	// committed is called in the same order when the batch is durable or has failed.
	committed(n *Node, b *journal.Batch, err error)
}

func (n *Node) assign(b *journal.Batch) {
	if n.onDisk.inherited != nil { // the first batch of any kind makes this node the owner of the journal
		b.Put(metaNode, []byte(n.cfg.Name))
		for _, v := range n.onDisk.inherited {
			b.Put(vectorKey(v.Index), binary.BigEndian.AppendUint64(nil, v.Number))
		}
	}
	if c, ok := b.User.(change); ok {
		c.assign(n, b)
	}
}

func (n *Node) committed(b *journal.Batch, err error) {
	if err == nil {
		n.keptKeyIDs(b)
		n.onDisk.inherited = nil
	}
	if c, ok := b.User.(change); ok {
		c.committed(n, b, err)
	}
}

// putShape adds the definition of a shape (a set of claim names) to b, unless b or the disk has it already.
func (n *Node) putShape(b *journal.Batch, id revocation.ShapeID, s revocation.Shape) {
	if n.onDisk.shapes[id] != nil || slices.ContainsFunc(b.Meta, func(m journal.Meta) bool { return m.Key == shapeKey(id) }) {
		return
	}
	def, err := s.AppendBinary(nil)
	if err != nil {
		return // cannot happen, because the table has validated the shape
	}
	b.Put(shapeKey(id), def)
}

func shapeKey(id revocation.ShapeID) string { return metaShape + strconv.FormatUint(uint64(id), 16) }

// encodePolicy returns p as the journal stores it. Even a valid policy can be too large, by its former issuers.
func encodePolicy(p *revocation.Policy) ([]byte, error) {
	b, err := json.Marshal(p)
	if len(b) > maxPolicy {
		return nil, fmt.Errorf("the settings of the issuers are too large: %d bytes, at most %d, including removed "+
			"issuers whose tokens may still live: replace fewer issuers at a time", len(b), maxPolicy)
	}
	return b, err
}

// runJournal starts the goroutines of the journal, which end with ctx. It returns when the policy in force is on disk,
// or when the disk has refused it. The node is not ready until the policy is stored, because the next start must know
// how long records were kept.
func (n *Node) runJournal(ctx context.Context, g *errgroup.Group) error {
	if n.journal == nil {
		return nil
	}
	policy, err := encodePolicy(n.Policy())
	if err != nil {
		return err
	}
	n.policyKept.Store(bytes.Equal(policy, n.onDisk.policy))
	g.Go(func() error { return n.journal.Run(ctx) })
	if !n.policyKept.Load() || n.unstoredDigests() != nil {
		if err := n.runHousekeeping(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("the policy is not on disk yet", "error", err)
		}
	}
	g.Go(func() error {
		// The error is dropped, because journal.Err reports it.
		return n.every(ctx, markEvery, func() { _ = n.runHousekeeping(ctx) })
	})
	g.Go(func() error {
		return n.every(ctx, diskRetryEvery, func() {
			if !n.policyKept.Load() || n.replicator.origins.waits() || n.seen.trusted.Urgent() {
				_ = n.runHousekeeping(ctx) // Ready reports a failure, and the next tick retries
			}
			n.replicator.mu.Lock()
			defer n.replicator.mu.Unlock()
			n.replicator.startBackfill()
		})
	})
	g.Go(func() error {
		return n.every(ctx, expireEvery, func() {
			if err := n.journal.Expire(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
				n.log.Warn("expired records stay on disk", "error", err)
			}
		})
	})
	compaction := compactor{n: n}
	g.Go(func() error {
		return n.every(ctx, cmp.Or(n.cfg.compactEvery, compactEvery), func() { compaction.run(ctx) })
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
