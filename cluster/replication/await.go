package replication

import (
	"cmp"
	"slices"
	"time"
)

// A node fsyncs records from other nodes within slowSync, so that many share one fsync (group commit). A write that
// waits for acknowledgements asks as many voters as it needs to fsync and answer at once. If one of them stays silent
// for slowSync, it asks all voters. These requests affect only latency: the acknowledgement itself is always the peer's
// durable version vector.
const (
	slowSync = 10 * time.Millisecond
	// lateFor is how long a voter stays last in line for fsync requests after it was slow to acknowledge.
	lateFor = time.Second
)

// Wait says whose acknowledgements a write waits for.
type Wait uint8

// Each level includes those before it.
const (
	WaitNobody Wait = iota
	WaitSelf
	WaitMajority
	WaitAll
)

// Await is the event that a write is waiting for the record Dot to become durable on the nodes that For names. Any node
// may have written the record.
type Await struct {
	Dot Dot
	For Wait
}

func (Await) event() {}

// awaited holds the highest sequence numbers of one origin that writes are waiting for.
type awaited struct {
	here          uint64 // a local or remote write waits for this number to be durable on this node
	majority, all uint64 // a majority, or all, of the voters have been asked to fsync up to these numbers
}

// wait is a pending quorum write for which only the nearest voters have been asked to fsync.
type wait struct {
	origin *origin
	number uint64
	at     time.Duration // when the voters were asked
	asked  []*peer
}

// await requests the fsyncs that a write at the given level needs for record number of o, here and on other voters.
func (r *Replica) await(o *origin, number uint64, level Wait) {
	if o == nil || level == WaitNobody {
		return
	}
	r.syncFor(o, number)

	a := &o.awaited
	switch {
	case level == WaitAll && number > a.all:
		a.all, a.majority = number, max(a.majority, number)
		r.askAll(o, number)
	case level == WaitMajority && number > a.majority:
		a.majority = number
		r.askNearest(o, number)
	}
}

// syncFor notes that a write waits for record number of o to be durable on this node. It requests an fsync if awaited
// records have arrived and are not durable yet. The record itself may still be on its way.
func (r *Replica) syncFor(o *origin, number uint64) {
	o.awaited.here = max(o.awaited.here, number)
	if o.durable < min(o.applied, o.awaited.here) {
		r.out.Sync = true
	}
}

// unconfirmed appends to list the connected voters that have not acknowledged record number of o. lacking is how many
// more acknowledgements a majority needs.
func (r *Replica) unconfirmed(list []*peer, o *origin, number uint64) (_ []*peer, lacking int) {
	lacking = r.voters.Majority() - int(bit(r.votes))
	for _, p := range r.order {
		switch {
		case !p.hello || p.client || !slices.Contains(r.voters.Names, p.name):
		case at(p.durable, o.Index) >= number && r.counts(p):
			lacking--
		default:
			list = append(list, p)
		}
	}
	return list, lacking
}

// counts reports whether the peer's acknowledgements count: it votes, and under the same configuration as this replica.
func (r *Replica) counts(p *peer) bool { return p.votes && p.hash == r.voters.Hash }

// askNearest requests an fsync from just enough voters for a majority, preferring those with the lowest latency.
func (r *Replica) askNearest(o *origin, number uint64) {
	var room [8]*peer
	list, lacking := r.unconfirmed(room[:0], o, number)
	if lacking <= 0 {
		return
	}

	list = slices.DeleteFunc(list, func(p *peer) bool { return !r.counts(p) || p.distance >= slowSync })
	if len(list) < lacking { // too few voters are near enough to answer within slowSync
		r.askAll(o, number)
		return
	}

	late := func(p *peer) byte { return bit(r.now.Mono < p.lateUntil) }
	slices.SortFunc(list, func(a, b *peer) int {
		// Latency is compared in whole milliseconds, so that nodes in one network pick the same voters and share
		// fsyncs.
		nearer := cmp.Compare(a.distance.Milliseconds(), b.distance.Milliseconds())
		return cmp.Or(cmp.Compare(late(a), late(b)), nearer, cmp.Compare(a.name, b.name))
	})

	for _, p := range list[:lacking] {
		r.ask(p, o, number)
	}
	r.waits = append(r.waits, wait{o, number, r.now.Mono, slices.Clone(list[:lacking])})
}

