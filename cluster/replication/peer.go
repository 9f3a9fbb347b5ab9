package replication

import (
	"cmp"
	"slices"
	"time"
)

// peer is the other side of a session.
type peer struct {
	id          PeerID
	name        string
	proved      bool // the name comes from the session, not from the peer
	client      bool
	hello       bool        // the hello of the peer has arrived
	incarnation Incarnation // of the peer's data directory
	helped      bool        // our hello has been sent
	said        bool        // our vector has been sent
	heard       bool        // the peer's vector has arrived

	refs    []uint32            // from the peer's index of an origin to the index here; 0: the origin is not known here
	unknown map[uint64]OriginID // origins that a client has named and that are not known here, by the client's index
	applied []uint64            // the peer's vector, by index
	durable []uint64
	cursor  []uint64 // last number that has been sent, by index
	asked   []bool   // by index: the peer was asked for records of this origin, which another node has written
	told    []uint64 // by index: floor + 1 of the last frameBelow that was sent
	below   []uint64 // by index: floor + 1 of the last frameBelow that came; the peer's log begins above the floor
	defined []told   // what the peer has been told about origins, by index
	defs    map[uint64]bool
	pushed  uint64   // for a client: version up to which todo has the changed origins
	todo    []uint32 // for a client: origins that may have more records to send

	names    []byte // definitions of origins, which go first in the next message
	out      []byte // small frames that wait for the next message
	pulls    []pull
	woken    bool
	answers  []uint64 // probes to answer after the next vector
	controls int      // number of control messages in out
	due      bool     // a vector, or the rest of one, must be sent at once
	vectorAt time.Duration
	version  uint64 // version of the vector that the peer was last sent

	pace        peerPace
	awaits      []uint64      // by index: the peer waits until this number is durable here
	awaited     []uint64      // by index: the peer was told that this replica waits for this number
	confirmedAt time.Duration // when the peer last confirmed records that this replica waited for
	lateUntil   time.Duration // the peer was slow to confirm, so other voters are asked first

	// The voters under which the peer acknowledges and answers, and what it was told about ours.
	hash, toldHash   uint64
	votes, toldVotes bool
	voters           Voters // the whole list of the peer; only a client keeps it

	toldKeys  uint64 // version of our keys that the peer was last sent
	knowsKeys bool   // the peer understands frameKeys

	reads  peerReads
	probes []probe
	viewed time.Duration // this replica holds everything that the peer held at this time
	// level is what the peer held when it followed the voters with levelHash. It is kept until all of that is durable here. Then caught gets the hash. A hash
	// of 0 means none.
	level     []uint64
	levelHash uint64
	caught    uint64
	probeID   uint64
	answered  uint64 // last probe that the peer has answered
	probeAt   time.Duration
	overflows bool          // the peer has named more origins of one node than are accepted
	compareAt time.Duration // when a comparison with the peer last began; in a client: when to ask for the next
	member    member
	sample    sample
	sampleAt  time.Duration // earliest time of the next sample

	scan      *serving // scan that this replica sends to the peer
	part      *part    // part of a scan that the peer sends
	scanSent  uint64
	scanTaken uint64
	gotScan   uint64
	saidScan  uint64
	busyUntil time.Duration
	scanAt    time.Duration // when the peer was last asked for a part

	distance time.Duration // the shortest rtt of the session, which load does not change
	rtt      time.Duration
	offset   int64 // of the peer's wall clock, in milliseconds
	// The guarded time of the peer in Unix milliseconds, and when the peer reported it.
	guarded   int64
	guardedAt time.Duration
	timed     bool
	records   uint64 // number of records that the peer holds
	counted   bool   // the peer has reported records
	lag       Lag
}

func (r *Replica) connect(e Connected) {
	if r.peers[e.Peer] != nil {
		return
	}
	p := &peer{id: e.Peer, name: e.Name, proved: e.Name != "", client: e.Client, defs: make(map[uint64]bool), vectorAt: -time.Hour, probeAt: -time.Hour}
	r.peers[p.id] = p
	i, _ := slices.BinarySearchFunc(r.order, p.id, func(p *peer, id PeerID) int { return cmp.Compare(p.id, id) })
	r.order = slices.Insert(r.order, i, p)
	r.wake(p)
}

func (r *Replica) disconnect(id PeerID) {
	p := r.peers[id]
	if p == nil {
		return
	}
	delete(r.peers, id)
	r.order = slices.DeleteFunc(r.order, func(q *peer) bool { return q == p })
	if p.scan != nil {
		r.serving--
	}
	if p.part != nil {
		r.release(p.part)
	}
	if r.comparison != nil && r.comparison.peer == p {
		r.comparison = nil
	}
	if r.served != nil && r.served.peer == p {
		r.endServed()
	}
	for _, o := range r.reg.list {
		if o != nil && o.asked == id {
			o.asked = 0
		}
	}
	r.out.Views = true
}

func (r *Replica) wake(p *peer) {
	if !p.woken {
		p.woken = true
		r.out.Wake = append(r.out.Wake, p.id)
	}
}

func (r *Replica) wakeClients() {
	for _, p := range r.order {
		if p.client {
			r.wake(p)
		}
	}
}

// waiting returns the number of queued bytes.
func (p *peer) waiting() int { return len(p.names) + len(p.out) }

// queue adds small frames to the queue. Frames that do not fit are dropped, because a peer that needs them asks again.
func (p *peer) queue(fn func(*writer)) {
	if p.waiting() < maxOut {
		w := writer{b: p.out}
		fn(&w)
		p.out = w.b
	}
}

// say queues a frame and wakes the session.
func (r *Replica) say(p *peer, t frameType, fn func(*writer)) {
	if p.waiting() < maxOut {
		w := writer{b: p.out}
		w.frame(t)
		fn(&w)
		w.end()
		p.out = w.b
	}
	r.wake(p)
}

// tell queues a frame that consists of numbers.
func (r *Replica) tell(p *peer, t frameType, numbers ...uint64) {
	r.say(p, t, func(w *writer) {
		for _, n := range numbers {
			w.uint(n)
		}
	})
}
