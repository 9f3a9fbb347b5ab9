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
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// start replays the journal into the table and creates the state machines of replication and of the voters.
func (n *Node) start(ctx context.Context) error {
	if n.members != nil && n.journal == nil {
		if err := n.members.restoreVoters(); err != nil {
			return err
		}
	}
	if n.journal == nil {
		return n.replicator.initStateMachine(nil, nil, nil)
	}

	began := n.cfg.Clock.Mono()
	n.mu.Lock()
	n.replayLoggedAt = began // a short start logs no progress
	n.mu.Unlock()

	disk := &replayState{origins: make(map[uint32]*restoredOrigin)}
	// The metadata is read before the first record, or after the replay if there are no records.
	readMetaOnce := sync.OnceValue(func() error { return n.readMeta(disk) })

	// Merging takes most of the time, and its order does not matter, so every processor gets a goroutine for it.
	merging, ctx := errgroup.WithContext(ctx)
	chunks := make(chan []byte)
	for range runtime.GOMAXPROCS(0) {
		merging.Go(func() error {
			for records := range chunks {
				if err := n.mergeReplayed(records, disk); err != nil {
					return err
				}
			}
			return nil
		})
	}

	// Read the records, note their origins and shapes, and hand them to the merging goroutines.
	var lastShape revocation.ShapeID
	stats, err := n.journal.Replay(ctx, func(records []byte) error {
		if err := readMetaOnce(); err != nil {
			return err
		}
		for chunk := range slices.Chunk(records, replayChunkBytes) {
			for r := chunk; len(r) > 0; r = r[entrySize:] {
				record, dot, err := parseEntry(r[:entrySize])
				if err != nil {
					return fmt.Errorf("a record in the journal: %w", err)
				}
				disk.noteRecord(replication.Dot(dot), record.RetainUntil())
				if record.Class != revocation.ClassBelow { // the time of a threshold is in its parts
					disk.lastWritten = max(disk.lastWritten, record.Value)
				}
				if record.Shape != lastShape {
					lastShape = record.Shape
					n.onDisk.noteShapeUsed(lastShape)
				}
			}
			select {
			case chunks <- slices.Clone(chunk):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	}, n.noteReplayProgress)
	close(chunks)
	if failure := merging.Wait(); failure != nil {
		err = failure // the failed merge has cancelled the replay
	}
	if err == nil {
		err = readMetaOnce()
	}
	if err != nil {
		return err
	}

	if k := disk.recordsWithoutKey.Load(); k > 0 {
		n.log.Warn("live records are ignored, because their fingerprint key was removed and they cannot be looked up",
			"records", k)
	}

	// A brief run may have written records without storing the time.
	if disk.formerPolicy != nil && disk.lastWritten > n.onDisk.lastTimeMillis {
		n.table.SetPolicy(withLimitsOf(n.Policy(), disk.formerPolicy, n.oldLimitsUntilAfter(disk.lastWritten)))
	}

	// Start the state machines from what was read.
	if n.members != nil {
		if err := n.members.restoreVoters(); err != nil {
			return err
		}
		// A repair may have lost records that the version vector covers, so they are fetched again. A single node has
		// no peer to fetch them from, and keeps its version vector.
		if _, repaired := n.journal.Get(metaRepaired); repaired && !n.members.isSingleNodeCluster() {
			n.log.Warn("the journal was repaired: missing records come from other nodes")
			n.onDisk.vectorDistrusted = true
			n.replicator.origins.add(disk.distrustVector(), nil) // on disk by the time metaRepaired is removed
		}
	} else if err := n.refuseMemberAlone(); err != nil {
		return err
	}
	if err := n.replicator.initStateMachine(disk.replicationState(n.cfg.Name, n.addSlack)); err != nil {
		return err
	}
	n.onDisk.inheritedVector = disk.inheritedVector

	n.log.Info("journal read",
		"records", stats.Records, "bytes", stats.Bytes, "cut", stats.Cut, "took",
		(n.cfg.Clock.Mono() - began).Round(time.Millisecond).String())
	return nil
}

// replayChunkBytes is the size of the chunks of entries that a merging goroutine takes at a time.
const replayChunkBytes = 1024 * entrySize

// mergeReplayed merges a chunk of journal entries into the table. Several calls run concurrently.
func (n *Node) mergeReplayed(records []byte, disk *replayState) error {
	now := n.Now()
	ring := n.table.Ring()
	for i := 0; len(records) > 0; i, records = i+1, records[entrySize:] {
		if i%revocation.MaxRun == 0 {
			n.prefetch(records)
		}
		r, dot, err := parseEntry(records[:entrySize])
		if err != nil {
			return fmt.Errorf("a record in the journal: %w", err)
		}

		if ring.Had(r.KeyNumber()) { // the record's fingerprint key was removed
			// A key is removed only after its records that have an end have expired. If this one has not, the time on
			// disk lags a little, or the key file was replaced.
			if int64(r.ExpiresAt) > now/1000 && !revocation.Endless(r.ExpiresAt, now) {
				disk.recordsWithoutKey.Add(1)
			}
			continue
		}

		if disk.invalidDot(replication.Dot(dot)) {
			dot = 0
		}

		// The argument false lets the record use the table's reserved capacity too.
		if _, err := n.table.Merge(r, dot, now, false); err != nil {
			return fmt.Errorf("read the journal into memory: %w", err)
		}
	}
	return nil
}

// prefetch prefetches the table's cache lines for the next records, so that their cache misses overlap.
func (n *Node) prefetch(records []byte) {
	var buf [revocation.MaxRun]revocation.Fingerprint
	fingerprints := buf[:min(len(buf), len(records)/entrySize)]
	for i := range fingerprints {
		r, _, _ := parseEntry(records[i*entrySize:][:entrySize]) // mergeReplayed reports errors
		fingerprints[i] = r.Fingerprint
	}
	n.table.Ahead(fingerprints)
}

// storedSlack returns the Config.Slack that a journal was written with. get reads the journal's metadata. ok is false
// if the journal is new.
func storedSlack(get func(string) ([]byte, bool)) (slack time.Duration, ok bool) {
	if b, ok := get(metaSlack); ok && len(b) == 4 {
		return time.Duration(binary.BigEndian.Uint32(b)) * time.Second, true
	}
	_, used := get(metaTime)
	return revocation.DefaultSlack, used
}

// readMeta reads the metadata: time, policy, shapes, quotas and origins.
func (n *Node) readMeta(disk *replayState) error {
	if err := n.checkKeyIDs(); err != nil {
		return err
	}
	if slack, ok := storedSlack(n.journal.Get); ok && slack/time.Second != n.cfg.Slack/time.Second {
		return fmt.Errorf("%w: %s, expected %s", ErrSlack, slack, n.cfg.Slack)
	}

	if b, ok := n.journal.Get(metaTime); ok && len(b) == 8 {
		n.onDisk.lastTimeMillis = int64(binary.BigEndian.Uint64(b))
		n.resetClockGuard(time.UnixMilli(n.onDisk.lastTimeMillis))
	}

	// Combine the configured policy with the stored one, under which the records were written.
	if b, ok := n.getLargeValue(metaPolicy); ok {
		stored, err := revocation.ParsePolicy(b)
		if err != nil {
			return fmt.Errorf("the policy in the journal: %w", err)
		}
		configured := n.inheritLifetimes(n.cfg.Policy, &stored, "the data")
		p := configured
		if err := cmp.Or(p.Validate(), n.compareWithStoredSettings(configured, &stored)); err != nil {
			return err
		}
		n.onDisk.policy = b

		// Policy.Unused is set while a node is still joining, and carries over to this run. If such a node has copied
		// records, it does not know for which token lifetimes they were written, and its own stored lifetimes are the
		// best guess. So Succeed keeps those as limits, which it would not do for an unused policy.
		p.Unused = stored.Unused
		stored.Unused = false
		if _, blank := n.journal.Get(metaNeverUsed); !blank {
			disk.formerPolicy = &stored
			p.Succeed(&stored, n.oldLimitsUntilAfter(n.onDisk.lastTimeMillis))
		}
		n.givenPolicy.Store(&configured)
		n.table.SetPolicy(&p)
	}

	// Restore what earlier runs have learned about the claim names in tokens.
	if b, ok := n.getLargeValue(metaTokenStats); ok {
		n.tokenStats.trusted.Unmarshal(b)
		n.tokenStats.all.Unmarshal(b)
	}
	n.restoreCheckWays()

	// A journal without a stored time is new, so it has never held a record.
	_, blank := n.journal.Get(metaNeverUsed)
	_, used := n.journal.Get(metaTime)
	n.neverUsed.Store(blank || !used)

	for _, key := range n.journal.Keys(metaShapePrefix) {
		b, _ := n.journal.Get(key)
		s, err := revocation.ParseShape(b)
		if err == nil {
			_, err = n.table.Define(s, 0, n.Now(), revocation.Unbound)
		}
		if err != nil {
			return fmt.Errorf("a shape in the journal: %w", err)
		}
		n.onDisk.shapes[s.ID()] = &shapeDefinition{absentFromFiles: true} // until the replay finds a record of it
	}

	for _, key := range n.journal.Keys(metaQuotaPrefix) {
		b, _ := n.journal.Get(key)
		if err := n.gate.Restore(key, b); err != nil {
			return err
		}
	}
	return n.readOrigins(disk)
}

// progressLogInterval is the interval at which the log shows the progress of a start.
const progressLogInterval = 2 * time.Second

// noteReplayProgress is the progress callback of the replay. It keeps p for status reports, and logs it now and then.
func (n *Node) noteReplayProgress(p journal.Progress) {
	if p.Files == 0 && p.Records == 0 {
		// Presize the table. The journal may have many more expired records than there is memory for.
		n.table.Expect(min(int(p.BytesTotal/entrySize), n.recordLimit))
	}

	n.mu.Lock()
	n.replayProgress = p
	now := n.cfg.Clock.Mono()
	report := now-n.replayLoggedAt >= progressLogInterval
	if report {
		n.replayLoggedAt = now
	}
	n.mu.Unlock()

	if report {
		n.log.Info("reading the journal", "progress", p.String())
	}
}

// replayState collects the state of the origins while the journal is replayed.
type replayState struct {
	origins map[uint32]*restoredOrigin // by index

	owner           string                    // the last node that has used this journal
	inheritedVector []replication.VectorEntry // version vector of the owner's records, if it is not this node

	formerPolicy *revocation.Policy // the stored policy; nil if the node has never held a record
	lastWritten  int64              // the latest time in a record, in Unix milliseconds

	recordsWithoutKey atomic.Int64 // number of live records whose fingerprint key was removed
}

// restoredOrigin is an origin as the journal's metadata and records describe it.
type restoredOrigin struct {
	replication.Origin
	vectorEntry   uint64 // the origin's entry in the version vector
	highestNumber uint64 // highest sequence number among its replayed records
	retainUntil   uint32 // latest retention time among them, in Unix seconds
	// numbersInvalid is set if peers cannot fetch some of the origin's records by their sequence numbers: those above
	// vectorEntry if the origin is Partial, and all if it is Fenced (a copy of this node has used the same numbers).
	// Those records have been or will be written again under new numbers.
	numbersInvalid bool
}

// readOrigins loads the origins and the version vector from the journal's metadata, and finds the journal's owner.
func (n *Node) readOrigins(disk *replayState) error {
	for _, key := range n.journal.Keys(metaOriginPrefix) {
		b, _ := n.journal.Get(key)
		index, err := parseOriginIndex(key, metaOriginPrefix)
		o, malformed := parseOrigin(b)
		if err := errors.Join(err, malformed); err != nil {
			return fmt.Errorf("an origin in the journal: %w", err)
		}
		o.Index = index
		disk.origins[index] = &restoredOrigin{Origin: o}
	}

	vector := n.journal.Keys(metaVectorPrefix)
	for _, key := range vector {
		b, _ := n.journal.Get(key)
		index, err := parseOriginIndex(key, metaVectorPrefix)
		if err != nil || len(b) != 8 {
			return errors.New("a version vector in the journal is malformed")
		}
		if o := disk.origins[index]; o != nil {
			o.vectorEntry = binary.BigEndian.Uint64(b)
		}
	}

	_, repaired := n.journal.Get(metaRepaired)
	disk.owner = n.cfg.Name
	for _, o := range disk.origins {
		// After a repair, peers may still supply the records that a partial origin lacks.
		o.numbersInvalid = o.Fenced || o.Partial && !repaired
		if len(vector) == 0 {
			disk.owner = o.Node // without a version vector, the journal was a single node's
		}
	}

	// Prefer an owner's name that the journal states. It differs from this node's if a backup was restored under
	// another name. The owner matters because up to release 0.5 the version vector omits the owner's origins.
	if state, ok := n.journal.Get(metaVoters); ok {
		if name, err := voters.Owner(state); err == nil {
			disk.owner = name
		}
	}
	if name, ok := n.journal.Get(metaOwnerName); ok {
		disk.owner = string(name)
	}
	return nil
}

// invalidDot reports whether a replayed record must lose its dot, because peers cannot fetch it by that sequence
// number. The record is then written again under a new one.
func (d *replayState) invalidDot(dot replication.Dot) bool {
	o := d.origins[dot.Index()]
	return o != nil && o.numbersInvalid && (o.Fenced || dot.Number() > o.vectorEntry)
}

// noteRecord updates an origin's highest sequence number and latest retention time with a replayed record.
func (d *replayState) noteRecord(dot replication.Dot, until uint32) {
	if o := d.origins[dot.Index()]; o != nil {
		o.highestNumber = max(o.highestNumber, dot.Number())
		o.retainUntil = max(o.retainUntil, until)
	}
}

// distrustVector resets the version vector, because a repair may have lost records that it covers. It returns the
// origins, all now marked Partial.
func (d *replayState) distrustVector() (origins []replication.Origin) {
	for _, o := range d.origins {
		o.Partial = true
		o.vectorEntry = 0
		origins = append(origins, o.Origin)
	}
	return origins
}

// replicationState returns the arguments of [replicator.initStateMachine] for the node with the given name. deadline
// adds the slack to a retention time, and latest has the result for the longest-lived record of each origin, by index.
//
// Only the records that the stored version vector covers count as present. The exception is an origin that the
// journal's owner wrote with a release up to 0.5. It is not marked Partial and has no entry in the vector, but each of
// its records was on disk before the next one, so its last record proves all earlier ones.
func (d *replayState) replicationState(name string, deadline func(uint32) uint32) (
	origins []replication.Origin, vector []replication.VectorEntry, latest map[uint32]uint32,
) {
	latest = make(map[uint32]uint32)
	for _, o := range d.origins {
		// Find the number up to which all records of the origin are present. own marks the exception described above.
		own := (o.Node == name || o.Node == d.owner) && !o.Partial && !o.Fenced
		if own {
			o.vectorEntry = max(o.vectorEntry, o.highestNumber, o.Sealed)
		}
		// Trust no number of a fenced origin: under the same numbers, peers may have the records of a copy of this
		// node.
		if o.Fenced {
			o.vectorEntry = 0
		} else if o.Node == name || o.Node == d.owner { // the run that wrote it has ended
			o.Sealed = max(o.Sealed, o.vectorEntry)
		}

		// An origin that has ended and has no records left on disk is sealed and marked as expired.
		if o.highestNumber == 0 && (own || o.Sealed > 0 && o.vectorEntry >= o.Sealed) {
			o.vectorEntry = max(1, o.vectorEntry)
			o.Sealed = o.vectorEntry
			o.Expires = 1 // in 1970, because 0 would mean that the time is not known yet
		}

		entry := replication.VectorEntry{Index: o.Index, Number: o.vectorEntry}
		if own && o.Node != name {
			d.inheritedVector = append(d.inheritedVector, entry)
		}
		if o.vectorEntry > 0 {
			vector = append(vector, entry)
		}
		if o.retainUntil > 0 {
			latest[o.Index] = deadline(o.retainUntil)
		}
		origins = append(origins, o.Origin)
	}
	return origins, vector, latest
}
