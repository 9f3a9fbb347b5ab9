package replication

import (
	"slices"
)

// pullRequest is a peer's request for records from this replica's log.
type pullRequest struct {
	index    uint32 // index of the origin
	next, to uint64 // first and last sequence number still to be sent
}

// markLaggingIfBehind notes that some peer holds the records of o up to number. If this replica has fewer, it queues o
// for a pull.
func (r *Replica) markLaggingIfBehind(o *origin, number uint64) {
	if number <= o.applied || o.lagging {
		return
	}
	o.lagging = true
	o.progressAt = r.now
	r.laggingOrigins = append(r.laggingOrigins, o)
}

// receivePull queues the records that a peer requests, or tells it that the log no longer has them.
func (r *Replica) receivePull(p *peer, f *reader) {
	o := p.origin(r, f.uint())
	from := f.uintUpTo(MaxNumber)
	if o == nil || f.err != nil || from == 0 || p.queuedBytes() >= maxQueuedBytes {
		return // the peer will ask again
	}

	if from <= o.logFloor {
		r.queueOrigin(p, o)
		p.queue(func(w *writer) { w.logFloor(o) })
		r.wake(p)
		return
	}
	if from > o.applied || len(p.pulls) >= 1024 {
		return
	}

	p.pulls = slices.DeleteFunc(p.pulls, func(q pullRequest) bool { return q.index == o.Index })
	p.pulls = append(p.pulls, pullRequest{o.Index, from, o.applied})
	r.wake(p)
}

// receiveLogFloor notes where the peer's log of an origin begins. Only a scan can fetch earlier records from that peer.
func (r *Replica) receiveLogFloor(p *peer, f *reader) {
	o := r.origins.byID[OriginID(f.fixed64())]
	floor := f.uintUpTo(MaxNumber)
	if o == nil || f.err != nil {
		return
	}

	p.logStart = raiseEntry(p.logStart, o.Index, floor+1)
	if o.pullPeer == p.id {
		o.pullPeer = 0
	}
	p.applied = raiseEntry(p.applied, o.Index, floor)
	r.markLaggingIfBehind(o, floor)
}

// logFloor writes a frameLogFloor, which tells the peer that records of o up to o.logFloor are gone from this replica's
// log.
func (w *writer) logFloor(o *origin) {
	w.beginFrame(frameLogFloor)
	w.fixed64(uint64(o.ID))
	w.uint(o.logFloor)
	w.endFrame()
}

// pullMissing requests records from peers for every origin in which this replica is behind.
func (r *Replica) pullMissing() {
	if len(r.laggingOrigins) == 0 {
		return
	}

	kept := r.laggingOrigins[:0]
	for _, o := range r.laggingOrigins {
		o.lagging = r.fetchMissingRecords(o)
		if o.lagging {
			kept = append(kept, o)
		}
	}
	clear(r.laggingOrigins[len(kept):])
	r.laggingOrigins = kept
}

// fetchMissingRecords requests the missing records of o, by pull or by scan, if that is due. It reports whether a peer
// may still have more.
func (r *Replica) fetchMissingRecords(o *origin) bool {
	if r.origins.get(o.Index) != o {
		return false
	}

	// Find a peer whose log has the missing records.
	var best *peer
	peerAhead := false
	writerHasThem := false
	scannable := false
	candidates := uint64(0)
	gap := uint64(0)
	for _, p := range r.nodePeers {
		if !p.gotHello || entryAt(p.applied, o.Index) <= o.applied {
			continue
		}
		claim, verifying := r.verifiedClaim(p, o)
		peerAhead = peerAhead || verifying
		if claim <= o.applied {
			continue
		}

		peerAhead = true
		gap = max(gap, claim-o.applied)
		if entryAt(p.logStart, o.Index) > o.applied+1 {
			scannable = true // this peer's log has evicted the records, so only a scan can fetch them
			continue
		}
		if p.name == o.Node && !r.cfg.Client {
			writerHasThem = true
		}

		// Pick a random suitable peer (reservoir sampling), avoiding the one that did not answer the last pull.
		candidates++
		if best == nil || best.id == o.pullPeer || p.id != o.pullPeer && r.cfg.Random()%candidates == 0 {
			best = p
		}
	}

	// Wait before pulling records that are probably on their way already. That is likely if their writer is connected
	// or if many are missing. The wait is longest if both are true.
	wait := pullDelay
	switch {
	case gap > smallGapRecords && writerHasThem:
		wait = pullTimeout
	case gap <= smallGapRecords && !writerHasThem:
		wait = 0
	}
	pending := o.pullPeer != 0 && r.now.Mono < o.pullActiveAt.Mono+pullTimeout
	// A peer that claims to have the records in its log but sends none must not block a scan from other peers.
	ignored := o.pullPeer != 0 && !pending && !o.refused && r.now.Mono >= o.progressAt.Mono+scanFallbackDelay

	// Each case with an empty body is a reason to do nothing yet. The next step checks again.
	switch {
	case !peerAhead || o.own:
		return false
	case o.refused && r.now.Mono < o.refusedAt.Mono+refusalBackoff:
	case scannable && r.scan == nil && (best == nil || ignored):
		r.startScan()
	case best == nil, pending:
	case r.now.Mono < o.progressAt.Mono+wait: // the origin's writer will probably push the records soon
	case r.cfg.Client && !o.refused && r.awaitsPush(best, o):
	case best.queuedBytes() >= maxQueuedBytes:
	default:
		claim, _ := r.verifiedClaim(best, o)
		o.pullPeer = best.id
		o.pullActiveAt = r.now
		o.pullEnd = claim
		best.pulled = grow(best.pulled, o.Index)
		best.pulled[o.Index] = true
		o.refused = false
		r.stats.Pulls++
		if o.Sealed == 0 && r.writerSession(o) == nil {
			r.wantPromptVectors()
		}
		r.queueOrigin(best, o)
		r.queueUintFrame(best, framePull, uint64(o.Index), o.applied+1)
	}
	return true
}

// awaitsPush reports whether a client should keep waiting for its node p to push the missing records of o, since a pull
// could have them sent twice. A timeout alone cannot decide that, because on a slow link records may be in flight for
// seconds. So the client sends a probe. Messages arrive in order, so if the answer comes and the node had nothing more
// to send, the records are not on their way.
func (r *Replica) awaitsPush(p *peer, o *origin) bool {
	// A new client is pushed nothing until its first scan is complete (see needsFirstScan), so it waits for that too.
	if r.now.Mono < o.progressAt.Mono+pullTimeout || r.scan != nil && !r.caughtUp {
		return true
	}
	if p.drainedAt > max(o.progressAt.Mono, o.pullActiveAt.Mono) {
		return false
	}

	p.makeRoomForProbe()
	r.maybeProbe(p, pullTimeout)
	return true
}
