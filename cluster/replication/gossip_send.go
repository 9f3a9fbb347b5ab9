package replication

import (
	"slices"
	"time"
)

// A node gossips its urgent records in rounds. A round sends what is new, preceded by as many unconfirmed records as
// fit, so each datagram makes up for lost ones.
//
// Signing a datagram costs more CPU than sending a record in a session. So a node that writes often waits for its
// peers' version vectors, and gossips only what a session has failed to deliver. Such a node also needs gossip less,
// because TCP detects a lost segment sooner when more segments follow.
const (
	gossipDelay       = time.Millisecond   // delay after a write, so that signing does not hold up the sessions
	busyRate          = 30                 // signatures a second beyond which a node is busy
	stalledRate       = 100                // replaces busyRate while a session is missing or has stalled lately
	busyBurst         = 5                  // signatures in a burst
	busyDelay         = 2 * maxVectorDelay // interval between the rounds of a busy node
	maxRoundDatagrams = 64                 // most datagrams in a round; a larger round is not sent at all
)

// gossipState is the state of a node's outgoing gossip.
type gossipState struct {
	nextRoundAt  time.Duration // time of the next round; 0: none
	origin       *origin       // the urgent origin that prevRoundEnd and sentUpTo refer to
	prevRoundEnd uint64        // the origin's last sequence number at the previous round
	sentUpTo     uint64        // records up to this number need no further round
	serial       uint64        // serial number of the last datagram
	limiter      tokenBucket   // detects a busy node: each write and each extra datagram takes a token
	busy         bool          // a write has exceeded the rate since the previous round

	needSessionUntil time.Duration // until then, signing keys end with their sessions: see [ForgetSigners]
}

// scheduleGossip schedules a round after a write to o, and notes whether the node is busy.
func (r *Replica) scheduleGossip(o *origin) {
	g := &r.gossip
	if o != r.ownOrigins[Urgent] || len(r.signers) == 0 {
		return
	}

	if o != g.origin {
		g.origin = o
		g.prevRoundEnd = 0
		g.sentUpTo = 0
	}
	if g.nextRoundAt == 0 {
		g.nextRoundAt = r.now.Mono + gossipDelay
	}

	rate := float64(busyRate)
	if !r.pacing.acceptsBatched {
		rate = stalledRate
	}
	allowed := g.limiter.take(1, busyBurst, rate, r.now.Mono)
	g.busy = g.busy || !allowed
}

// runGossip runs a round if one is due.
func (r *Replica) runGossip() {
	g := &r.gossip
	o := r.gossip.origin
	if g.nextRoundAt == 0 || r.now.Mono < g.nextRoundAt {
		return
	}
	g.nextRoundAt = 0
	if o.Fenced {
		return
	}

	// Records that all peers have reported need no gossip. A busy node sends a round only if some peer still lacks a
	// record that already existed at the previous round.
	prevEnd := g.prevRoundEnd
	confirmed := r.confirmedByAll(o)
	g.prevRoundEnd = o.applied
	g.sentUpTo = max(g.sentUpTo, confirmed)
	if g.busy {
		g.busy = false
		g.nextRoundAt = r.now.Mono + busyDelay
		if g.sentUpTo >= prevEnd {
			return
		}
	}

	r.out.Gossip = r.packDatagrams(o, max(confirmed, o.logFloor), g.sentUpTo)
	g.sentUpTo = o.applied
	g.limiter.tokens -= float64(max(len(r.out.Gossip)-1, 0)) // scheduleGossip took the token for the first datagram
	for _, d := range r.out.Gossip {
		g.serial++
		d.serial = g.serial
	}
}

// confirmedByAll returns the sequence number up to which all gossiping peers have reported the records of o. It is 0 if
// one of them has no session.
func (r *Replica) confirmedByAll(o *origin) uint64 {
	number := o.applied
	for _, s := range r.signers {
		if r.peers[s.session] == nil {
			return 0
		}
		number = min(number, entryAt(r.peers[s.session].applied, o.Index))
	}
	return number
}

// packDatagrams packs the records of o numbered above sent into datagrams. Spare room in the first one repeats earlier
// records numbered above floor. It returns nil if the records do not fit into one round.
func (r *Replica) packDatagrams(o *origin, floor, sent uint64) (list []*Datagram) {
	for last := o.applied; last > sent; last = list[0].first - 1 {
		d := r.packDatagram(o, floor, last)
		if len(d.records) == 0 || len(list) == maxRoundDatagrams {
			return nil
		}
		list = slices.Insert(list, 0, d)
	}
	return list
}

// packDatagram packs records of o into one datagram, going back from number last until it is full or reaches floor.
func (r *Replica) packDatagram(o *origin, floor, last uint64) *Datagram {
	d := &Datagram{node: o.Node, origin: o.ID, first: last + 1, final: last == o.applied}
	var defined []uint64
	for room := maxDatagram - datagramOverhead - len(o.Node); d.first > floor+1; d.first-- {
		record := o.readLog(d.first-1, 1)
		var definition []byte
		if id := r.cfg.DefinitionID((*Record)(record)); !slices.Contains(defined, id) {
			defined = append(defined, id)
			definition = r.store.Definition(id)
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
