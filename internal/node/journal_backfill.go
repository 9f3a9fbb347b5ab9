package node

import (
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// backfill is the state of the recovery after the disk has refused a batch of records. It scans the table and
// writes every record that is not known to be durable, and then the version vector as of its start.
type backfill struct {
	startSerial uint64                    // the serial number of the latest journal write when the backfill began
	vector      []replication.VectorEntry // the version vector at that time
	resumeAt    revocation.Fingerprint    // where the scan of the table continues
	scanDone    bool                      // the scan has ended, so the chunk being written is the last
}

// backfillChunkRecords is the largest number of records in one batch of a backfill.
const backfillChunkRecords = 4096

// startBackfill starts a backfill if the disk lacks records and accepts writes again. r.mu must be held.
func (r *replicator) startBackfill() {
	if !r.diskLacksRecords || r.backfill != nil || r.n.journal.Err() != nil || len(r.backlog) > 0 {
		return
	}
	r.backfill = &backfill{startSerial: r.lastQueuedSerial, vector: r.core.Vector()}
	r.deferredVector = make(map[uint32]uint64)
	r.backfillChunk(r.backfill)
}

// backfillChunk writes the next backfillChunkRecords records, skipping those that are durable already. r.mu must be
// held.
func (r *replicator) backfillChunk(fill *backfill) {
	w := replication.JournalWrite{Token: fill.startSerial}
	durable := r.core.DurableVector()
	next, more := r.n.table.Select(fill.resumeAt, backfillChunkRecords, r.n.Now(), func(dot uint64) bool {
		d := replication.Dot(dot)
		return dot == 0 || int(d.Index()) >= len(durable) || d.Number() > durable[d.Index()]
	}, func(rec revocation.Record, dot uint64) bool {
		w.Records = append(w.Records, view.Encode(rec))
		w.Dots = append(w.Dots, replication.Dot(dot))
		return len(w.Records) < backfillChunkRecords
	})

	fill.resumeAt = next
	fill.scanDone = !more
	if fill.scanDone {
		w.Vector = fill.vector
	}

	b := newRecordBatch(&w)
	b.User.(*recordWrite).backfill = fill
	r.enqueue(b)
	r.n.journal.Flush()
}

// continueBackfill is called when a chunk is on disk. After the last chunk it stores the version vector entries of the
// records that arrived during the backfill, which are on disk by then. r.mu must be held.
func (r *replicator) continueBackfill(fill *backfill) {
	if !fill.scanDone {
		r.backfillChunk(fill)
		return
	}

	w := replication.JournalWrite{Token: r.lastQueuedSerial}
	for index, number := range r.deferredVector {
		w.Vector = append(w.Vector, replication.VectorEntry{Index: index, Number: number})
	}

	r.diskLacksRecords = false
	r.backfill = nil
	r.deferredVector = nil
	r.n.log.Info("the disk has all records again")
	r.enqueue(newRecordBatch(&w))
	r.n.journal.Flush()
	r.markDurable(fill.startSerial)
}
