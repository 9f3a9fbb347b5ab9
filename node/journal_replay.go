package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// start replays the journal into the table and creates the state machines of replication and of the voters.
func (n *Node) start(ctx context.Context) error {
	if n.members != nil && n.journal == nil {
		if err := n.members.begin(); err != nil {
			return err
		}
	}
	if n.journal == nil {
		return n.replicator.begin(nil, nil, nil)
	}
	began := n.cfg.Clock.Mono()
	n.mu.Lock()
	n.reported = began // a short start logs no progress
	n.mu.Unlock()
	disk := &restored{origins: make(map[uint32]*restoredOrigin)}
	// meta reads the metadata once: before the first record, or after the replay if there are no records.
	meta := sync.OnceValue(func() error { return n.readMeta(disk) })
	merging, ctx := errgroup.WithContext(ctx)
	chunks := make(chan []byte)
	for range runtime.GOMAXPROCS(0) { // merging takes most of the time, and the order does not matter
		merging.Go(func() error {
			for records := range chunks {
				if err := n.mergeRead(records, disk); err != nil {
					return err
				}
			}
			return nil
		})
	}
	var shape revocation.ShapeID
	stats, err := n.journal.Replay(ctx, func(records []byte) error {
		if err := meta(); err != nil {
			return err
		}
		for chunk := range slices.Chunk(records, readChunk) {
			for r := chunk; len(r) > 0; r = r[entrySize:] {
				record, dot, err := parseEntry(r[:entrySize])
				if err != nil {
					return fmt.Errorf("a record in the journal: %w", err)
				}
				disk.note(replication.Dot(dot), record.RetainUntil())
				if record.Shape != shape {
					shape = record.Shape
					n.onDisk.holds(shape)
				}
			}
			select {
			case chunks <- slices.Clone(chunk):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	}, n.progress)
	close(chunks)
	if failure := merging.Wait(); failure != nil {
		err = failure // the failed merge has cancelled the replay
	}
	if err == nil {
		err = meta()
	}
	if err != nil {
		return err
	}
	if k := disk.keyless.Load(); k > 0 {
		n.log.Warn("live records are ignored, because their fingerprint key was removed and they cannot be looked up", "records", k)
	}
	if n.members != nil {
		if err := n.members.begin(); err != nil {
			return err
		}
		// A single node has no peer to fetch lost records from, so it keeps its version vector.
		if _, repaired := n.journal.Get(metaRepaired); repaired && !n.members.singleNode() {
			n.log.Warn("the journal was repaired: missing records come from other nodes")
			n.onDisk.distrusted = true
			n.replicator.origins.add(disk.distrust(), nil) // on disk by the time metaRepaired is removed
		}
	}
	if err := n.replicator.begin(disk.state(n.cfg.Name, n.deadlineOf)); err != nil {
		return err
	}
	n.onDisk.inherited = disk.inherited
	n.log.Info("journal read", "records", stats.Records, "bytes", stats.Bytes, "cut", stats.Cut, "took", (n.cfg.Clock.Mono() - began).Round(time.Millisecond).String())
	return nil
}

// readChunk is the number of bytes of replayed records that a merging goroutine takes at a time.
const readChunk = 1024 * entrySize

func (n *Node) mergeRead(records []byte, disk *restored) error {
	now, ring := n.Now(), n.table.Ring()
	for i := 0; len(records) > 0; i, records = i+1, records[entrySize:] {
		if i%revocation.MaxRun == 0 {
			n.prefetch(records)
		}
		r, dot, err := parseEntry(records[:entrySize])
		if err != nil {
			return fmt.Errorf("a record in the journal: %w", err)
		}
		if ring.Had(r.KeyNumber()) {
			// A key is removed only after all its records have expired. If this record has not, the time on disk lags a
			// little, or the key file was replaced.
			if int64(r.RetainUntil()) > now/1000 {
				disk.keyless.Add(1)
			}
			continue
		}
		if disk.invalidDot(replication.Dot(dot)) {
			dot = 0
		}
		if _, err := n.table.Merge(r, dot, now, false); err != nil {
			return fmt.Errorf("read the journal into memory: %w", err)
		}
	}
	return nil
}

// prefetch prefetches the table's cache lines for the next records, so that their cache misses overlap.
func (n *Node) prefetch(records []byte) {
	var room [revocation.MaxRun]revocation.Fingerprint
	run := room[:min(len(room), len(records)/entrySize)]
	for i := range run {
		r, _, _ := parseEntry(records[i*entrySize:][:entrySize]) // mergeRead reports errors
		run[i] = r.Fingerprint
	}
	n.table.Ahead(run)
}

// slackOf returns the Config.Slack (retention after expiry) that a journal was written with. ok is false if it is new.
func slackOf(get func(string) ([]byte, bool)) (slack time.Duration, ok bool) {
	if b, ok := get(metaSlack); ok && len(b) == 4 {
		return time.Duration(binary.BigEndian.Uint32(b)) * time.Second, true
	}
	_, used := get(metaTime)
	return revocation.DefaultSlack, used
}

// readMeta reads the metadata: time, policy, shapes, quotas and origins.
func (n *Node) readMeta(disk *restored) error {
	if err := n.checkKeyIDs(); err != nil {
		return err
	}
	if slack, ok := slackOf(n.journal.Get); ok && slack/time.Second != n.cfg.Slack/time.Second {
		return fmt.Errorf("%w: %s, expected %s", ErrSlack, slack, n.cfg.Slack)
	}
	if b, ok := n.journal.Get(metaTime); ok && len(b) == 8 {
		n.onDisk.time = int64(binary.BigEndian.Uint64(b))
		n.setGuard(time.UnixMilli(n.onDisk.time))
	}
	if b, ok := n.getLong(metaPolicy); ok {
		earlier, err := revocation.ParsePolicy(b)
		if err != nil {
			return fmt.Errorf("the policy in the journal: %w", err)
		}
		given := n.inherit(n.cfg.Policy, &earlier, "the data")
		p := given
		if err := cmp.Or(p.Validate(), n.compareWithData(given, &earlier)); err != nil {
			return err
		}
		n.onDisk.policy = b
		// A joining node stays so. If it has copied records, its lifetimes are the only guess at those of their
		// writers, so they leave a limit until a peer knows better.
		p.Unused, earlier.Unused = earlier.Unused, false
		if _, blank := n.journal.Get(metaBlank); !blank {
			p.Succeed(&earlier, n.raisedAt())
		}
		n.given.Store(&given)
		n.table.SetPolicy(&p)
	}
	if b, ok := n.getLong(metaSeen); ok {
		n.seen.trusted.Unmarshal(b)
		n.seen.all.Unmarshal(b)
	}
	_, blank := n.journal.Get(metaBlank)
	_, used := n.journal.Get(metaTime)
	n.blank.Store(blank || !used)
	for _, key := range n.journal.Keys(metaShape) {
		b, _ := n.journal.Get(key)
		s, err := revocation.ParseShape(b)
		if err == nil {
			_, err = n.table.Define(s, 0, n.Now(), revocation.Unbound)
		}
		if err != nil {
			return fmt.Errorf("a shape in the journal: %w", err)
		}
		n.onDisk.shapes[s.ID()] = &definition{unused: true} // until the replay finds a record with this shape
	}
	for _, key := range n.journal.Keys(metaQuota) {
		b, _ := n.journal.Get(key)
		if err := n.gate.Restore(key, b); err != nil {
			return err
		}
	}
	return n.readOrigins(disk)
}

// reportEvery is the interval at which the log shows the progress of a start.
const reportEvery = 2 * time.Second

func (n *Node) progress(p journal.Progress) {
	if p.Files == 0 && p.Records == 0 {
		// Presize the table. The journal may have many more expired records than there is memory for.
		n.table.Expect(min(int(p.BytesTotal/entrySize), n.limit))
	}
	n.mu.Lock()
	n.replay = p
	now := n.cfg.Clock.Mono()
	report := now-n.reported >= reportEvery
	if report {
		n.reported = now
	}
	n.mu.Unlock()
	if report {
		n.log.Info("reading the journal", "progress", p.String())
	}
}

// restored collects the state of the origins (the writers of sequence numbers) while the journal is replayed.
type restored struct {
	origins map[uint32]*restoredOrigin // by index

	owner     string                    // the last node that has used this journal
	inherited []replication.VectorEntry // version vector of the owner's records, if it is not this node

	keyless atomic.Int64 // number of live records whose fingerprint key was removed
}

type restoredOrigin struct {
	replication.Origin
	held   uint64 // the origin's entry in the version vector
	last   uint64 // highest sequence number among its replayed records
	latest uint32 // latest retention time among them, in Unix seconds
	// numbersInvalid is set if the origin's sequence numbers above held are invalid, or all of them if the origin is fenced
	// (another process has used it). Their records have been or will be written again under new numbers.
	numbersInvalid bool
}

// readOrigins loads the origins and the version vector from the journal's metadata, and finds the journal's owner.
func (n *Node) readOrigins(disk *restored) error {
	for _, key := range n.journal.Keys(metaOrigin) {
		b, _ := n.journal.Get(key)
		index, err := indexOf(key, metaOrigin)
		o, malformed := parseOrigin(b)
		if err := errors.Join(err, malformed); err != nil {
			return fmt.Errorf("an origin in the journal: %w", err)
		}
		o.Index = index
		disk.origins[index] = &restoredOrigin{Origin: o}
	}
	vector := n.journal.Keys(metaVector)
	for _, key := range vector {
		b, _ := n.journal.Get(key)
		index, err := indexOf(key, metaVector)
		if err != nil || len(b) != 8 {
			return errors.New("a version vector in the journal is malformed")
		}
		if o := disk.origins[index]; o != nil {
			o.held = binary.BigEndian.Uint64(b)
		}
	}
	_, repaired := n.journal.Get(metaRepaired)
	disk.owner = n.cfg.Name
	for _, o := range disk.origins {
		o.numbersInvalid = o.Fenced || o.Partial && !repaired // after a repair, peers may still supply the missing records
		if len(vector) == 0 {
			disk.owner = o.Node // without a version vector, the journal was a single node's
		}
	}
	// A backup can be restored under another node name. The owner matters because up to release 0.5 the version
	// vector omits its origins.
	if state, ok := n.journal.Get(metaVoters); ok {
		if name, err := voters.Owner(state); err == nil {
			disk.owner = name
		}
	}
	if name, ok := n.journal.Get(metaNode); ok {
		disk.owner = string(name)
	}
	return nil
}

// invalidDot reports whether a replayed record's dot (origin and sequence number) is void: see restoredOrigin.loose.
func (d *restored) invalidDot(dot replication.Dot) bool {
	o := d.origins[dot.Index()]
	return o != nil && o.numbersInvalid && (o.Fenced || dot.Number() > o.held)
}

func (d *restored) note(dot replication.Dot, until uint32) {
	if o := d.origins[dot.Index()]; o != nil {
		o.last, o.latest = max(o.last, dot.Number()), max(o.latest, until)
	}
}

// distrust resets the version vector, because a repair may have lost records that it covers. It returns the origins,
// all now marked Partial.
func (d *restored) distrust() (origins []replication.Origin) {
	for _, o := range d.origins {
		o.Partial, o.held = true, 0
		origins = append(origins, o.Origin)
	}
	return origins
}

// state returns the arguments of replica.begin. Only the records that the stored version vector covers count as
// present. The exception are the origins that the journal's owner wrote up to release 0.5, which are not marked Partial
// and have no entry there: each of their records was on disk before the next one.
func (d *restored) state(name string, deadline func(uint32) uint32) (origins []replication.Origin, vector []replication.VectorEntry, latest map[uint32]uint32) {
	latest = make(map[uint32]uint32)
	for _, o := range d.origins {
		own := (o.Node == name || o.Node == d.owner) && !o.Partial && !o.Fenced
		if own {
			o.held = max(o.held, o.last, o.Sealed)
		}
		if o.Fenced { // the entry may count this node's records, where peers have those of its clone
			o.held = 0
		} else if o.Node == name || o.Node == d.owner { // the run that wrote it has ended
			o.Sealed = max(o.Sealed, o.held)
		}
		if o.last == 0 && (own || o.Sealed > 0 && o.held >= o.Sealed) { // all its records have expired
			o.held = max(1, o.held)
			o.Sealed, o.Expires = o.held, 1
		}
		here := replication.VectorEntry{Index: o.Index, Number: o.held}
		if own && o.Node != name {
			d.inherited = append(d.inherited, here)
		}
		if o.held > 0 {
			vector = append(vector, here)
		}
		if o.latest > 0 {
			latest[o.Index] = deadline(o.latest)
		}
		origins = append(origins, o.Origin)
	}
	return origins, vector, latest
}
