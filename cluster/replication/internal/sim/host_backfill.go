package sim

import (
	"maps"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
)

// backfill is one attempt to write the records that are missing on disk after a failed write. As in package node, a
// host with a failing disk keeps accepting its peers' records in memory, but its durable version vector does not rise.
// When the disk works again, the backfill writes all records above that vector.
type backfill struct {
	journalSeq uint64                    // sequence number of the last journal write before the backfill
	vector     []replication.VectorEntry // version vector when the backfill began
	from       replication.Key           // key at which the next batch starts
	lastQueued bool                      // the final batch has been queued
}

// backfillBatchSize is how many records go into one batch.
const backfillBatchSize = 7

// startBackfill starts a backfill if the disk lacks records and accepts writes again.
func (h *host) startBackfill() {
	j := &h.journal
	if !j.needsBackfill || j.backfill != nil || h.diskFails() {
		return
	}
	j.backfill = &backfill{journalSeq: j.lastSeq, vector: h.replica.Vector()}
	j.deferredVector = make(map[uint32]uint64)
	h.backfillChunk(j.backfill)
}

// backfillChunk journals the next batch of the records that the durable version vector does not cover.
func (h *host) backfillChunk(m *backfill) {
	b := &batch{backfill: m}
	durable := h.replica.DurableVector()
	next, more := h.store.Scan(m.from, 1000, h.now(), func(d replication.Dot) bool {
		return d.Index() == 0 || int(d.Index()) >= len(durable) || d.Number() > durable[d.Index()]
	}, func(r *replication.Record, d replication.Dot) bool {
		b.records = append(b.records, *r)
		b.dots = append(b.dots, d)
		return len(b.records) < backfillBatchSize
	})

	m.from = next
	m.lastQueued = !more
	if m.lastQueued {
		b.vector = m.vector
	}
	h.enqueue(b)
	h.flush()
}

// continueBackfill is called when a batch of the backfill m is on disk, and writes the next batch. After the last batch
// it ends the backfill, and stores the version vector entries of the records that arrived meanwhile.
func (h *host) continueBackfill(m *backfill) {
	if !m.lastQueued {
		h.backfillChunk(m)
		return
	}

	j := &h.journal
	b := &batch{journalSeq: j.lastSeq}
	for _, index := range slices.Sorted(maps.Keys(j.deferredVector)) {
		b.vector = append(b.vector, replication.VectorEntry{Index: index, Number: j.deferredVector[index]})
	}
	j.needsBackfill = false
	j.backfill = nil
	j.deferredVector = nil
	h.enqueue(b)
	h.flush()
	h.reportDurable(m.journalSeq)
}
