package sim

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// journal is the state of the records on their way to a host's disk, as in node/journal_records.go. A crash loses it.
type journal struct {
	queue   []*batch
	syncing bool
	syncDue bool // queue has a batch that needs an fsync now
	failed  bool // the last commit failed, and probeDisk has not yet found the disk working
	overdue bool // the commit in progress has hung for overdueAfter or longer

	needsBackfill  bool              // the disk has refused a batch, so it lacks records that are in memory
	backfill       *backfill         // set while the missing records are written
	deferredVector map[uint32]uint64 // version vector entries to store when the backfill is complete

	lastSeq    uint64   // sequence number of the latest journal write
	durableSeq uint64   // sequence number up to which all journal writes are durable
	waiters    []*write // write requests that wait for the disk, oldest first
}

// batch is one write to the journal.
type batch struct {
	records     []replication.Record
	dots        []replication.Dot
	journalSeq  uint64
	vector      []replication.VectorEntry
	backfill    *backfill     // set if the batch rewrites records that the disk had refused
	onDone      func(ok bool) // called with the result; may be nil
	originsOnly bool          // the batch only stores changes to origins

	inCommit bool // the batch is part of the fsync in progress
	origins  []replication.Origin
	dropped  []uint32
}

// overdueAfter is how long a commit hangs before the journal reports it.
const overdueAfter = 50 * time.Millisecond

// diskFails reports whether the journal is in its error state, in which the host refuses new writes.
func (h *host) diskFails() bool { return h.journal.failed || h.journal.overdue }

// persist queues a journal write for the disk. If the disk has failed and the [backfill] has not begun yet, it drops
// the write, because the backfill will copy its records from memory.
func (h *host) persist(w *replication.JournalWrite) {
	j := &h.journal
	seq := w.Token
	j.lastSeq = seq
	if h.w.large { // large runs use an ideal disk that only adds latency
		h.schedule(h.w.fsyncLatency[0], func() { h.reportDurable(seq) })
		return
	}
	if h.w.mutant == "vector-before-records" {
		h.disk.storeVector(h, w.Vector)
	}
	if j.needsBackfill && j.backfill == nil {
		return
	}

	b := &batch{journalSeq: seq, records: slices.Clone(w.Records), dots: slices.Clone(w.Dots)}
	b.vector = slices.Clone(w.Vector)
	if j.needsBackfill {
		// The running backfill may already be past the keys of these records, so they are written now. But earlier
		// records are still missing on disk, so the version vector is stored, and the write reported as durable, only
		// after the backfill.
		for _, v := range b.vector {
			j.deferredVector[v.Index] = max(j.deferredVector[v.Index], v.Number)
		}
		b.journalSeq = 0
		b.vector = nil
	}
	h.enqueue(b)
}

// enqueue adds a batch to the next commit. It does not start the commit: flush does.
func (h *host) enqueue(b *batch) { h.journal.queue = append(h.journal.queue, b) }

// flush schedules the commit of all queued batches. As in the real journal, the commit starts asynchronously.
func (h *host) flush() {
	j := &h.journal
	if j.syncDue || len(j.queue) == 0 || j.queue[len(j.queue)-1].inCommit {
		return
	}
	j.syncDue = true
	if !j.syncing {
		h.schedule(time.Microsecond, h.startCommit)
	}
}

// startCommit starts a group commit of all queued batches, if one is due.
func (h *host) startCommit() {
	w := h.w
	j := &h.journal
	if j.syncing || !j.syncDue {
		return
	}
	j.syncing = true
	j.syncDue = false
	for _, b := range j.queue {
		h.addToCommit(b)
	}

	// If a group commit fails, all its batches report the failure, although some leading ones may have reached the
	// disk.
	n := len(j.queue)
	failed := !w.faultsOff && w.chance(0.005)
	reached := min(n, w.rng.IntN(2*n))
	if h.failNextCommit {
		failed = true
		reached = n
		h.failNextCommit = false
	}
	d := w.randomDuration(w.fsyncLatency[0], w.fsyncLatency[1]) + h.fsyncDelay
	if !w.faultsOff && w.chance(0.02) {
		d *= 30
	}

	var finish func()
	began := w.now
	finish = func() {
		switch {
		case w.now < h.diskHangsUntil:
			if w.now >= began+overdueAfter {
				j.overdue = true
				h.wakeWriters(math.MaxUint64, false)
			}
			h.schedule(min(h.diskHangsUntil-w.now, overdueAfter), finish)
		case w.now < h.diskFailsUntil:
			h.finishCommit(n, false, 0)
		case failed:
			h.finishCommit(n, false, reached)
		default:
			h.finishCommit(n, true, n)
		}
	}
	h.schedule(d, finish)
}

