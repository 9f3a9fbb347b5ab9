package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// start reads the journal into the table.
func (n *Node) start(ctx context.Context) error {
	if n.members != nil && n.journal == nil {
		if err := n.members.begin(); err != nil {
			return err
		}
	}
	if n.journal == nil {
		return n.replica.begin(nil, nil, nil)
	}
	began := n.cfg.Clock.Mono()
	n.mu.Lock()
	n.reported = began // a short start logs no progress
	n.mu.Unlock()
	disk := &restored{origins: make(map[uint32]*restoredOrigin)}
	meta := sync.OnceValue(func() error { return n.readMeta(disk) }) // runs before the first record, and also if there are no records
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
		err = failure // it has ended the reading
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
		// A single node has nobody who could send the missing records.
		if _, repaired := n.journal.Get(metaRepaired); repaired && !n.members.lone() && !faults.Mutant("trust-repaired") {
			n.log.Warn("the journal was repaired: missing records come from other nodes")
			n.onDisk.distrusted = true
			n.replica.disk.add(disk.distrust(), nil) // on disk before the journal is trusted again
		}
	}
	if err := n.replica.begin(disk.state(n.cfg.Name, n.deadlineOf)); err != nil {
		return err
	}
	n.onDisk.inherited = disk.inherited
	n.log.Info("journal read", "records", stats.Records, "bytes", stats.Bytes, "cut", stats.Cut, "took", (n.cfg.Clock.Mono() - began).Round(time.Millisecond).String())
	return nil
}

// readChunk is the size of the records that are merged together.
const readChunk = 1024 * entrySize

// mergeRead merges records of the journal.
func (n *Node) mergeRead(records []byte, disk *restored) error {
	now, ring := n.Now(), n.table.Ring()
	for i := 0; len(records) > 0; i, records = i+1, records[entrySize:] {
		if i%revocation.MaxRun == 0 {
			n.readAhead(records)
		}
		r, dot, err := parseEntry(records[:entrySize])
		if err != nil {
			return fmt.Errorf("a record in the journal: %w", err)
		}
		if ring.Had(r.KeyNumber()) {
			// A key is removed only after all its records have expired. If one has not, the time on disk is a little old, or somebody has replaced the file of
			// keys.
			if int64(r.RetainUntil()) > now/1000 {
				disk.keyless.Add(1)
			}
			continue
		}
		if disk.nameless(replication.Dot(dot)) {
			dot = 0
		}
		if _, err := n.table.Merge(r, dot, now, false); err != nil {
			return fmt.Errorf("read the journal into memory: %w", err)
		}
	}
	return nil
}

// readAhead requests the memory for the next records of the journal, so that their merges wait for it together.
func (n *Node) readAhead(records []byte) {
	var room [revocation.MaxRun]revocation.Fingerprint
	run := room[:min(len(room), len(records)/entrySize)]
	for i := range run {
		r, _, _ := parseEntry(records[i*entrySize:][:entrySize]) // mergeRead reports errors
		run[i] = r.Fingerprint
	}
	n.table.Ahead(run)
}

// slackOf returns the slack with which a journal was written. ok is false for a new journal.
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
	if b, ok := n.journal.Get(metaPolicy); ok {
		earlier, err := revocation.ParsePolicy(b)
		if err != nil {
			return fmt.Errorf("the policy in the journal: %w", err)
		}
		n.onDisk.policy = b
		if _, blank := n.journal.Get(metaBlank); !blank {
			p := *n.table.Policy()
			p.Succeed(&earlier, n.raisedAt())
			n.table.SetPolicy(&p)
		}
	}
	if b, ok := n.journal.Get(metaSeen); ok {
		n.seen.Unmarshal(b)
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
		n.onDisk.shapes[s.ID()] = &definition{unused: true} // until a record with it is read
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
		n.table.Expect(int(p.BytesTotal / entrySize)) // a little more than the real number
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
