package replication

import (
	"cmp"
	"slices"
)

// A quorum read (a "fresh read") brings a replica everything that a majority of the voters had acknowledged when the
// read began. Reads are numbered consecutively. A voter's answer counts for all reads that had begun when the request
// was sent. While a request to a voter is outstanding, new reads wait, and then share the next request.
//
// A node asks the voters with ordinary probes, which every release answers. A client asks its node to do a quorum read,
// and then waits until it has caught up with that node.

// BeginRead is the event that starts a quorum read. [Replica.Reads] then returns its number.
type BeginRead struct{}

func (BeginRead) event() {}

// quorumReads tracks a replica's quorum reads by their numbers.
type quorumReads struct {
	begun, done uint64            // numbers of the latest read begun and of the latest completed; done <= begun
	answered    map[string]uint64 // by voter name: the latest read that the voter's answers satisfy
	waiting     []*peer           // the clients whose reads are not complete, sorted by peerReads.localRead
}

// peerReads tracks the quorum reads of one session.
type peerReads struct {
	requested uint64 // number of the latest local read for which this peer was queried

	// A node serves a client's quorum read by starting one of its own. clientRead and localRead are the numbers of
	// these two reads. localRead is 0 if the client is not waiting.
	clientRead, localRead uint64

	// On a client, completed is the number of the latest read for which its node has reached a quorum, and vector is
	// the node's version vector at that time. The read is done once the client holds all that vector covers.
	completed uint64
	vector    []uint64
}

// Reads returns the number of the latest read that has begun, and the number up to which all reads are complete.
func (r *Replica) Reads() (begun, done uint64) { return r.reads.begun, r.reads.done }

// runQuorumReads probes the voters for pending quorum reads, and completes the reads that a majority has answered.
func (r *Replica) runQuorumReads() {
	if r.reads.done == r.reads.begun {
		return
	}
	if r.cfg.Client {
		for _, p := range r.nodePeers {
			r.runClientRead(p)
		}
		return
	}

	// Complete the reads up to the latest one that a majority has answered.
	var room [8]uint64
	answered := room[:0]
	for _, name := range r.voters.Names {
		if name != r.cfg.Name {
			answered = append(answered, r.reads.answered[name])
		} else if r.isVoter {
			answered = append(answered, r.reads.begun)
		}
	}
	if majority := r.voters.Majority(); majority > 0 && len(answered) >= majority {
		slices.Sort(answered)
		r.completeReads(answered[len(answered)-majority])
	}

	// Notify the clients whose reads are complete, and probe the voters for the remaining reads.
	for len(r.reads.waiting) > 0 && r.owesReadReply(r.reads.waiting[0]) {
		r.wake(r.reads.waiting[0])
		r.reads.waiting = r.reads.waiting[1:]
	}
	for _, p := range r.nodePeers {
		if p.gotHello && p.reads.requested < r.reads.begun && r.reads.done < r.reads.begun &&
			p.lastAnswerID == p.lastRequestID && slices.Contains(r.voters.Names, p.name) {
			r.maybeProbe(p, 0)
		}
	}
}

func (r *Replica) completeReads(upTo uint64) {
	if upTo > r.reads.done {
		r.reads.done = upTo
		r.out.Reads = true
	}
}

// runClientRead drives quorum reads on a client: it asks the node p for one, and completes it once caught up with p.
func (r *Replica) runClientRead(p *peer) {
	s := &p.reads
	if s.completed > r.reads.done && !p.tooManyOrigins && r.coversVector(s.vector) {
		r.completeReads(s.completed)
	}
	if p.gotHello && p.votersHash == r.voters.Hash && s.requested <= r.reads.done && r.reads.done < r.reads.begun {
		s.requested = r.reads.begun
		r.queueUintFrame(p, frameWantRead, s.requested)
	}
}

func (r *Replica) receiveReadRequest(p *peer, f *reader) {
	if theirs := f.uint(); f.err == nil && p.client && !r.cfg.Client {
		r.forgetClientRead(p)
		r.reads.begun++
		p.reads.clientRead = theirs
		p.reads.localRead = r.reads.begun
		r.reads.waiting = append(r.reads.waiting, p)
	}
}

// forgetClientRead takes p off the list of the clients that wait for a read, if it is there.
func (r *Replica) forgetClientRead(p *peer) {
	byRead := func(q *peer, read uint64) int { return cmp.Compare(q.reads.localRead, read) }
	if i, found := slices.BinarySearchFunc(r.reads.waiting, p.reads.localRead, byRead); found {
		r.reads.waiting = slices.Delete(r.reads.waiting, i, i+1)
	}
}

// owesReadReply reports whether the read that a client waits for is complete here.
func (r *Replica) owesReadReply(p *peer) bool {
	return p.reads.localRead != 0 && p.reads.localRead <= r.reads.done
}

// fillReadReply tells a client that its quorum read is complete on this node. The version vector must precede it.
func (r *Replica) fillReadReply(w *writer, p *peer) {
	if r.owesReadReply(p) {
		w.beginFrame(frameRead)
		w.uint(p.reads.clientRead)
		w.endFrame()
		p.reads.localRead = 0
	}
}

// receiveReadReply notes on a client that its node has completed a quorum read, and which records the client must wait
// for.
func (r *Replica) receiveReadReply(p *peer, f *reader) {
	s := &p.reads
	completed := f.uint()
	switch {
	case f.err != nil || !r.cfg.Client || completed != s.requested:
	case p.votersHash != r.voters.Hash: // the node used another voter configuration, so ask again
		s.requested = 0
	default:
		s.completed = completed
		s.vector = slices.Clone(p.applied)
	}
}