// addToCommit makes b part of the commit that is starting, and attaches the pending changes to origins. While a failed
// write has left records missing on disk, only a backfill may store a version vector. Any other vector would claim the
// missing records after a restart, so it is removed from b.
func (h *host) addToCommit(b *batch) {
	b.inCommit = true
	if h.journal.needsBackfill && b.backfill == nil {
		b.vector = nil
	}
	if len(h.dirtyOrigins)+len(h.droppedOrigins) == 0 {
		return
	}

	b.dropped = slices.Sorted(maps.Keys(h.droppedOrigins))
	for _, index := range slices.Sorted(maps.Keys(h.dirtyOrigins)) {
		b.origins = append(b.origins, h.dirtyOrigins[index])
	}
	clear(h.dirtyOrigins)
	clear(h.droppedOrigins)
}

// finishCommit ends the commit of the first n queued batches. ok says whether it reports success, and reached is how
// many of the batches really got to the disk.
func (h *host) finishCommit(n int, ok bool, reached int) {
	j := &h.journal
	group := j.queue[:n:n]
	j.queue = slices.Clone(j.queue[n:])
	for _, b := range group[:reached] {
		h.disk.apply(h, b)
	}

	j.failed = !ok
	j.overdue = false
	if !ok {
		h.requeueOriginChanges(group)
		h.probeDisk()
	}
	for _, b := range group {
		h.batchDone(b, ok)
	}
	j.syncing = false
	h.startCommit()
}

// requeueOriginChanges marks the origin changes of a failed commit as pending again, unless newer changes have replaced
// them.
func (h *host) requeueOriginChanges(group []*batch) {
	for _, b := range group {
		for _, o := range b.origins {
			if _, ok := h.dirtyOrigins[o.Index]; !ok && h.originIDs[o.Index] == o.ID {
				h.dirtyOrigins[o.Index] = o
			}
		}
		for _, index := range b.dropped {
			h.droppedOrigins[index] = true
		}
	}
}

// probeDisk ends the journal's error state some time after the disk works again.
func (h *host) probeDisk() {
	h.schedule(h.w.randomDuration(time.Millisecond, 50*time.Millisecond), func() {
		if h.w.now < h.diskFailsUntil {
			h.probeDisk()
			return
		}
		h.journal.failed = false
	})
}

// batchDone is called when the commit of b has succeeded (ok) or failed. Success makes the write durable or continues
// the backfill. Failure fails the waiting writes and makes a new backfill necessary.
func (h *host) batchDone(b *batch, ok bool) {
	j := &h.journal
	switch {
	case b.originsOnly:
	case !ok:
		h.wakeWriters(j.lastSeq, false)
		// A running backfill must start over.
		j.needsBackfill = h.w.mutant != "vector-over-refused"
		j.backfill = nil
		h.w.result.Refusals++
	case b.backfill != nil:
		if b.backfill == j.backfill {
			h.continueBackfill(b.backfill)
		}
	case !j.needsBackfill:
		h.reportDurable(b.journalSeq)
	}
	if b.onDone != nil {
		b.onDone(ok)
	}
}

// reportDurable tells the replica and the waiting requests that all journal writes up to the given sequence number are
// durable.
func (h *host) reportDurable(seq uint64) {
	if seq > h.journal.durableSeq {
		h.journal.durableSeq = seq
		h.step(replication.Journaled{Token: seq})
		h.wakeWriters(seq, true)
	}
}

// housekeep periodically journals changed origins and retries failed disk writes.
func (h *host) housekeep() {
	h.schedule(h.w.randomDuration(200*time.Millisecond, 400*time.Millisecond), func() {
		if len(h.dirtyOrigins)+len(h.droppedOrigins) > 0 && !h.w.large {
			h.enqueue(&batch{originsOnly: true})
			h.flush()
		}
		h.startBackfill()
		h.housekeep()
	})
}
