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
//   - It runs an earlier release, which does not say when it waits.
//
// All other peers get the vector within slowVector.
const (
	slowVector = 100 * time.Millisecond
	// stall is how overdue a probe's answer must be for the session to count as lossy or partitioned. It must exceed
	// the delay of a node that is merely busy, because a stall triggers unbatched version vectors, which add load.
	stall = 150 * time.Millisecond
	// relayFor is how long a node asks for prompt version vectors after a session has failed to deliver records.
	relayFor = 5 * time.Second
)

// SetMembers is the event that reports how many nodes are alive, including this one. A replica that has sessions with
// fewer asks its peers for prompt version vectors, to pull the missing records from them.
type SetMembers struct{ Count int }

func (SetMembers) event() {}

// pacing decides when a replica sends its version vector, and whether it asks for prompt vectors in return.
type pacing struct {
	members    int           // number of live nodes: see [SetMembers]
	relayUntil time.Duration // until then, this replica asks its peers for prompt vectors
	patient    bool          // batched vectors suffice: there is a working session with every member
	version    uint64        // vector changes up to this Replica.version are no longer held back
	at         time.Duration // when the next changes are released; 0: none are pending
}

// peerPace is the pacing of version vectors in one session.
type peerPace struct {
	stated            bool // the peer has sent a framePace, which older releases never do
	patient           bool // the peer accepts batched vectors
	sent, sentPatient bool // whether we have sent a framePace, and its value
	taken             int  // records that the peer has sent since it last got a vector
}

// move notes that the version vector entry of o has changed, and releases all pending changes to the peers at once.
func (r *Replica) move(o *origin) {
	r.advance(o)
	r.pacing.version, r.pacing.at = r.version, 0
}

// runPace releases batched version vector changes when they are due, and wakes the peers that are owed a vector.
func (r *Replica) runPace() {
	c := &r.pacing
	switch {
	case c.version == r.version:
	case c.at == 0: // the jitter keeps the nodes from sending at the same moment
		c.at = r.now.Mono + slowVector - time.Duration(r.cfg.Random()%uint64(slowVector/5))
	case r.now.Mono >= c.at:
		c.version, c.at = r.version, 0
	}

	// Batched vectors are enough for this replica only while every member can push its records here.
	nodes := 1
	for _, p := range r.order {
		if p.hello && !p.client {
			nodes++
			if at, ok := p.stallsAt(); ok && r.now.Mono >= at {
				r.needRelay()
			}
		}
	}
	c.patient = nodes >= c.members && r.now.Mono >= c.relayUntil

	for _, p := range r.order {
		if p.hello && (r.owesPace(p) || r.owesVector(p) && r.now.Mono >= p.vectorAt+r.vectorEvery(p)) {
			r.wake(p)
		}
	}
}

// stallsAt returns when the session counts as stalled if the peer does not answer. ok is false if no answer is due.
func (p *peer) stallsAt() (_ time.Duration, ok bool) {
	i := slices.IndexFunc(p.probes, func(q probe) bool { return !q.answered })
	if i < 0 || p.answered == 0 { // the round trip is not known before the first answer
		return 0, false
	}
	return p.probes[i].sent + stall + 2*p.rtt, true
}

// needRelay makes this replica ask for prompt version vectors for a while, so that it soon learns what to pull.
func (r *Replica) needRelay() { r.pacing.relayUntil = r.now.Mono + relayFor }

// owesVector reports whether the peer is due a version vector, to be sent as soon as vectorEvery allows.
func (r *Replica) owesVector(p *peer) bool {
	if r.cfg.Client || p.pace.patient {
		return p.version < r.pacing.version
	}
	return p.version < r.version
}

// vectorEvery returns the minimum interval between version vectors to a peer. A client needs them less often, because
// pushed records and probe answers also show it how far this replica is.
func (r *Replica) vectorEvery(p *peer) time.Duration {
	if p.client {
		return r.cfg.ProbeEvery
	}
	return r.cfg.VectorEvery
}

// sendVectorNow makes the next message to the peer carry the version vector, and wakes the session.
func (r *Replica) sendVectorNow(p *peer) {
	p.due = true
	r.wake(p)
}

// took counts records received from a peer, and acknowledges them with a version vector well before the peer's
// flow-control window is full.
func (r *Replica) took(p *peer, records int) {
	p.pace.taken += records
	if p.pace.taken >= r.cfg.Window/8 {
		r.sendVectorNow(p)
	}
}

// owesPace reports whether the peer has yet to be told if this replica currently accepts batched vectors.
func (r *Replica) owesPace(p *peer) bool {
	return !r.cfg.Client && !p.client && (!p.pace.sent || p.pace.sentPatient != r.pacing.patient)
}

func (r *Replica) fillPace(w *writer, p *peer) {
	if r.owesPace(p) {
		p.pace.sent, p.pace.sentPatient = true, r.pacing.patient
		w.frame(framePace)
		w.flag(r.pacing.patient)
		w.end()
	}
}

func (r *Replica) receivePace(p *peer, f *reader) {
	if patient := f.flag(); f.err == nil && !p.client {
		p.pace.stated, p.pace.patient = true, patient
	}
}
