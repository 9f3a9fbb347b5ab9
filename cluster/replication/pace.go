package replication

import (
	"slices"
	"time"
)

// Records are sent at once, but version vectors are batched. A peer gets the vector promptly only in these cases:
//
//   - It waits for an acknowledgement: see await.go.
//   - It waits for its flow-control window to open.
//   - It cannot get all records from their writers, and needs vectors to know which to pull.
//
// All other nodes get the vector within maxVectorDelay. Between a node and a client that has caught up, vectors travel
// with the probes and their answers, so that a record costs one message for each client.
const (
	maxVectorDelay = 100 * time.Millisecond
	// stallTimeout is how late the answer to a probe may be before the session counts as stalled by packet loss or a
	// partition. A stall makes this replica ask for unbatched version vectors, which add load. So the timeout must be
	// longer than the delays of a node that is merely busy.
	stallTimeout = 150 * time.Millisecond
	// unbatchedDuration is how long a node asks for unbatched version vectors after a session has failed to deliver
	// records. They tell it quickly what to pull from other peers.
	unbatchedDuration = 5 * time.Second
)

// SetMembers is the event that reports how many nodes are alive, including this one. A replica that lacks a session
// with one of them must pull that node's records from other peers. It then asks its peers to send their version vectors
// without batching, so that it learns of new records quickly.
type SetMembers struct{ Count int }

func (SetMembers) event() {}

// vectorBatching is the state of the batching of version vectors. It says when this replica sends its own changes, and
// whether it lets its peers batch theirs.
type vectorBatching struct {
	members        int           // number of live nodes: see [SetMembers]
	unbatchedUntil time.Duration // until this time, peers are asked not to batch their vectors
	acceptsBatched bool          // batched vectors suffice: there is a working session with every member
	flushedVersion uint64        // vector changes up to this Replica.changeCount are no longer held back
	flushAt        time.Duration // when the next changes are flushed; 0: none are pending
}

// peerBatching is the state of the batching of version vectors in one session.
type peerBatching struct {
	acceptsBatched               bool // the peer accepts batched vectors
	modeSent, sentAcceptsBatched bool // whether we have sent a framePace, and whether the last one allowed batching
	unackedRecords               int  // records that the peer has sent since it last got a vector
}

// markChangedNow is like markChanged, but ends the batching delay: this and all earlier changes of the version vector
// become due for sending.
func (r *Replica) markChangedNow(o *origin) {
	r.markChanged(o)
	r.flushVector()
}

// flushVector makes all changes of the version vector due for sending.
func (r *Replica) flushVector() {
	r.batching.flushedVersion = r.changeCount
	r.batching.flushAt = 0
}

// vectorDelay returns how long changes of the version vector are held back. A client's next probe flushes them
// earlier. If it is too far behind to probe, its vector keeps the session alive.
func (r *Replica) vectorDelay() time.Duration {
	if r.cfg.Client && r.caughtUp && r.scan == nil {
		return r.cfg.ProbeEvery + 2*maxVectorDelay
	}
	return maxVectorDelay
}

// flushDueVectors flushes batched version vector changes when they are due, and wakes the peers that are owed a
// vector.
func (r *Replica) flushDueVectors() {
	c := &r.batching
	switch {
	case c.flushedVersion == r.changeCount:
	case c.flushAt == 0: // the jitter keeps the nodes from sending at the same moment
		c.flushAt = r.now.Mono + r.vectorDelay() - time.Duration(r.cfg.Random()%uint64(maxVectorDelay/5))
	case r.now.Mono >= c.flushAt:
		r.flushVector()
	}

	// Batched vectors are enough for this replica only while every member can push its records here.
	nodes := 1
	for _, p := range r.nodePeers {
		if p.gotHello {
			nodes++
			if at, ok := p.stallsAt(); ok && r.now.Mono >= at {
				r.wantPromptVectors()
			}
		}
	}
	c.acceptsBatched = nodes >= c.members && r.now.Mono >= c.unbatchedUntil

	for _, p := range r.nodePeers {
		if p.gotHello &&
			(r.owesBatchingMode(p) || r.owesVector(p) && r.now.Mono >= p.vectorSentAt+vectorInterval) {
			r.wake(p)
		}
	}
}

// stallsAt returns when the session counts as stalled if the peer does not answer. ok is false if no answer is due.
func (p *peer) stallsAt() (_ time.Duration, ok bool) {
	i := slices.IndexFunc(p.probes, func(q probe) bool { return !q.answered })
	if i < 0 || p.lastAnswerID == 0 { // the round trip is not known before the first answer
		return 0, false
	}
	return p.probes[i].sentAt + stallTimeout + 2*p.rtt, true
}

// wantPromptVectors makes this replica ask its peers not to batch their version vectors for unbatchedDuration, so that
// it soon learns which records to pull.
func (r *Replica) wantPromptVectors() { r.batching.unbatchedUntil = r.now.Mono + unbatchedDuration }

// owesVector reports whether the peer is due a version vector, to be sent as soon as vectorInterval allows. A
// client never is: pushed records and probe answers show it how far this replica is.
func (r *Replica) owesVector(p *peer) bool {
	switch {
	case p.client:
		return false
	case r.cfg.Client || p.batching.acceptsBatched:
		return p.sentVersion < r.batching.flushedVersion
	}
	return p.sentVersion < r.changeCount
}

// sendVectorNow makes the next message to the peer carry the version vector, and wakes the session.
func (r *Replica) sendVectorNow(p *peer) {
	p.vectorDue = true
	r.wake(p)
}

// countReceived counts records received from a peer, and acknowledges them with a version vector well before the peer's
// flow-control window is full.
func (r *Replica) countReceived(p *peer, records int) {
	p.batching.unackedRecords += records
	if p.batching.unackedRecords >= r.cfg.Window/8 {
		r.sendVectorNow(p)
	}
}

// owesBatchingMode reports whether the peer has yet to be told if this replica currently accepts batched vectors.
func (r *Replica) owesBatchingMode(p *peer) bool {
	return !r.cfg.Client && !p.client &&
		(!p.batching.modeSent || p.batching.sentAcceptsBatched != r.batching.acceptsBatched)
}

func (r *Replica) fillBatchingMode(w *writer, p *peer) {
	if r.owesBatchingMode(p) {
		p.batching.modeSent = true
		p.batching.sentAcceptsBatched = r.batching.acceptsBatched
		w.beginFrame(framePace)
		w.flag(r.batching.acceptsBatched)
		w.endFrame()
	}
}

func (r *Replica) receiveBatchingMode(p *peer, f *reader) {
	if batched := f.flag(); f.err == nil && !p.client {
		p.batching.acceptsBatched = batched
	}
}
