package sim

import (
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// write is one simulated write request. The simulator handles it as node/write_commit.go and node/write_ack.go do.
type write struct {
	node   string // name of the writing node
	record replication.Record
	began  time.Duration
	// wait says which nodes the replica asks for an immediate fsync. Whatever its value, the simulator tracks the write
	// at least until a majority has it.
	wait replication.Wait

	dot        replication.Dot                      // dot of the record, or of a stored one that makes it redundant
	covered    bool                                 // it is such a one
	origin     replication.OriginID                 // id of the origin that dot refers to
	journalSeq uint64                               // sequence number of the journal write that it waits for
	barriers   map[string][]replication.VectorEntry // by voter: its version vector when it acknowledged

	ackedLocal  bool          // acknowledged as durable on the writing host, whose disk has not been lost since
	ackedQuorum bool          // acknowledged by a majority
	ackedAt     time.Duration // when a majority acknowledged it
	ackedAll    bool          // acknowledged by all voters
	approvedAt  time.Duration // when no lease kept it from returning any longer; 0: not yet
}

// isBlockOrUnblock reports whether r is a block or an unblock, of which the later one wins.
func isBlockOrUnblock(r *replication.Record) bool { return r[36] == 4 || r[36] == 5 }

// write starts a write request on h. It returns nil if h is down, paused or a client.
func (h *host) write(r replication.Record, lane replication.Lane) *write {
	w := h.w
	if !h.up || w.now < h.pausedUntil || h.client {
		return nil
	}

	// A block or unblock must be later than the stored one to take effect.
	held, dot, ok := h.store.Held(&r, h.now())
	if ok && isBlockOrUnblock(&r) {
		p := parseRecord(&r)
		p.Value = max(p.Value, parseRecord(&held).Value+1)
		r = encodeRecord(p)
	}
	wr := &write{node: h.name, record: r, began: w.now, wait: replication.WaitSelf + replication.Wait(len(w.writes)%3)}
	if w.opts.Leases { // a write for all voters would wait for any that has failed
		wr.wait = replication.WaitMajority
	}
	w.writes = append(w.writes, wr)
	w.result.Writes++

	records := []replication.Record{r}
	apply := func() { h.awaitDisk(wr, h.applyRecords(records, lane, wr.wait, false)) }
	switch {
	case ok && dot != 0 && join(&held, &r) == held && h.inVector(dot): // a stored record makes the write redundant
		wr.covered = true
		h.awaitDisk(wr, dot)
	case h.diskFails():
		w.result.Refused++
	case isBlockOrUnblock(&r) && !w.large && w.mutant != "unblock-before-fsync":
		// A block or unblock goes to disk before any peer sees it.
		h.enqueue(&batch{records: records, dots: []replication.Dot{0}, onDone: func(ok bool) {
			if ok {
				apply()
			}
		}})
		h.flush()
	default:
		apply()
	}
	return wr
}

// inVector reports whether the version vector covers d. A write must not wait for a record beyond the vector, because
// that record may follow a permanent gap and never be acknowledged.
func (h *host) inVector(d replication.Dot) bool {
	return h.replica.Reached([]replication.VectorEntry{{Index: d.Index(), Number: d.Number()}}) ||
		h.w.mutant == "covered-above-a-gap"
}

// reissue writes records again that have no valid dot.
func (h *host) reissue(records []replication.Record) {
	if !h.diskFails() {
		h.applyRecords(records, replication.Bulk, replication.WaitSelf, true)
		h.startBackfill()
	}
}

// applyRecords gives records the next sequence numbers of the lane, merges them into the store, and hands them to the
// replica, which sends and journals them. If isReissue is set, an equal record that is already stored gets the new dot.
// applyRecords returns the last dot.
func (h *host) applyRecords(
	records []replication.Record, lane replication.Lane, wait replication.Wait, isReissue bool,
) replication.Dot {
	if h.lastDots[lane] == 0 {
		h.lastDots[lane] = replication.MakeDot(h.newOrigin(lane), 0)
	}
	dot := h.lastDots[lane]
	now := h.now()
	e := replication.Written{Index: dot.Index(), First: dot.Number() + 1, Records: records, Wait: wait}
	e.Approval = h.w.opts.Leases && !isReissue

	full := h.store.full
	h.store.full = false // a real node checks for room before it commits
	for i := range records {
		r := &records[i]
		dot++
		h.w.recordDot(h.originIDs[dot.Index()], dot.Number(), r)
		h.store.defs[definitionID(r)] = true
		if m, err := h.store.Merge(r, dot, now, true); err == nil && m.Unnamed {
			e.Unnamed = append(e.Unnamed, *r)
		}
		if isReissue {
			h.store.setDot(r, dot)
		}
	}
	h.store.full = full
	h.lastDots[lane] = dot

	h.step(e)
	return dot
}

// newOrigin starts an origin, and returns its index.
func (h *host) newOrigin(lane replication.Lane) uint32 {
	id := replication.MakeOrigin(h.rng.Uint64(), lane)
	if h.clonedOrigins[lane] != 0 {
		id = h.clonedOrigins[lane]
		h.clonedOrigins[lane] = 0
	} else if h.w.mutant == "reuse-epoch" {
		id = replication.MakeOrigin(mix(99, h.id), lane)
	}

	index, err := h.replica.NewOrigin(id)
	if err != nil && h.w.expectsFencing() { // a reused id is already known to the replica, so take a new one
		id = replication.MakeOrigin(h.rng.Uint64(), lane)
		index, err = h.replica.NewOrigin(id)
	}
	if err != nil {
		h.w.failf("%s: %v", h.name, err)
	}
	h.originIDs[index] = id
	return index
}

// awaitDisk makes wr wait until the record need is durable on h. If the disk fails, wr is never acknowledged.
func (h *host) awaitDisk(wr *write, need replication.Dot) {
	j := &h.journal
	wr.dot = need
	wr.origin = h.originIDs[need.Index()]
	wr.journalSeq = j.lastSeq
	switch {
	case j.durableSeq == j.lastSeq, h.replica.Durable(need), h.w.mutant == "local-before-fsync":
		h.ackLocal(wr)
	case !h.diskFails():
		j.waiters = append(j.waiters, wr)
		h.startBackfill()
		h.flush()
	}
}

// wakeWriters wakes the requests that wait for journal writes up to the given sequence number. If ok is set, they
// are acknowledged as durable on h. Otherwise they are never acknowledged.
func (h *host) wakeWriters(seq uint64, ok bool) {
	j := &h.journal
	for len(j.waiters) > 0 && j.waiters[0].journalSeq <= seq {
		wr := j.waiters[0]
		j.waiters = j.waiters[1:]
		if ok {
			h.ackLocal(wr)
		}
	}
}

// ackLocal acknowledges wr as durable on h, and makes it wait for the voters.
func (h *host) ackLocal(wr *write) {
	if h.w.large {
		return
	}
	wr.ackedLocal = true
	h.checkLocalAck(wr)
	if !h.tryAck(wr) {
		h.waiters = append(h.waiters, wr)
		h.step(replication.Await{Dot: wr.dot, For: wr.wait, Approval: h.w.opts.Leases})
	}
}

// ackWaiters acknowledges the waiting writes that enough voters have confirmed.
func (h *host) ackWaiters() { h.waiters = slices.DeleteFunc(h.waiters, h.tryAck) }

// tryAck marks wr as acknowledged by a majority, or by all voters, if enough of them have confirmed it. It reports
// whether wr has nothing more to wait for.
func (h *host) tryAck(wr *write) bool {
	if len(h.voters.Names) == 0 || !h.replica.Durable(wr.dot) {
		return false
	}

	voting := 0
	confirmed := h.replica.Confirmed(wr.dot.Index(), wr.dot.Number())
	for _, name := range h.voters.Names {
		switch {
		case name == h.name && h.isVoter:
			voting++
		case slices.Contains(confirmed, name):
			if h.reachedBarrier(wr, name) {
				voting++
			}
		case h.w.mutant != "barrier-kept":
			delete(wr.barriers, name)
		}
	}

	if !wr.ackedQuorum && voting >= h.voters.Majority() {
		wr.ackedQuorum = true
		wr.ackedAt = h.w.now
		h.w.result.Quorum++
		h.w.acked = append(h.w.acked, wr)
		h.checkQuorumAck(wr, h.voters.Majority())
	}
	if voting == len(h.voters.Names) {
		wr.ackedAll = true
		h.checkQuorumAck(wr, voting)
	}
	if !h.isApproved(wr) || !wr.ackedAll && (!wr.ackedQuorum || wr.wait == replication.WaitAll) {
		return false
	}
	h.w.noteApproved(wr)
	return true
}

// reachedBarrier reports whether h holds every record that the named node held when it acknowledged wr.
func (h *host) reachedBarrier(wr *write, name string) bool {
	barrier, ok := wr.barriers[name]
	if !ok {
		if wr.barriers == nil {
			wr.barriers = make(map[string][]replication.VectorEntry)
		}
		barrier = h.replica.Barrier([]string{name})
		wr.barriers[name] = barrier
	}
	return h.replica.Reached(barrier)
}
