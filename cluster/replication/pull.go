package replication

import (
	"slices"
)

// pull is a peer's request for records from this replica's log.
type pull struct {
	index    uint32 // index of the origin
	next, to uint64 // first and last sequence number still to be sent
}

// heard notes that some peer holds the records of o up to number. If this replica has fewer, it queues o for a pull.
func (r *Replica) heard(o *origin, number uint64) {
	if number <= o.applied || o.behind {
		return
	}
	o.behind, o.since = true, r.now
	r.behind = append(r.behind, o)
}

// receivePull queues the records that a peer requests, or tells it that the log no longer has them.
func (r *Replica) receivePull(p *peer, f *reader) {
	o := p.origin(r, f.uint())
	from := f.limited(MaxNumber)
	if o == nil || f.err != nil || from == 0 || p.waiting() >= maxOut {
		return // the peer will ask again
	}

	if from <= o.floor {
		r.define(p, o)
		p.queue(func(w *writer) { w.below(o) })
		r.wake(p)
		return
	}
	if from > o.applied || len(p.pulls) >= 1024 {
		return
	}

	// An empty client is pushed nothing during its first scan (see needsFirstScan), but up to release 0.6 it then
	// pulls. Send it just one record. It is then no longer empty, so the rest is pushed, and not sent twice.
	to := o.applied
	if p.client && r.needsFirstScan(p) {
		to = from
	}
	p.pulls = slices.DeleteFunc(p.pulls, func(q pull) bool { return q.index == o.Index })
	p.pulls = append(p.pulls, pull{o.Index, from, to})
	r.wake(p)
}

// receiveBelow notes where the peer's log of an origin begins. Only a scan can fetch earlier records from that peer.
func (r *Replica) receiveBelow(p *peer, f *reader) {
	o := r.reg.byID[OriginID(f.fixed())]
	floor := f.limited(MaxNumber)
	if o == nil || f.err != nil {
		return
	}

	p.below = atLeast(p.below, o.Index, floor+1)
	if o.asked == p.id {
		o.asked = 0
	}
	p.applied = atLeast(p.applied, o.Index, floor)
	r.heard(o, floor)
}

// below writes a frameBelow, which tells the peer that records of o up to o.floor are gone from this replica's log.
func (w *writer) below(o *origin) {
	w.frame(frameBelow)
	w.fixed(uint64(o.ID))
	w.uint(o.floor)
	w.end()
}

// pullMissing requests records from peers for every origin in which this replica is behind.
func (r *Replica) pullMissing() {
	if len(r.behind) == 0 || r.without("no-pull") {
		return
	}

	kept := r.behind[:0]
	for _, o := range r.behind {
		o.behind = r.pullOrigin(o)
		if o.behind {
			kept = append(kept, o)
		}
	}
	clear(r.behind[len(kept):])
	r.behind = kept
}

// pullOrigin requests the missing records of o, by pull or by scan, if that is due. It reports whether a peer may still
// have more.
func (r *Replica) pullOrigin(o *origin) bool {
	if r.reg.get(o.Index) != o {
		return false
	}

	// Find a peer whose log has the missing records.
	var best *peer
	more, direct, scannable, n := false, false, false, uint64(0)
	behind := uint64(0)
	for _, p := range r.order {
		if !p.hello || p.client || at(p.applied, o.Index) <= o.applied {
			continue
		}
		claim, waits := r.claim(p, o)
		more = more || waits
		if claim <= o.applied {
			continue
		}

		more = true
		behind = max(behind, claim-o.applied)
		if at(p.below, o.Index) > o.applied+1 {
			scannable = true // this peer's log has evicted the records, so only a scan can fetch them
			continue
		}
		if p.name == o.Node && !r.cfg.Client {
			direct = true
		}

		// Pick a random suitable peer (reservoir sampling), avoiding the one that did not answer the last pull.
		n++
		if best == nil || best.id == o.asked || p.id != o.asked && r.cfg.Random()%n == 0 {
			best = p
		}
	}

	// Records that are already on their way should not be pulled too. That is likely if the writer is connected, and if
	// the gap is large.
	wait := r.cfg.PullAfter
	switch {
	case behind > pullFew && direct:
		wait = pullTimeout
	case behind <= pullFew && !direct:
		wait = 0
	}
	pending := o.asked != 0 && r.now.Mono < o.askedAt.Mono+pullTimeout
	// A peer that claims to have the records in its log but sends none must not block a scan from other peers.
	ignored := o.asked != 0 && !pending && !o.refused && r.now.Mono >= o.since.Mono+pullPatience

	// The empty cases are reasons to wait.
	switch {
	case !more || o.own:
		return false
	case o.refused && r.now.Mono < o.refusedAt.Mono+refusedRetry:
	case scannable && r.scan == nil && (best == nil || ignored):
		r.startScan()
	case best == nil, pending:
	case r.now.Mono < o.since.Mono+wait: // the origin's writer will probably push the records soon
	case r.cfg.Client && !o.refused && r.awaitsPush(best, o):
	case best.waiting() >= maxOut:
	default:
		claim, _ := r.claim(best, o)
		o.asked, o.askedAt, o.askedTo = best.id, r.now, claim
		best.asked = grow(best.asked, o.Index)
		best.asked[o.Index] = true
		o.refused = false
		r.stats.Pulls++
		if o.Sealed == 0 && r.owner(o) == nil {
			r.needRelay()
		}
		r.define(best, o)
		r.queueNumbers(best, framePull, uint64(o.Index), o.applied+1)
	}
	return true
}

// awaitsPush reports whether a client's node p may still deliver the missing records of o unasked, so that a pull would
// have them sent twice. Silence proves nothing, because on a slow link they may be in flight for seconds. But a session
// keeps its order: if the node has answered a later probe and had nothing else to send, they are not on their way.
func (r *Replica) awaitsPush(p *peer, o *origin) bool {
	if r.now.Mono < o.since.Mono+pullTimeout || r.scan != nil && !r.caughtUp { // see needsFirstScan
		return true
	}
	if p.drained > max(o.since.Mono, o.askedAt.Mono) {
		return false
	}

	// Make room for another probe. Answered probes are kept until their records arrive, so they may fill the list.
	if len(p.probes) == maxProbes && p.probes[maxProbes-1].answered {
		p.probes = p.probes[:maxProbes-1]
	}
	r.probe(p, pullTimeout)
	return true
}
