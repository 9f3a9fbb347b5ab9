package node

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// maxUnwrittenBytes limits the data that waits for the disk. Beyond it the node applies backpressure: it stops reading
// from its sessions.
const maxUnwrittenBytes = 64 << 20

// recordWrite is the state of a journal batch with records.
type recordWrite struct {
	// writeSerial is the serial number of the write (replication.JournalWrite.Token), which is reported as durable when
	// the batch is. It is 0 if the batch must not count as durable yet.
	writeSerial uint64
	vector      []replication.VectorEntry // the version vector entries to store with the records
	shapes      []revocation.ShapeID      // the shapes of the records, each once
	origins     batchOrigins              // the changes to origins that the batch stores
	backfill    *backfill                 // set if the batch rewrites records that the disk had refused
	onDone      func(error)               // called with the result, with replicator.mu held; may be nil
}

// assign adds the metadata that a restart needs in order to use the records of b.
func (w *recordWrite) assign(n *Node, b *journal.Batch) {
	n.clearNeverUsed(b)

	// Store this node's name as the journal's owner. If a journal has neither a name nor a version vector, readOrigins
	// guesses the owner from its origins. It could pick a peer, and assume that all of that peer's records are here.
	if owner, _ := n.journal.Get(metaOwnerName); string(owner) != n.cfg.Name {
		b.Put(metaOwnerName, []byte(n.cfg.Name))
	}

	w.origins = n.putOrigins(b)
	n.putKeyIDs(b)
	for _, id := range w.shapes {
		if s, ok := n.table.Shape(id); ok {
			n.putShape(b, id, s)
		}
	}
	for _, v := range n.replicator.storableVector(w) {
		b.Put(vectorKey(v.Index), binary.BigEndian.AppendUint64(nil, v.Number))
	}
}

// committed notes that the journal now has records with the shapes of b, unless b has failed, and passes the result to
// the replicator.
func (w *recordWrite) committed(n *Node, b *journal.Batch, err error) {
	if err == nil {
		for _, id := range w.shapes {
			n.onDisk.noteShapeUsed(id)
		}
	}
	n.replicator.committed(b, err)
}

// persist queues records for the journal, without waiting for the disk. r.mu must be held.
func (r *replicator) persist(w *replication.JournalWrite) {
	r.lastQueuedSerial = w.Token
	if r.n.journal == nil {
		r.markDurable(w.Token)
		return
	}
	if r.diskLacksRecords && r.backfill == nil {
		return // the backfill will write these records
	}

	b := newRecordBatch(w)
	if r.diskLacksRecords {
		// A backfill is rewriting the records that the disk has refused. Its scan of the table may be past these new
		// records, so they are written now. But their version vector is stored, and they count as durable, only when
		// the backfill is complete.
		for _, v := range w.Vector {
			r.deferredVector[v.Index] = max(r.deferredVector[v.Index], v.Number)
		}
		state := b.User.(*recordWrite)
		state.writeSerial = 0
		state.vector = nil
	}
	r.enqueue(b)
}

// storableVector returns the version vector entries that a batch may store. After the disk has refused a batch, only
// the backfill may store any, because the next start would assume that the refused records are on disk.
func (r *replicator) storableVector(w *recordWrite) []replication.VectorEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.diskLacksRecords && w.backfill == nil {
		return nil
	}
	return w.vector
}

// newRecordBatch encodes the records of w as a journal batch, whose User is a *recordWrite.
func newRecordBatch(w *replication.JournalWrite) *journal.Batch {
	state := &recordWrite{writeSerial: w.Token, vector: w.Vector}
	b := &journal.Batch{Records: make([]byte, 0, len(w.Records)*entrySize), User: state}

	lastShape := revocation.ShapeID(0)
	for i := range w.Records {
		rec := &w.Records[i]
		b.Records = append(b.Records, rec[:]...)
		b.Records = binary.BigEndian.AppendUint64(b.Records, uint64(w.Dots[i]))

		// Bytes 24 to 31 of an encoded record are the id of its shape.
		if id := revocation.ShapeID(binary.BigEndian.Uint64(rec[24:32])); id != lastShape {
			lastShape = id
			if !slices.Contains(state.shapes, id) {
				state.shapes = append(state.shapes, id)
			}
		}
	}
	return b
}

