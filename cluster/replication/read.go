package replication

import "slices"

// A read brings a replica everything that a majority of the voters had confirmed when the read began. Reads have
// numbers, so they need no clock. A question carries the number of the latest read, and serves all reads up to that.
// Each voter has one question at a time, so reads that begin meanwhile share the next one.
//
// A node asks the voters with ordinary probes, which every release answers. A client asks its node to make a read, and
// then waits until it holds what that node holds.

// BeginRead begins a read. [Replica.Reads] then returns its number.
type BeginRead struct{}

func (BeginRead) event() {}

// reads is the state of the reads of a replica.
type reads struct {
	begun, done uint64
	answered    map[string]uint64 // by voter: the latest read for which this replica holds the voter's answer
}

// peerReads is the state of the reads in one session.
type peerReads struct {
	asked uint64 // the latest read of this replica for which the peer was asked

	// In a node, for a client: its number of the read that it waits for, and the read here that serves it.
	theirs, ours uint64

	// In a client: the read that the node has made, and what the node held then.
	told uint64
	need []uint64
}

// Reads returns the number of the latest read that has begun, and the number up to which all reads are complete.
func (r *Replica) Reads() (begun, done uint64) { return r.reads.begun, r.reads.done }

// runReads asks the questions for open reads, and ends those that have their answers.
func (r *Replica) runReads() {
	if r.reads.done == r.reads.begun {
		return
	}
	if r.cfg.Client {
		for _, p := range r.order {
			r.readFrom(p)
		}
		return
	}
	var room [8]uint64
	answered := room[:0]
	for _, name := range r.voters.Names {
		if name != r.cfg.Name {
			answered = append(answered, r.reads.answered[name])
		} else if r.votes {
			answered = append(answered, r.reads.begun)
		}
	}
	if majority := r.voters.Majority(); majority > 0 && len(answered) >= majority {
		slices.Sort(answered)
		r.endReads(answered[len(answered)-majority])
	}
	for _, p := range r.order {
		switch {
		case !p.hello:
		case p.client:
			if r.owesRead(p) {
				r.wake(p)
			}
		case p.reads.asked < r.reads.begun && r.reads.done < r.reads.begun && p.answered == p.probeID &&
			slices.Contains(r.voters.Names, p.name):
			r.probe(p, 0)
		}
	}
}

func (r *Replica) endReads(upTo uint64) {
	if upTo > r.reads.done {
		r.reads.done, r.out.Reads = upTo, true
	}
}

// readFrom is runReads in a client.
func (r *Replica) readFrom(p *peer) {
	s := &p.reads
	if s.told > r.reads.done && !p.overflows && r.holds(s.need) {
		r.endReads(s.told)
	}
	if p.hello && p.hash == r.voters.Hash && s.asked <= r.reads.done && r.reads.done < r.reads.begun {
		s.asked = r.reads.begun
		r.tell(p, frameWantRead, s.asked)
	}
}

func (r *Replica) receiveWantRead(p *peer, f *reader) {
	if theirs := f.uint(); f.err == nil && p.client && !r.cfg.Client {
		r.reads.begun++
		p.reads.theirs, p.reads.ours = theirs, r.reads.begun
	}
}

// owesRead reports whether the read that a client waits for is complete here.
func (r *Replica) owesRead(p *peer) bool { return p.reads.ours != 0 && p.reads.ours <= r.reads.done }

// fillRead tells a client that its read is complete here. The vector was written just before.
func (r *Replica) fillRead(w *writer, p *peer) {
	if r.owesRead(p) {
		w.frame(frameRead)
		w.uint(p.reads.theirs)
		w.end()
		p.reads.ours = 0
	}
}

func (r *Replica) receiveRead(p *peer, f *reader) {
	switch s, told := &p.reads, f.uint(); {
	case f.err != nil || !r.cfg.Client || told != s.asked:
	case p.hash != r.voters.Hash: // the node has counted other voters, so it is asked again
		s.asked = 0
	default:
		s.told, s.need = told, slices.Clone(p.applied)
	}
}
