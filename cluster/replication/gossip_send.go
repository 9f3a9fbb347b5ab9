package replication

import (
	"slices"
	"time"
)

// A node gossips its urgent records in rounds. A round sends the records written since the previous round. Spare room
// is filled with older records that some peer has not acknowledged, which makes up for lost datagrams.
//
// Signing a datagram costs more CPU than sending a record in a session. So a node that writes often waits for its
// peers' version vectors, and gossips only what a session has failed to deliver. Such a node also needs gossip less,
// because TCP detects a lost segment sooner when more segments follow.
const (
	gossipDelay       = time.Millisecond   // delay after a write, so that signing does not hold up the sessions
	busyRate          = 30                 // datagrams per second above which a node is busy and gossips less
	stalledRate       = 100                // replaces busyRate while a session is missing or has stalled lately
	busyBurst         = 5                  // datagrams that may be sent in a burst before the rate applies
	busyDelay         = 2 * maxVectorDelay // interval between the rounds of a busy node
	maxRoundDatagrams = 64                 // most datagrams in a round; a larger round is not sent at all
)

// gossipState is the state of a node's outgoing gossip.
type gossipState struct {
	nextRoundAt  time.Duration // time of the next round, or 0 if none is scheduled
	origin       *origin       // the urgent origin that prevRoundEnd and sentUpTo refer to
	prevRoundEnd uint64        // the origin's last sequence number at the previous round
	sentUpTo     uint64        // records up to this sequence number were gossiped or have reached all peers
	serial       uint64        // serial number of the last datagram
	limiter      tokenBucket   // rate limit on datagrams; a node that exceeds it is busy
	busy         bool          // a write has exceeded the rate since the previous round

	// Until needSessionUntil, a node's signing key is dropped as soon as its session ends: see [ForgetSigners].
	needSessionUntil time.Duration
}

// scheduleGossip schedules a gossip round after a write to o. It also marks the node as busy if it writes too often to
// gossip every write.
func (r *Replica) scheduleGossip(o *origin) {
	g := &r.gossip
	if o != r.ownOrigins[Urgent] || len(r.gossipPeers) == 0 {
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
	if !r.batching.acceptsBatched {
		rate = stalledRate
	}
	allowed := g.limiter.take(1, busyBurst, rate, r.now.Mono)
	g.busy = g.busy || !allowed
}

// runGossip puts datagrams with this node's new urgent records into Outputs.Gossip, if a gossip round is due.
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
	g.limiter.tokens -= float64(max(len(r.out.Gossip)-1, 0)) // scheduleGossip has already charged the first datagram
	for _, d := range r.out.Gossip {
		g.serial++
		d.serial = g.serial
	}
}

// confirmedByAll returns the sequence number up to which all gossiping peers have reported the records of o. It is 0 if
// one of them has no session.
func (r *Replica) confirmedByAll(o *origin) uint64 {
	number := o.applied
	for _, s := range r.gossipPeers {
		if r.peers[s.session] == nil {
			return 0
		}
		number = min(number, entryAt(r.peers[s.session].applied, o.Index))
	}
	return number
}

// packDatagrams returns datagrams with all records of o whose sequence number is greater than sent. Spare room in the
// first datagram is filled with older records, back to floor+1. It returns nil if the new records need more than
// maxRoundDatagrams or are no longer all in the log.
func (r *Replica) packDatagrams(o *origin, floor, sent uint64) (list []*Datagram) {
	for last := o.applied; last > sent; last = list[0].firstSeq - 1 {
		d := r.packDatagram(o, floor, last)
		if len(d.records) == 0 || len(list) == maxRoundDatagrams {
			return nil
		}
		list = slices.Insert(list, 0, d)
	}
	return list
}

// packDatagram returns one datagram with as many consecutive records of o as fit. They end at sequence number last, and
// begin no earlier than floor+1.
func (r *Replica) packDatagram(o *origin, floor, last uint64) *Datagram {
	d := &Datagram{node: o.Node, origin: o.ID, firstSeq: last + 1, endsWrite: last == o.applied}
	var defined []uint64
	for room := maxDatagramBytes - datagramOverhead - len(o.Node); d.firstSeq > floor+1; d.firstSeq-- {
		record := o.readLog(d.firstSeq-1, 1)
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
		if definition != nil { // the store may have dropped the definition because its records are gone
			d.definitions = append(d.definitions, string(definition))
		}
	}
	return d
}
