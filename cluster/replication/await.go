package replication

import (
	"cmp"
	"slices"
	"time"
)

// A node fsyncs records from other nodes within maxSyncDelay, so that many share one fsync (group commit). A write that
// waits for acknowledgements asks as many voters as it needs to fsync and answer at once. If one of them stays silent
// for maxSyncDelay, it asks all voters. These requests affect only latency: the acknowledgement itself is always the
// peer's durable version vector.
const (
	maxSyncDelay = 10 * time.Millisecond
	// slowVoterPenalty is how long a voter stays last in line for fsync requests after it was slow to acknowledge.
	slowVoterPenalty = time.Second
)

// Wait says whose acknowledgements a write waits for.
type Wait uint8

// The levels wait for no disk, for this node's disk, for a majority of the voters, and for all voters. Each level
// includes those before it.
const (
	WaitNobody Wait = iota
	WaitSelf
	WaitMajority
	WaitAll
)

// Await is the event that a write is waiting for the record Dot to become durable on the nodes that For names. Any node
// may have written the record.
type Await struct {
	Dot      Dot
	For      Wait
	Approval bool // the write also waits until every holder of a lease has the record: see [Replica.Approved]
}

func (Await) event() {}

// awaitedSeqs holds the highest sequence numbers of one origin that writes are waiting for.
type awaitedSeqs struct {
	local         uint64 // a local or remote write waits for this number to be durable on this node
	majority, all uint64 // a majority, or all, of the voters have been asked to fsync up to these numbers
}

// quorumWait is a pending quorum write for which only the nearest voters have been asked to fsync.
type quorumWait struct {
	origin  *origin
	seq     uint64
	askedAt time.Duration // when the voters were asked
	asked   []*peer
}

// requestFsyncs asks this node and as many other voters as level requires to fsync the records of o up to sequence
// number number. It does not block.
func (r *Replica) requestFsyncs(o *origin, number uint64, level Wait) {
	if o == nil || level == WaitNobody {
		return
	}
	r.requestLocalFsync(o, number)

	a := &o.awaited
	switch {
	case level == WaitAll && number > a.all:
		a.all = number
		a.majority = max(a.majority, number)
		r.requestAllAcks(o, number)
	case level == WaitMajority && number > a.majority:
		a.majority = number
		r.requestNearestAcks(o, number)
	}
}

// requestLocalFsync notes that a write waits for the record of o with this number to be durable on this node. It
// requests an fsync if awaited records have arrived and are not durable yet. The record itself may still be on its way.
func (r *Replica) requestLocalFsync(o *origin, number uint64) {
	o.awaited.local = max(o.awaited.local, number)
	if o.durable < min(o.applied, o.awaited.local) {
		r.out.Sync = true
	}
}

// unconfirmedVoters appends to list the connected voters that have not acknowledged the records of o up to the given
// sequence number. lacking is how many more acknowledgements a majority needs.
func (r *Replica) unconfirmedVoters(list []*peer, o *origin, number uint64) (_ []*peer, lacking int) {
	lacking = r.voters.Majority() - int(boolByte(r.isVoter))
	for _, p := range r.nodePeers {
		switch {
		case !p.gotHello || !slices.Contains(r.voters.Names, p.name):
		case entryAt(p.durable, o.Index) >= number && r.countsForQuorum(p):
			lacking--
		default:
			list = append(list, p)
		}
	}
	return list, lacking
}

// countsForQuorum reports whether the peer's acknowledgements count: it votes, and under the same configuration as this
// replica.
func (r *Replica) countsForQuorum(p *peer) bool { return p.isVoter && p.votersHash == r.voters.Hash }

// requestNearestAcks requests an fsync from just enough voters for a majority, preferring those with the lowest
// latency.
func (r *Replica) requestNearestAcks(o *origin, number uint64) {
	var room [8]*peer
	list, lacking := r.unconfirmedVoters(room[:0], o, number)
	if lacking <= 0 {
		return
	}

	list = slices.DeleteFunc(list, func(p *peer) bool { return !r.countsForQuorum(p) || p.minRTT >= maxSyncDelay })
	if len(list) < lacking { // too few voters are near enough to answer within maxSyncDelay
		r.requestAllAcks(o, number)
		return
	}

	late := func(p *peer) byte { return boolByte(r.now.Mono < p.slowUntil) }
	slices.SortFunc(list, func(a, b *peer) int {
		// Latency is compared in whole milliseconds, so voters in one network tie and are ordered by name. All writers
		// then pick the same voters, where one fsync can serve several writes.
		nearer := cmp.Compare(a.minRTT.Milliseconds(), b.minRTT.Milliseconds())
		return cmp.Or(cmp.Compare(late(a), late(b)), nearer, cmp.Compare(a.name, b.name))
	})

	for _, p := range list[:lacking] {
		r.requestAck(p, o, number)
	}
	r.quorumWaits = append(r.quorumWaits, quorumWait{o, number, r.now.Mono, slices.Clone(list[:lacking])})
}

