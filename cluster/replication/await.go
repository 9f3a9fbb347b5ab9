package replication

import (
	"cmp"
	"slices"
	"time"
)

// A node syncs the records of other nodes within slowSync, so that many share one sync. A write that waits for
// confirmations asks as many voters as it needs to sync at once, and to say so. If one is silent for slowSync, it
// asks all voters. The questions change only the time of a confirmation. What counts is still the durable vector.
const (
	slowSync = 10 * time.Millisecond
	// lateFor is how long a voter is the last choice after it has been slow.
	lateFor = time.Second
)

// Wait says whose confirmations a write waits for.
type Wait uint8

// Each level includes those before it.
const (
	WaitNobody Wait = iota
	WaitSelf
	WaitMajority
	WaitAll
)

// Await tells that a write waits until a dot is durable. The dot may be of any origin.
type Await struct {
	Dot Dot
	For Wait
}

func (Await) event() {}

// awaited is what the writes of this node and of its peers wait for in an origin.
type awaited struct {
	here          uint64 // somebody waits until this number is durable here
	majority, all uint64 // the voters have been asked up to these numbers
}

// wait is a write for which only some voters have been asked.
type wait struct {
	origin *origin
	number uint64
	at     time.Duration
	asked  []*peer
}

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

// syncFor notes that somebody waits until a number is durable here. The record may still be on its way.
func (r *Replica) syncFor(o *origin, number uint64) {
	o.awaited.here = max(o.awaited.here, number)
	if o.durable < min(o.applied, o.awaited.here) {
		r.out.Sync = true
	}
}

// unconfirmed appends the connected voters that have not confirmed a number. It also returns how many confirmations a
// majority lacks.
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

// counts reports whether the confirmations of a peer count at the moment.
func (r *Replica) counts(p *peer) bool { return p.votes && p.hash == r.voters.Hash }

// askNearest asks the voters that will probably complete the majority first.
func (r *Replica) askNearest(o *origin, number uint64) {
	var room [8]*peer
	list, lacking := r.unconfirmed(room[:0], o, number)
	if lacking <= 0 {
		return
	}
	list = slices.DeleteFunc(list, func(p *peer) bool { return !r.counts(p) || p.distance >= slowSync })
	if len(list) < lacking { // far voters cannot answer before all would be asked anyway
		r.askAll(o, number)
		return
	}
	late := func(p *peer) byte { return bit(r.now.Mono < p.lateUntil) }
	slices.SortFunc(list, func(a, b *peer) int {
		// In one network all nodes choose the same voters, so that their writes share syncs there.
		nearer := cmp.Compare(a.distance.Milliseconds(), b.distance.Milliseconds())
		return cmp.Or(cmp.Compare(late(a), late(b)), nearer, cmp.Compare(a.name, b.name))
	})
	for _, p := range list[:lacking] {
		r.ask(p, o, number)
	}
	r.waits = append(r.waits, wait{o, number, r.now.Mono, slices.Clone(list[:lacking])})
}

func (r *Replica) askAll(o *origin, number uint64) {
	list, _ := r.unconfirmed(nil, o, number)
	for _, p := range list {
		r.ask(p, o, number)
	}
}

func (r *Replica) ask(p *peer, o *origin, number uint64) {
	if at(p.awaited, o.Index) < number {
		p.awaited = atLeast(p.awaited, o.Index, number)
		p.due = p.due || !o.own // the peer may have to pull the record from here
		r.tellAwait(p, o, number)
	}
}

func (r *Replica) tellAwait(p *peer, o *origin, number uint64) {
	r.define(p, o)
	r.tell(p, frameAwait, uint64(o.Index), number)
}

// runWaits forgets the writes that have their majority, and asks all voters for those that have waited too long.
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

// late returns the asked voter that has been silent for longest, and when all voters must be asked. A voter that still
// confirms earlier writes is only busy, and more questions would make all nodes busier.
func (w *wait) late(unconfirmed []*peer, now time.Duration) (late *peer, at time.Duration) {
	at = now // if no asked voter is left
	for _, p := range w.asked {
		if due := max(w.at, p.confirmedAt) + slowSync; slices.Contains(unconfirmed, p) && (late == nil || due < at) {
			late, at = p, due
		}
	}
	return late, at
}

func (r *Replica) receiveAwait(p *peer, f *reader) {
	o, number := p.origin(r, f.uint()), f.limited(MaxNumber)
	if o == nil || f.err != nil || p.client || r.cfg.Client {
		return
	}
	p.awaits = atLeast(p.awaits, o.Index, number)
	r.syncFor(o, number)
	if o.durable >= number {
		r.hurry(p)
	}
}

// confirm sends the vector to the peers that wait for an origin. It is called just before the durable vector rises.
func (r *Replica) confirm(o *origin) {
	if o.awaited.here <= o.durable {
		return
	}
	for _, p := range r.order {
		if at(p.awaits, o.Index) > o.durable {
			r.hurry(p)
		}
	}
}

// syncAt returns when the host must sync the journal writes that nobody waits for. ok is false if there are none.
func (r *Replica) syncAt() (_ time.Duration, ok bool) {
	i, _ := slices.BinarySearchFunc(r.raises, r.synced+1, func(x raise, token uint64) int {
		return cmp.Compare(x.token, token)
	})
	if i == len(r.raises) {
		return 0, false
	}
	return r.raises[i].at + slowSync, true
}

// runSync tells the host to sync if it is time. A node that copies its peers waits for the disk itself.
func (r *Replica) runSync() {
	if due, ok := r.syncAt(); ok && (r.now.Mono >= due || r.scan != nil) || r.unsynced >= maxJournaled {
		r.out.Sync = true
	}
	if r.out.Sync {
		r.synced, r.unsynced = r.token, 0
	}
}
