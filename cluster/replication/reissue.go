package replication

import (
	"fmt"
	"slices"
	"time"
)

// unnamed is a record that has no valid dot (origin and sequence number) and is due to be reissued under a new one.
type unnamed struct {
	record Record
	due    time.Duration
	clone  bool // a clone of this node used the same dot, perhaps for another record
}

// addUnnamed queues a record for a reissue. The delay is random, so that usually only one of the nodes that hold the
// record rewrites it.
func (r *Replica) addUnnamed(rec *Record) {
	if len(r.unnamed) >= maxUnnamed {
		r.lost = true
		return
	}
	jitter := time.Duration(r.cfg.Random() % uint64(3*r.cfg.ReissueAfter))
	r.unnamed = append(r.unnamed, unnamed{*rec, r.now.Mono + r.cfg.ReissueAfter + jitter, r.renaming})
}

// reissueUnnamed asks the host to rewrite records that lack a valid dot (origin and sequence number), such as the
// result of merging two records, so that they replicate. It skips those that another node has rewritten meanwhile.
func (r *Replica) reissueUnnamed() {
	if r.cfg.Client {
		r.unnamed = r.unnamed[:0]
		return
	}

	// Continue the search of the store for such records, while the queue has room.
	if r.searching && len(r.unnamed) < maxUnnamed/2 {
		next, more := r.store.Scan(r.searchAt, searchBudget, r.now, r.needsDot, func(rec *Record, _ Dot) bool {
			r.addUnnamed(rec)
			return len(r.unnamed) < maxUnnamed/2
		})
		r.searchAt, r.searching = next, more
		if !more {
			r.searchAt = Key{}
		}
	}

	// A fenced node votes again once all records of its fenced origins have new dots.
	if r.renaming && !r.searching && !r.lost &&
		!slices.ContainsFunc(r.unnamed, func(u unnamed) bool { return u.clone }) {
		r.renaming = false
		for _, p := range r.order {
			r.wake(p) // tell the peer that this replica votes again
		}
	}

	if len(r.unnamed) == 0 {
		if r.lost {
			r.lost, r.searching = false, true
		}
		return
	}

	kept := r.unnamed[:0]
	for _, u := range r.unnamed {
		if r.now.Mono < u.due {
			kept = append(kept, u)
			continue
		}
		held, dot, ok := r.store.Held(&u.record, r.now)
		if !ok || !r.needsDot(dot) {
			continue
		}
		r.out.Reissue = append(r.out.Reissue, held)
		r.stats.Reissued++
		kept = append(kept, unnamed{held, r.now.Mono + reissueRetry, u.clone}) // recheck in case the write fails
	}
	r.unnamed = kept
}

// needsDot reports whether a record with dot d (origin and sequence number) must be rewritten under a new one. That is
// so if it was merged from two records and has no dot, if a clone of this node used the same dot, or if it follows lost
// records of its origin, so that no peer will ever pull it.
func (r *Replica) needsDot(d Dot) bool {
	o := r.reg.get(d.Index())
	return d.Index() == 0 || o != nil && (o.Fenced || o.Partial && r.caughtUp && !o.own && d.Number() > o.applied)
}

// fence reacts to a peer that holds records under this node's current origins that this node never wrote: a clone (a
// copy of this node) is writing too. fence abandons these origins, and their records get new sequence numbers. The peer
// may be lying, so this is rate-limited per peer.
func (r *Replica) fence(p *peer) error {
	if !r.meter(p.name).fences.take(1, fenceBurst, 1/fenceEvery.Seconds(), r.now.Mono) && !r.without("fence-always") {
		r.stats.Impostors++
		return fmt.Errorf("%w: of this node, again", ErrImpostor)
	}

	r.out.Fence = true
	if r.without("ignore-fence") {
		return nil
	}

	// A sequence number may now stand for different records here and on the clone. So reset the version vector for all
	// current origins, and fetch them again like another node's. Step then closes all sessions, so that the peers
	// forget the old vector.
	for lane, o := range r.own {
		if o != nil {
			o.Fenced, o.own, o.Sealed, o.applied, o.durable = true, false, max(1, o.applied), 0, 0
			r.dropRaises(o)
			r.log.forget(o)
			r.own[lane] = nil
			r.out.Origins = append(r.out.Origins, o.Origin)
		}
	}

	r.searching, r.searchAt, r.renaming = true, Key{}, !r.without("fenced-votes")
	r.cloned = true
	return nil
}

func (r *Replica) closeAll(err error) {
	for len(r.order) > 0 {
		p := r.order[0]
		r.out.Close = append(r.out.Close, Closing{p.id, err})
		r.disconnect(p.id)
	}
}
