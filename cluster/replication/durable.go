package replication

import (
	"slices"
	"time"
)

// pendingVector holds the version vector entries of a journal write that is not fsynced yet. After the fsync, they are
// applied to the durable version vector.
type pendingVector struct {
	journalSeq uint64 // sequence number of the journal write
	vector     []VectorEntry
	queuedAt   time.Duration // when the write was handed to the host
}

// handleWritten starts the replication of records that this node has written. It appends them to the log and the
// journal, wakes all sessions, and schedules gossip.
func (r *Replica) handleWritten(e Written) {
	o := r.origins.get(e.Index)
	if o != nil && o.Fenced {
		for i := range e.Records { // a clone of this node used these sequence numbers too, so renumber the records
			r.queueReissue(&e.Records[i])
		}
		return
	}
	if o == nil || o.Node != r.cfg.Name || e.First != o.applied+1 {
		panic("replication: Written does not continue an origin of this node") // a bug in the host
	}

	// Persist the origin only with its first record, so that a process that never writes leaves no origin on disk.
	if e.First == 1 {
		r.out.Origins = append(r.out.Origins, o.Origin)
	}
	dots := make([]Dot, len(e.Records))
	for i := range e.Records {
		dots[i] = MakeDot(o.Index, e.First+uint64(i))
		r.log.append(o, dots[i].Number(), e.Records[i][:])
		o.maxDeadline = max(o.maxDeadline, r.cfg.Deadline(&e.Records[i]))
	}

	o.applied += uint64(len(e.Records))
	r.usageOf(o.Node).records += len(e.Records)
	r.markChanged(o)
	r.journal(slices.Clone(e.Records), dots, VectorEntry{o.Index, o.applied})

	for i := range e.Unnamed {
		r.queueReissue(&e.Unnamed[i])
	}

	// The peers get the records now, in parallel with the local fsync. The nodes go first: the writer waits for them.
	for _, p := range r.nodePeers {
		r.wake(p)
		r.startLagSample(p, o)
	}
	r.wakeClients()
	r.requestFsyncs(o, o.applied, e.Wait)
	if e.Approval {
		r.awaitApproval(o, o.applied)
	}
	r.scheduleGossip(o)
}

// handleJournaled advances the durable version vector once the journal writes up to the given sequence number are on
// disk.
func (r *Replica) handleJournaled(journalSeq uint64) {
	n := 0
	for n < len(r.pendingVectors) && r.pendingVectors[n].journalSeq <= journalSeq { // the queue is sorted
		r.raiseDurable(r.pendingVectors[n].vector)
		n++
	}

	r.pendingVectors = append(r.pendingVectors[:0], r.pendingVectors[n:]...)
	if len(r.pendingVectors) == 0 {
		r.unsyncedRecords = 0
	}
}

// dropPendingEntries keeps the pending journal writes from advancing the durable version vector for o.
func (r *Replica) dropPendingEntries(o *origin) {
	isOrigin := func(v VectorEntry) bool { return v.Index == o.Index }
	for i := range r.pendingVectors {
		r.pendingVectors[i].vector = slices.DeleteFunc(r.pendingVectors[i].vector, isOrigin)
	}
}

// raiseDurable raises the durable version vector to vector, and acknowledges to the peers that wait for that.
func (r *Replica) raiseDurable(vector []VectorEntry) {
	for _, v := range vector {
		if o := r.origins.get(v.Index); o != nil && v.Number > o.durable {
			r.ackWaitingPeers(o)
			o.durable = v.Number
			r.markChanged(o)
			r.out.Acks = true
		}
	}
}

// journal adds records to this step's journal writes. Once they and all earlier writes are on disk, the durable version
// vector rises to vector. vector is journaled too, because peers fetch only what a version vector advertises. If a
// crash lowered it, a peer could consider itself caught up with this replica while lacking acknowledged records.
func (r *Replica) journal(records []Record, dots []Dot, vector ...VectorEntry) {
	switch {
	case r.cfg.Client:
		r.out.Changed = append(r.out.Changed, records...)
		r.raiseDurable(vector)
		return
	case len(records)+len(vector) == 0:
		return
	}

	// Append to the step's last write, unless that would make it too large.
	n := len(r.out.Journal)
	if n == 0 || len(r.out.Journal[n-1].Records)+len(records) > maxJournalBatch {
		r.lastJournalSeq++
		r.out.Journal = append(r.out.Journal, JournalWrite{Token: r.lastJournalSeq})
		n++
	}
	r.unsyncedRecords += len(records)
	w := &r.out.Journal[n-1]
	if w.Records == nil {
		w.Records = records
		w.Dots = dots
	} else {
		w.Records = append(w.Records, records...)
		w.Dots = append(w.Dots, dots...)
	}

	for _, v := range vector {
		if o := r.origins.get(v.Index); o != nil && o.awaited.local > o.durable {
			r.out.Sync = true // a write is waiting for records of this origin
		}
		i := slices.IndexFunc(w.Vector, func(e VectorEntry) bool { return e.Index == v.Index })
		if i >= 0 && len(vector) == 1 {
			w.Vector[i].Number = max(w.Vector[i].Number, v.Number)
		} else {
			w.Vector = append(w.Vector, v)
		}
	}
}

// queuePendingVectors queues the version vectors of this step's journal writes, until the writes are
// durable.
func (r *Replica) queuePendingVectors() {
	for i := range r.out.Journal {
		w := &r.out.Journal[i]
		if len(r.pendingVectors) < maxPendingVectors {
			r.pendingVectors = append(r.pendingVectors, pendingVector{w.Token, slices.Clone(w.Vector), r.now.Mono})
			continue
		}
		// The queue is full because the disk has stalled. To bound memory, merge the write into the last entry.
		last := &r.pendingVectors[len(r.pendingVectors)-1]
		last.journalSeq = w.Token
		for _, v := range w.Vector {
			if i := slices.IndexFunc(last.vector, func(e VectorEntry) bool { return e.Index == v.Index }); i >= 0 {
				last.vector[i].Number = max(last.vector[i].Number, v.Number)
			} else {
				last.vector = append(last.vector, v)
			}
		}
	}
}
