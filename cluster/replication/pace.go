package replication

import (
	"slices"
	"time"
)

// Records leave at once. Vectors hurry only for a peer that waits for them:
//
//   - The peer waits for a confirmation: see await.go.
//   - The peer waits for its window to open.
//   - The peer cannot get all records from their origins, and learns only from vectors what to pull.
//   - The peer is of an earlier release, which does not say when it waits.
//
// All other peers get the vector within slowVector.
const (
	slowVector = 100 * time.Millisecond
	// stall is how much later than usual an answer must be to show that a session loses packets or is cut. A busy node
	// must not reach it, because prompt vectors would add to its load.
	stall = 150 * time.Millisecond
	// relayFor is how long a node wants prompt vectors after a session has failed to bring records.
	relayFor = 5 * time.Second
)

// SetMembers tells how many nodes of the cluster are alive, including this one.
type SetMembers struct{ Count int }

func (SetMembers) event() {}

// pacing is the state of a replica's vectors.
type pacing struct {
	members    int
	relayUntil time.Duration
	patient    bool          // this replica has a working session with every member
	version    uint64        // all peers get the vector up to this version without further delay
	at         time.Duration // when version rises next; 0: it is the current one
}

// peerPace is the state of the vectors in one session.
type peerPace struct {
	stated            bool // the peer says when it waits
	patient           bool // the peer is content with slow vectors
	told, toldPatient bool
	taken             int // records that the peer has sent since it last got a vector
}

// move notes a change of the vector that all peers must hear of soon.
func (r *Replica) move(o *origin) {
	r.advance(o)
	r.pacing.version, r.pacing.at = r.version, 0
}

// runPace decides which peers get the vector now.
func (r *Replica) runPace() {
	c := &r.pacing
	switch {
	case c.version == r.version:
	case c.at == 0: // the jitter keeps the nodes from sending at the same moment
		c.at = r.now.Mono + slowVector - time.Duration(r.cfg.Random()%uint64(slowVector/5))
	case r.now.Mono >= c.at:
		c.version, c.at = r.version, 0
	}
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

func (r *Replica) needRelay() { r.pacing.relayUntil = r.now.Mono + relayFor }

// owesVector reports whether a peer gets the vector as soon as vectorEvery allows.
func (r *Replica) owesVector(p *peer) bool {
	if r.cfg.Client || p.pace.patient {
		return p.version < r.pacing.version
	}
	return p.version < r.version
}

// vectorEvery returns the shortest time between vectors to a peer. A client needs vectors less often, because records
// and answers to its probes also tell it what this replica holds.
func (r *Replica) vectorEvery(p *peer) time.Duration {
	if p.client {
		return r.cfg.ProbeEvery
	}
	return r.cfg.VectorEvery
}

// hurry sends the vector to a peer at once.
func (r *Replica) hurry(p *peer) {
	p.due = true
	r.wake(p)
}

// took notes that a peer has sent records. The peer gets the vector long before its window is full.
func (r *Replica) took(p *peer, records int) {
	if p.pace.taken += records; p.pace.taken >= r.cfg.Window/8 {
		r.hurry(p)
	}
}

func (r *Replica) owesPace(p *peer) bool {
	return !r.cfg.Client && !p.client && (!p.pace.told || p.pace.toldPatient != r.pacing.patient)
}

func (r *Replica) fillPace(w *writer, p *peer) {
	if r.owesPace(p) {
		p.pace.told, p.pace.toldPatient = true, r.pacing.patient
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
