package sim

import (
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// write is one simulated write request. It takes the path of node/write_commit.go and node/write_ack.go.
type write struct {
	by     string // name of the writing node
	record replication.Record
	began  time.Duration
	// wait is the level passed to the replica. At any level, the simulator tracks the write until a majority has it.
	wait replication.Wait

	need     replication.Dot                      // the write's own dot, or that of the record that covers it
	origin   replication.OriginID                 // the origin of that dot
	token    uint64                               // the journal write that it waits for
	barriers map[string][]replication.VectorEntry // by voter: its version vector when it acknowledged

	local  bool          // acknowledged as durable on the writing host, whose disk has not been lost since
	quorum bool          // acknowledged by a majority
	at     time.Duration // when that happened
	all    bool          // acknowledged by all voters
}

// stamped reports whether r is a block or an unblock, of which the later one wins.
func stamped(r *replication.Record) bool { return r[36] == 4 || r[36] == 5 }

// write starts a write request on h. It returns nil if h is down, paused or a client.
func (h *host) write(r replication.Record, lane replication.Lane) *write {
	w := h.w
	if !h.up || w.now < h.paused || h.client {
		return nil
	}

	// A block or unblock must be later than the stored one to take effect.
	held, dot, ok := h.store.Held(&r, h.now())
	if ok && stamped(&r) {
		p := parse(&r)
		p.Value = max(p.Value, parse(&held).Value+1)
		r = encode(p)
	}
	wr := &write{by: h.name, record: r, began: w.now, wait: replication.WaitSelf + replication.Wait(len(w.writes)%3)}
	w.writes = append(w.writes, wr)
	w.result.Writes++

	records := []replication.Record{r}
	apply := func() { h.awaitDisk(wr, h.apply(records, lane, wr.wait, false)) }
	switch {
	case ok && dot != 0 && join(&held, &r) == held && h.inVector(dot): // the stored record covers the write
		h.awaitDisk(wr, dot)
	case h.diskFails():
		w.result.Refused++
	case stamped(&r) && !w.large && w.broken != "unblock-before-fsync":
		// A block or unblock goes to disk before any peer sees it.
		h.enqueue(&batch{records: records, dots: []replication.Dot{0}, then: func(ok bool) {
			if ok {
				apply()
			}
		}})
		h.flush()
	default:
		apply()
	}
	return wr
}

// inVector reports whether the version vector covers d. A record above it may follow a gap that never closes.
func (h *host) inVector(d replication.Dot) bool {
	return h.core.Reached([]replication.VectorEntry{{Index: d.Index(), Number: d.Number()}}) ||
		h.w.broken == "covered-above-a-gap"
}

// reissue writes records again that have no valid dot.
func (h *host) reissue(records []replication.Record) {
	if !h.diskFails() {
		h.apply(records, replication.Bulk, replication.WaitSelf, true)
		h.startBackfill()
	}
}

// apply numbers records, merges them into the store, and hands them to the replica, which sends and journals them. It
// returns the last dot.
func (h *host) apply(
	records []replication.Record, lane replication.Lane, wait replication.Wait, renames bool,
) replication.Dot {
	if h.own[lane] == 0 {
		h.own[lane] = replication.MakeDot(h.newOrigin(lane), 0)
	}
	dot, now := h.own[lane], h.now()
	e := replication.Written{Index: dot.Index(), First: dot.Number() + 1, Records: records, Wait: wait}

	full := h.store.full
	h.store.full = false // a real node checks for room before it commits
	for i := range records {
		r := &records[i]
		dot++
		h.w.newContent(h.ids[dot.Index()], dot.Number(), r)
		h.store.defs[definition(r)] = true
		if m, err := h.store.Merge(r, dot, now, true); err == nil && m.Unnamed {
			e.Unnamed = append(e.Unnamed, *r)
		}
		if renames {
			h.store.rename(r, dot)
		}
	}
	h.store.full, h.own[lane] = full, dot

	h.step(e)
	return dot
}

// newOrigin starts an origin, and returns its index.
func (h *host) newOrigin(lane replication.Lane) uint32 {
	id := replication.MakeOrigin(h.rng.Uint64(), lane)
	if h.same[lane] != 0 {
		id, h.same[lane] = h.same[lane], 0
	} else if h.w.broken == "reuse-epoch" {
		id = replication.MakeOrigin(mix(99, h.id), lane)
	}

	index, err := h.core.NewOrigin(id)
	if err != nil && h.w.cloned() { // the replica has heard of the id
		id = replication.MakeOrigin(h.rng.Uint64(), lane)
		index, err = h.core.NewOrigin(id)
	}
	if err != nil {
		h.w.failf("%s: %v", h.name, err)
	}
	h.ids[index] = id
	return index
}

// awaitDisk makes wr wait until the record need is durable on h. If the disk fails, wr is never acknowledged.
func (h *host) awaitDisk(wr *write, need replication.Dot) {
	j := &h.journal
	wr.need, wr.origin, wr.token = need, h.ids[need.Index()], j.lastSent
	switch {
	case j.lastDurable == j.lastSent, h.core.Durable(need), h.w.broken == "local-before-fsync":
		h.confirm(wr)
	case !h.diskFails():
		j.waiters = append(j.waiters, wr)
		h.startBackfill()
		h.flush()
	}
}

// wakeWriters ends the wait for the journal writes up to token.
func (h *host) wakeWriters(token uint64, ok bool) {
	j := &h.journal
	for len(j.waiters) > 0 && j.waiters[0].token <= token {
		wr := j.waiters[0]
		j.waiters = j.waiters[1:]
		if ok {
			h.confirm(wr)
		}
	}
}

// confirm acknowledges wr as durable on h, and makes it wait for the voters.
func (h *host) confirm(wr *write) {
	if h.w.large {
		return
	}
	wr.local = true
	h.checkLocal(wr)
	if !h.receipt(wr) {
		h.waiters = append(h.waiters, wr)
		h.step(replication.Await{Dot: wr.need, For: wr.wait})
	}
}

// settle acknowledges the waiting writes that enough voters have confirmed.
func (h *host) settle() { h.waiters = slices.DeleteFunc(h.waiters, h.receipt) }

// receipt acknowledges wr at the levels that it has reached, and reports whether it is complete.
func (h *host) receipt(wr *write) bool {
	if len(h.voters.Names) == 0 || !h.core.Durable(wr.need) {
		return false
	}

	voting, confirmed := 0, h.core.Confirmed(wr.need.Index(), wr.need.Number())
	for _, name := range h.voters.Names {
		switch {
		case name == h.name && h.votes:
			voting++
		case slices.Contains(confirmed, name):
			if h.seen(wr, name) {
				voting++
			}
		case h.w.broken != "barrier-kept":
			delete(wr.barriers, name)
		}
	}

	if !wr.quorum && voting >= h.voters.Majority() {
		wr.quorum, wr.at = true, h.w.now
		h.w.result.Quorum++
		h.w.acked = append(h.w.acked, wr)
		h.checkHolders(wr, h.voters.Majority())
	}
	if voting == len(h.voters.Names) {
		wr.all = true
		h.checkHolders(wr, voting)
	}
	return wr.all || wr.quorum && wr.wait != replication.WaitAll
}

// seen reports whether h holds every record that the named node held when it acknowledged wr.
func (h *host) seen(wr *write, name string) bool {
	barrier, ok := wr.barriers[name]
	if !ok {
		if wr.barriers == nil {
			wr.barriers = make(map[string][]replication.VectorEntry)
		}
		barrier = h.core.Barrier([]string{name})
		wr.barriers[name] = barrier
	}
	return h.core.Reached(barrier)
}
