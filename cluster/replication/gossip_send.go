package replication

import (
	"slices"
	"time"
)

// A node gossips its urgent records in rounds. A round sends what is new, preceded by as many unconfirmed records as
// fit, so each datagram makes up for lost ones.
//
// A signature costs more than replicating a record. So a busy node waits for its peers' version vectors, and gossips
// only if a session has failed to deliver. Its frequent messages also let TCP notice a lost segment early.
const (
	gossipDelay = time.Millisecond // head start of the sessions, with which gossip competes for the CPU
	busyRate    = 30               // signatures a second beyond which a node is busy
	stalledRate = 100              // replaces busyRate while a session is missing or has stalled lately
	busyBurst   = 5                // signatures in a burst
	busyDelay   = 2 * slowVector   // between the rounds of a busy node
	maxRound    = 64               // datagrams; a larger round is not sent
)

// gossiping is the sender's state.
type gossiping struct {
	due    time.Duration // time of the next round; 0: none
	origin *origin
	seen   uint64      // last record that existed at the previous round
	sent   uint64      // last record that was gossiped or need not be
	serial uint64      // of the last datagram
	rate   tokenBucket // of the signatures that gossiping each write at once would take
	busy   bool        // a write has exceeded the rate since the previous round

	strictUntil time.Duration // see [ForgetSigners]
}

// scheduleGossip is called after a write to o.
func (r *Replica) scheduleGossip(o *origin) {
	g := &r.gossiping
	if o != r.own[Urgent] || len(r.signers) == 0 {
		return
	}
	if o != g.origin {
		g.origin, g.seen, g.sent = o, 0, 0
	}
	if g.due == 0 {
		g.due = r.now.Mono + gossipDelay
	}

	rate := float64(busyRate)
	if !r.pacing.patient {
		rate = stalledRate
	}
	allowed := g.rate.take(1, busyBurst, rate, r.now.Mono)
	g.busy = g.busy || !allowed
}

// runGossip runs a round if one is due.
func (r *Replica) runGossip() {
	g, o := &r.gossiping, r.gossiping.origin
	if g.due == 0 || r.now.Mono < g.due {
		return
	}
	g.due = 0
	if o.Fenced {
		return
	}
	overdue, confirmed := g.seen, r.confirmedByAll(o)
	g.seen, g.sent = o.applied, max(g.sent, confirmed)
	if g.busy {
		g.busy, g.due = false, r.now.Mono+busyDelay
		if g.sent >= overdue {
			return
		}
	}
	r.out.Gossip = r.datagrams(o, max(confirmed, o.floor), g.sent)
	g.sent = o.applied
	g.rate.left -= float64(max(len(r.out.Gossip)-1, 0)) // a write has paid for the first
	for _, d := range r.out.Gossip {
		g.serial++
		d.serial = g.serial
	}
}

// confirmedByAll returns the number up to which all nodes that take gossip are known to hold o.
func (r *Replica) confirmedByAll(o *origin) uint64 {
	number := o.applied
	for _, s := range r.signers {
		if r.peers[s.session] == nil {
			return 0
		}
		number = min(number, at(r.peers[s.session].applied, o.Index))
	}
	return number
}

// datagrams returns the records of o after sent, and fills up the first datagram with those after floor. It returns nil
// if they do not fit into a round.
func (r *Replica) datagrams(o *origin, floor, sent uint64) (list []*Datagram) {
	for last := o.applied; last > sent; last = list[0].first - 1 {
		d := r.datagram(o, floor, last)
		if len(d.records) == 0 || len(list) == maxRound {
			return nil
		}
		list = slices.Insert(list, 0, d)
	}
	return list
}

// datagram returns as many of the records after floor as fit, ending with last.
func (r *Replica) datagram(o *origin, floor, last uint64) *Datagram {
	d := &Datagram{node: o.Node, origin: o.ID, first: last + 1, final: last == o.applied}
	var defined []uint64
	for room := maxDatagram - datagramOverhead - len(o.Node); d.first > floor+1; d.first-- {
		record := o.read(d.first-1, 1)
		var definition []byte
		if id := r.cfg.DefinitionID((*Record)(record)); !slices.Contains(defined, id) {
			defined, definition = append(defined, id), r.store.Definition(id)
			room -= 2 + len(definition)
		}
		room -= RecordSize
		if room < 0 {
			break
		}
		d.records = slices.Insert(d.records, 0, record...)
		if definition != nil { // nil if it was evicted with its records
			d.definitions = append(d.definitions, string(definition))
		}
	}
	return d
}