// askAll requests an fsync from every voter that has not acknowledged record number of o.
func (r *Replica) askAll(o *origin, number uint64) {
	list, _ := r.unconfirmed(nil, o, number)
	for _, p := range list {
		r.ask(p, o, number)
	}
}

// ask requests that p fsync and acknowledge record number of o, unless it has been asked already.
func (r *Replica) ask(p *peer, o *origin, number uint64) {
	if at(p.awaited, o.Index) < number {
		p.awaited = atLeast(p.awaited, o.Index, number)
		p.due = p.due || !o.own // for another node's record, send our vector so that the peer can pull it
		r.tellAwait(p, o, number)
	}
}

func (r *Replica) tellAwait(p *peer, o *origin, number uint64) {
	r.define(p, o)
	r.queueNumbers(p, frameAwait, uint64(o.Index), number)
}

// runWaits drops the quorum writes that a majority has acknowledged. For overdue ones it asks all voters to fsync.
func (r *Replica) runWaits() {
	var room [8]*peer
	n := 0
	for _, w := range r.waits {
		list, lacking := r.unconfirmed(room[:0], w.origin, w.number)
		if lacking > 0 && r.reg.get(w.origin.Index) == w.origin {
			late, next := w.late(list, r.now.Mono)
			if next > r.now.Mono {
				r.waitsAt = next
				break
			}
			if late != nil {
				late.lateUntil = r.now.Mono + lateFor
			}
			r.askAll(w.origin, w.number)
		}
		n++
	}
	r.waits = slices.Delete(r.waits, 0, n)
}

// late returns the asked voter that has been silent longest, and the time at which all voters must be asked. A voter
// that is still acknowledging earlier writes is merely busy, and more requests would add load to all nodes.
func (w *wait) late(unconfirmed []*peer, now time.Duration) (late *peer, at time.Duration) {
	at = now // the result if every asked voter has acknowledged or disconnected
	for _, p := range w.asked {
		if due := max(w.at, p.confirmedAt) + slowSync; slices.Contains(unconfirmed, p) && (late == nil || due < at) {
			late, at = p, due
		}
	}
	return late, at
}

// receiveAwait handles a peer's request to fsync a record and acknowledge it without delay.
func (r *Replica) receiveAwait(p *peer, f *reader) {
	o, number := p.origin(r, f.uint()), f.limited(MaxNumber)
	if o == nil || f.err != nil || p.client || r.cfg.Client {
		return
	}

	p.awaits = atLeast(p.awaits, o.Index, number)
	r.syncFor(o, number)
	if o.durable >= number {
		r.sendVectorNow(p)
	}
}

// confirm schedules the version vector, as an acknowledgement, for the peers that wait for records of o. It is called
// just before o.durable rises.
func (r *Replica) confirm(o *origin) {
	if o.awaited.here <= o.durable {
		return
	}
	for _, p := range r.order {
		if at(p.awaits, o.Index) > o.durable {
			r.sendVectorNow(p)
		}
	}
}

// syncAt returns when the oldest journal write without an fsync request is due for one. ok is false if there is none.
func (r *Replica) syncAt() (_ time.Duration, ok bool) {
	i, _ := slices.BinarySearchFunc(r.raises, r.synced+1, func(x raise, token uint64) int {
		return cmp.Compare(x.token, token)
	})
	if i == len(r.raises) {
		return 0, false
	}
	return r.raises[i].at + slowSync, true
}

// runSync asks the host for an fsync when one is due. During a scan it does not delay, because the replica itself is
// waiting for the disk.
func (r *Replica) runSync() {
	if due, ok := r.syncAt(); ok && (r.now.Mono >= due || r.scan != nil) || r.unsynced >= maxJournaled {
		r.out.Sync = true
	}
	if r.out.Sync {
		r.synced, r.unsynced = r.token, 0
	}
}