// requestAllAcks requests an fsync from every voter that has not acknowledged o up to number.
func (r *Replica) requestAllAcks(o *origin, number uint64) {
	list, _ := r.unconfirmedVoters(nil, o, number)
	for _, p := range list {
		r.requestAck(p, o, number)
	}
}

// requestAck requests that p fsync and acknowledge o up to number, unless it has been asked already.
func (r *Replica) requestAck(p *peer, o *origin, number uint64) {
	if entryAt(p.acksRequested, o.Index) < number {
		p.acksRequested = raiseEntry(p.acksRequested, o.Index, number)
		p.vectorDue = p.vectorDue || !o.own // for another node's record, send our vector so that the peer can pull it
		r.sendFsyncRequest(p, o, number)
	}
}

func (r *Replica) sendFsyncRequest(p *peer, o *origin, number uint64) {
	r.queueOrigin(p, o)
	r.queueUintFrame(p, frameAwait, uint64(o.Index), number)
}

// checkQuorumWaits drops the quorum writes that a majority has acknowledged. For overdue ones it asks all voters to
// fsync.
func (r *Replica) checkQuorumWaits() {
	var room [8]*peer
	n := 0
	for _, w := range r.quorumWaits {
		list, lacking := r.unconfirmedVoters(room[:0], w.origin, w.seq)
		if lacking > 0 && r.origins.get(w.origin.Index) == w.origin {
			late, next := w.slowestVoter(list, r.now.Mono)
			if next > r.now.Mono {
				r.waitDeadline = next
				break
			}
			if late != nil {
				late.slowUntil = r.now.Mono + slowVoterPenalty
			}
			r.requestAllAcks(w.origin, w.seq)
		}
		n++
	}
	r.quorumWaits = slices.Delete(r.quorumWaits, 0, n)
}

// slowestVoter returns the asked voter in unconfirmed that has been silent longest, and the time at which it is
// overdue, so that all voters must be asked. Acknowledging an earlier write resets a voter's timer: that voter is
// merely busy, and asking the others would add load to all nodes.
func (w *quorumWait) slowestVoter(unconfirmed []*peer, now time.Duration) (late *peer, at time.Duration) {
	at = now // the result if every asked voter has acknowledged or disconnected
	for _, p := range w.asked {
		due := max(w.askedAt, p.confirmedAt) + maxSyncDelay
		if slices.Contains(unconfirmed, p) && (late == nil || due < at) {
			late, at = p, due
		}
	}
	return late, at
}

// receiveFsyncRequest handles a peer's request to fsync a record and acknowledge it without delay.
func (r *Replica) receiveFsyncRequest(p *peer, f *reader) {
	o := p.origin(r, f.uint())
	number := f.uintUpTo(MaxNumber)
	if o == nil || f.err != nil || p.client || r.cfg.Client {
		return
	}

	p.acksOwed = raiseEntry(p.acksOwed, o.Index, number)
	r.requestLocalFsync(o, number)
	if o.durable >= number {
		r.sendVectorNow(p)
	}
}

// ackWaitingPeers schedules the version vector, as an acknowledgement, for the peers that wait for records of o. It is
// called just before o.durable rises.
func (r *Replica) ackWaitingPeers(o *origin) {
	if o.awaited.local <= o.durable {
		return
	}
	for _, p := range r.nodePeers {
		if entryAt(p.acksOwed, o.Index) > o.durable {
			r.sendVectorNow(p)
		}
	}
}

// nextSyncAt returns when the next fsync must be requested: maxSyncDelay after the oldest journal write that no request
// covers yet. ok is false if there is no such write.
func (r *Replica) nextSyncAt() (_ time.Duration, ok bool) {
	i, _ := slices.BinarySearchFunc(r.pendingVectors, r.syncRequestedSeq+1, func(x pendingVector, seq uint64) int {
		return cmp.Compare(x.journalSeq, seq)
	})
	if i == len(r.pendingVectors) {
		return 0, false
	}
	return r.pendingVectors[i].queuedAt + maxSyncDelay, true
}

// requestFsyncIfDue asks the host for an fsync if a journal write has waited for maxSyncDelay, or many records are
// unsynced. During a scan it asks at once, because catching up is complete only when the records are on disk.
func (r *Replica) requestFsyncIfDue() {
	if due, ok := r.nextSyncAt(); ok && (r.now.Mono >= due || r.scan != nil) || r.unsyncedRecords >= maxJournalBatch {
		r.out.Sync = true
	}
	if r.out.Sync {
		r.syncRequestedSeq = r.lastJournalSeq
		r.unsyncedRecords = 0
	}
}
