package replication

import (
	"slices"
)

type pull struct {
	index    uint32
	next, to uint64
}

// heard notes that a peer holds an origin up to a number.
func (r *Replica) heard(o *origin, number uint64) {
	if number <= o.applied || o.behind {
		return
	}
	o.behind, o.since = true, r.now
	r.behind = append(r.behind, o)
}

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
	p.pulls = slices.DeleteFunc(p.pulls, func(q pull) bool { return q.index == o.Index })
	p.pulls = append(p.pulls, pull{o.Index, from, o.applied})
	r.wake(p)
}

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

// below writes that the log of an origin begins above its floor.
func (w *writer) below(o *origin) {
	w.frame(frameBelow)
	w.fixed(uint64(o.ID))
	w.uint(o.floor)
	w.end()
}

// chase asks peers for records that this replica lacks.
func (r *Replica) chase() {
	if len(r.behind) == 0 || r.without("no-pull") {
		return
	}
	kept := r.behind[:0]
	for _, o := range r.behind {
		if o.behind = r.chaseOne(o); o.behind {
			kept = append(kept, o)
		}
	}
	clear(r.behind[len(kept):])
	r.behind = kept
}

// chaseOne asks for missing records of an origin, if it is time to. It reports whether a peer may still have more.
func (r *Replica) chaseOne(o *origin) bool {
	if r.reg.get(o.Index) != o {
		return false
	}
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
			scannable = true // only a scan can bring the records from this peer
			continue
		}
		if p.name == o.Node && !r.cfg.Client {
			direct = true
		}
		// The choice among the suitable peers is random. If possible it avoids the peer that was asked and did not answer.
		n++
		if best == nil || best.id == o.asked || p.id != o.asked && r.cfg.Random()%n == 0 {
			best = p
		}
	}
	wait := r.cfg.PullAfter
	switch {
	case behind > pullFew && direct:
		wait = pullTimeout
	case behind <= pullFew && !direct:
		wait = 0
	}
	pending := o.asked != 0 && r.now.Mono < o.askedAt.Mono+pullTimeout
	// A peer that claims to have the records in its log and sends none must not keep this replica from the others.
	ignored := o.asked != 0 && !pending && !o.refused && r.now.Mono >= o.since.Mono+pullPatience
	switch {
	case !more || o.own:
		return false
	case o.refused && r.now.Mono < o.refusedAt.Mono+refusedRetry:
	case scannable && r.scan == nil && (best == nil || ignored):
		r.startScan()
	case best == nil, pending:
	case r.now.Mono < o.since.Mono+wait: // the node of the origin will probably send the records soon
	case r.cfg.Client && !o.refused && r.now.Mono < o.since.Mono+pullTimeout: // the node that this client follows will probably send the records soon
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
		r.tell(best, framePull, uint64(o.Index), o.applied+1)
	}
	return true
}