// enqueue hands a batch to the journal, behind the backlog if there is one. The journal writes it with its next commit.
// r.mu must be held.
func (r *replicator) enqueue(b *journal.Batch) {
	r.unwrittenBytes += len(b.Records) + 64 // 64 for overhead, so that a batch without records counts too
	r.backlog = append(r.backlog, b)
	if len(r.backlog) == 1 {
		r.drainBacklog()
	}
}

// flushBacklog hands the backlog to the journal and starts a commit, because the state machine may already have asked
// for an fsync of these batches. r.mu must be held.
func (r *replicator) flushBacklog() {
	if len(r.backlog) > 0 {
		r.drainBacklog()
		r.n.journal.Flush()
	}
}

// drainBacklog hands batches to the journal until its queue is full. r.mu must be held.
func (r *replicator) drainBacklog() {
	for len(r.backlog) > 0 {
		b := r.backlog[0]
		err := r.n.journal.AppendLater(b, func(error) {})
		if errors.Is(err, journal.ErrBusy) {
			return // replicator.committed tries again
		}
		r.backlog = r.backlog[1:]
		if err != nil {
			r.finishBatch(b, err)
		}
	}
	r.backlog = nil
}

// committed is called in commit order when a batch of records is durable or has failed.
func (r *replicator) committed(b *journal.Batch, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.finishBatch(b, err)
	r.flushBacklog()
}

// finishBatch handles the result of a batch of records. r.mu must be held.
func (r *replicator) finishBatch(b *journal.Batch, err error) {
	w := b.User.(*recordWrite)

	// Stop counting the batch against maxUnwrittenBytes, and wake the sessions that have paused reading because of that
	// limit.
	wasFull := r.unwrittenBytes > maxUnwrittenBytes
	r.unwrittenBytes -= len(b.Records) + 64
	if wasFull && r.unwrittenBytes <= maxUnwrittenBytes {
		now := r.n.cfg.Clock.Mono()
		for _, s := range r.sessions {
			s.lastHeard = now // this node was not reading, so the peer's silence is no timeout
		}
	}
	r.diskRoomFreed.Broadcast()

	if w.onDone != nil {
		defer w.onDone(err)
	}

	// After a failure the disk lacks records, which only a backfill can supply.
	if err != nil {
		r.wakeWriters(r.lastQueuedSerial, err)
		r.origins.requeue(w.origins)
		if !r.diskLacksRecords && !errors.Is(err, journal.ErrClosed) {
			r.n.log.Warn("the disk refuses records; they are in memory", "error", err)
		}
		r.diskLacksRecords = true
		r.backfill = nil // a running backfill must start over
		return
	}

	if w.backfill != nil {
		if w.backfill == r.backfill { // otherwise a failure has abandoned that backfill
			r.continueBackfill(w.backfill)
		}
		return
	}
	if !r.diskLacksRecords {
		r.markDurable(w.writeSerial)
	}
}

// markDurable tells the state machine and the waiting writes that all journal writes up to the serial number token
// are durable. r.mu must be held.
func (r *replicator) markDurable(token uint64) {
	if token <= r.lastDurableSerial {
		return
	}

	// A record is safe only together with the token lifetimes that it was written for, which may be on no disk but the
	// writer's so far. Node.applyPolicy calls again.
	if r.n.needsWriterPolicy() {
		r.withheldSerial = token
		select {
		case r.policyWanted <- struct{}{}:
		default:
		}
		return
	}

	r.lastDurableSerial = token
	r.stepLocked(replication.Journaled{Token: token})
	r.wakeWriters(token, nil)
}
