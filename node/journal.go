package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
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
	metaShape  = "shape/"  // + id: the definition
	metaOrigin = "origin/" // + index: see appendOrigin
	// metaRepaired exists from a repair until the node has caught up with another one. Until then the vector may include lost records.
	metaRepaired = "repaired"
	metaVector   = "vector/"          // + index of an origin: the number up to which all its records are on disk, 8 bytes; not for origins of this run
	metaTime     = "time"             // guarded time, Unix milliseconds, 8 bytes: see clock.GuardConfig.HighWater
	metaSlack    = "slack"            // Config.Slack in seconds, 4 bytes; missing in old directories, which use the default
	metaQuota    = admission.QuotaKey // + account and bucket: the number of records in it
	metaPolicy   = "policy"           // the policy in force, JSON: see revocation.Policy.Succeed
	metaBlank    = "blank"            // there has never been a record
	metaSeen     = "seen"             // what tokens look like: see revocation.Seen
	metaNode     = "node"             // name of the node, if the journal has records of peers or had another owner
)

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
	n.commits = (*disk)(n)
	return nil
}

// deadline returns the last second for which the journal must keep a record. It keeps records that it cannot read for ever.
func (n *Node) deadline(b []byte) int64 {
	r, _, err := parseEntry(b)
	if err != nil {
		return 1<<63 - 1
	}
	return int64(n.deadlineOf(r.RetainUntil()))
}

// live reports whether the journal still needs a record. It does not if a later record of the same origin replaces it and is on disk. If the later record has
// another origin, the old one stays until its deadline, because only its records tell the last number of an origin.
// Marks are too many for that: see squeeze.go.
func (n *Node) live(b []byte) bool {
	r, d, err := parseEntry(b)
	if err != nil {
		return true
	}
	held, by, ok := n.table.Held(r, n.Now())
	dot, holds := replication.Dot(d), replication.Dot(by)
	if ok && r.IsMark() {
		return !n.replica.markReplaced(r, held, dot, holds)
	}
	if !ok || dot.Index() != holds.Index() || dot.Number() >= holds.Number() {
		return true
	}
	return !n.replica.superseded(r, held, holds)
}

// deadlineOf adds the slack to the retention time of a record.
func (n *Node) deadlineOf(until uint32) uint32 {
	if d := until + uint32(n.cfg.Slack/time.Second); d > until {
		return d
	}
	return ^uint32(0)
}

// onDisk mirrors the journal's metadata, including changes that are being written. It belongs to the goroutine that commits.
type onDisk struct {
	shapes map[revocation.ShapeID]*definition
	keyIDs map[string]bool // see metaKey
	policy []byte
	time   int64 // guarded, Unix milliseconds
	slack  bool  // of the configuration
	// distrusted: this run does not trust the vector, because the journal was repaired.
	distrusted bool
	// inherited is the part of the vector for records of the journal's former owner, which had another name. Nil: there is none, or it is on disk.
	inherited []replication.VectorEntry
}

// definition is the state of a shape's definition on disk. It stays until no file can have a record that needs it. Files keep records for a while after their
// expiry, and a start with a wrong clock may read them.
type definition struct {
	unused bool  // no file has a record with this shape
	idle   int64 // since when the table has no record with this shape, in guarded Unix milliseconds; 0: it has one, or this was not checked yet
}

// keepDefinition is how long a definition stays after its last live record. It is longer than a file outlives its records, even if the clock goes back by a
// month.
const keepDefinition = 33 * 24 * time.Hour

// gone reports whether a definition can be removed. It is called while the table has no record with this shape.
func (d *definition) gone(now int64) bool {
	if d.idle == 0 || d.idle > now {
		d.idle = now
	}
	return d.unused || now-d.idle >= keepDefinition.Milliseconds()
}

// holds notes that the journal has a record with a shape.
func (d *onDisk) holds(id revocation.ShapeID) {
	if held := d.shapes[id]; held != nil {
		*held = definition{}
	} else {
		d.shapes[id] = new(definition)
	}
}

// change is the effect of a batch of the journal on the node.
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

// bring adds the definition of a shape to a batch, unless it is already durable.
func (n *Node) bring(b *journal.Batch, id revocation.ShapeID, s revocation.Shape) {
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

// runJournal starts the goroutines of the journal, which end with ctx. It returns when the policy in force is on disk, or when the disk has refused it. The
// policy determines how long records are kept, so the next start must know it. The node is not ready before.
func (n *Node) runJournal(ctx context.Context, g *errgroup.Group) error {
	if n.journal == nil {
		return nil
	}
	policy, err := json.Marshal(n.Policy())
	if err != nil {
		return fmt.Errorf("encode the policy: %w", err)
	}
	n.policyKept.Store(bytes.Equal(policy, n.onDisk.policy))
	g.Go(func() error { return n.journal.Run(ctx) })
	if !n.policyKept.Load() {
		if err := n.keepHouse(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("the policy is not on disk yet", "error", err)
		}
	}
	g.Go(func() error {
		// A failure shows in the state of the journal.
		return n.every(ctx, markEvery, func() { _ = n.keepHouse(ctx) })
	})
	g.Go(func() error {
		return n.every(ctx, mendEvery, func() {
			if !n.policyKept.Load() || n.replica.disk.waits() {
				_ = n.keepHouse(ctx) // a failure shows in Ready, or the next attempt succeeds
			}
			n.replica.mend()
		})
	})
	g.Go(func() error {
		return n.every(ctx, expireEvery, func() {
			if err := n.journal.Expire(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
				n.log.Warn("expired records stay on disk", "error", err)
			}
		})
	})
	squeeze := squeezer{n: n}
	g.Go(func() error {
		return n.every(ctx, cmp.Or(n.cfg.squeezeEvery, squeezeEvery), func() { squeeze.run(ctx) })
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
