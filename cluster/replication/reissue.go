package replication

import (
	"fmt"
	"slices"
	"time"
)

// pendingReissue is a record that has no valid dot (origin and sequence number) and is due to be reissued under a new
// one.
type pendingReissue struct {
	record Record
	due    time.Duration
	fenced bool // a clone of this node used the same dot, perhaps for another record
}

// queueReissue schedules a record to be written again under a new [Dot]. Several nodes may hold the same record, so the
// delay is random: usually one rewrites it first, and the others no longer need to.
func (r *Replica) queueReissue(rec *Record) {
	if len(r.reissueQueue) >= maxReissueQueue {
		r.reissueOverflow = true
		return
	}
	jitter := time.Duration(r.cfg.Random() % uint64(3*reissueDelay))
	r.reissueQueue = append(r.reissueQueue,
		pendingReissue{*rec, r.now.Mono + reissueDelay + jitter, r.reissuingFenced})
}

// runReissues asks the host to rewrite records that lack a valid dot (origin and sequence number), such as the
// result of merging two records, so that they replicate. It skips those that another node has rewritten meanwhile.
func (r *Replica) runReissues() {
	if r.cfg.Client {
		r.reissueQueue = r.reissueQueue[:0]
		return
	}

	// Continue searching the store for records without a valid dot, while the queue has room.
	if r.reissueSearching && len(r.reissueQueue) < maxReissueQueue/2 {
		next, more := r.store.Scan(r.reissueCursor, reissueScanBudget, r.now, r.needsReissue,
			func(rec *Record, _ Dot) bool {
				r.queueReissue(rec)
				return len(r.reissueQueue) < maxReissueQueue/2
			})
		r.reissueCursor = next
		r.reissueSearching = more
		if !more {
			r.reissueCursor = Key{}
		}
	}

	// A node stops voting when it detects a clone of itself (see fence). It votes again once all affected records have
	// new dots.
	if r.reissuingFenced && !r.reissueSearching && !r.reissueOverflow &&
		!slices.ContainsFunc(r.reissueQueue, func(u pendingReissue) bool { return u.fenced }) {
		r.reissuingFenced = false
		for _, p := range r.allPeers() {
			r.wake(p) // tell the peer that this replica votes again
		}
	}

	if len(r.reissueQueue) == 0 {
		if r.reissueOverflow {
			r.reissueOverflow = false
			r.reissueSearching = true
		}
		return
	}

	kept := r.reissueQueue[:0]
	for _, u := range r.reissueQueue {
		if r.now.Mono < u.due {
			kept = append(kept, u)
			continue
		}
		held, dot, ok := r.store.Held(&u.record, r.now)
		if !ok || !r.needsReissue(dot) {
			continue
		}
		r.out.Reissue = append(r.out.Reissue, held)
		r.stats.Reissued++
		// Keep the record queued and check it again later, in case the host fails to write it.
		kept = append(kept, pendingReissue{held, r.now.Mono + reissueRetry, u.fenced})
	}
	r.reissueQueue = kept
}

// needsReissue reports whether a record with dot d (origin and sequence number) must be rewritten under a new one. That
// is so if it was merged from two records and has no dot, if a clone of this node used the same dot, or if it follows
// lost records of its origin, so that no peer will ever pull it.
func (r *Replica) needsReissue(d Dot) bool {
	o := r.origins.get(d.Index())
	return d.Index() == 0 || o != nil && (o.Fenced || o.Partial && r.caughtUp && !o.own && d.Number() > o.applied)
}

// fence reacts to a peer that holds records under this node's current origins that this node never wrote: a clone (a
// copy of this node) is writing too. fence abandons these origins, and their records get new sequence numbers. The peer
// may be lying, so this is rate-limited per peer.
func (r *Replica) fence(p *peer) error {
	if !r.usageOf(p.name).fenceLimit.take(1, fenceBurst, 1/fenceEvery.Seconds(), r.now.Mono) {
		r.stats.Impostors++
		return fmt.Errorf("%w: of this node, again", ErrImpostor)
	}

	r.out.Fence = true

	// A sequence number may now stand for different records here and on the clone. So reset the version vector for all
	// current origins, and fetch them again like another node's. Step then closes all sessions, so that the peers
	// forget the old vector.
	for lane, o := range r.ownOrigins {
		if o != nil {
			o.Fenced = true
			o.own = false
			o.Sealed = max(1, o.applied)
			o.applied = 0
			o.durable = 0
			r.dropPendingEntries(o)
			r.log.forget(o)
			r.ownOrigins[lane] = nil
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
	}

	r.reissueSearching = true
	r.reissueCursor = Key{}
	r.reissuingFenced = true
	r.cloneDetected = true
	return nil
}

func (r *Replica) closeAllSessions(err error) {
	for _, p := range r.allPeers() {
		r.out.Close = append(r.out.Close, Closing{p.id, err})
		r.disconnect(p.id)
	}
}
