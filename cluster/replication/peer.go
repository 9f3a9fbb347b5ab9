package replication

import (
	"cmp"
	"slices"
	"time"
)

// peer is the state of a session with another node or a client. Slices "by index" are indexed by local origin index.
type peer struct {
	id          PeerID
	name        string
	proved      bool // the transport has authenticated name
	client      bool
	hello       bool        // the peer's hello frame has arrived
	protocol    uint64      // the version in that frame
	incarnation Incarnation // of the peer's data directory
	helloSent   bool        // our hello frame has been sent
	vectorSent  bool        // our first version vector has been sent
	heard       bool        // the peer's first version vector has arrived
	signer      *signer     // nil until the peer has announced a key for its datagrams

	refs       []uint32            // maps the peer's origin indices to ours; 0: unknown here
	unknown    map[uint64]OriginID // origins that a client named but are unknown here, by the client's index
	applied    []uint64            // the peer's version vector, by index
	durable    []uint64
	cursor     []uint64     // by index: last sequence number sent
	asked      []bool       // by index: we have pulled this origin from the peer
	sentOldest []uint64     // by index: oldest number in our log, as last sent to the peer
	below      []uint64     // by index: oldest number in the peer's log, as it last told us
	defined    []definition // by index: the origin's state as last sent
	defs       map[uint64]bool
	pushed     uint64   // for a client: todo reflects all changes up to this Replica.version
	todo       []uint32 // for a client: origins that may have more records to send

	names    []byte // encoded origin definitions, which go first in the next message
	out      []byte // small frames that wait for the next message
	pulls    []pull
	woken    bool
	answers  []uint64 // ids of probes to answer after the next version vector
	controls int      // number of control messages in out
	due      bool     // the version vector, or the rest of it, must be sent at once
	vectorAt time.Duration
	version  uint64 // Replica.version when the peer was last sent the version vector

	pace        peerPace
	awaits      []uint64      // by index: the peer waits until this number is durable here
	awaited     []uint64      // by index: we have asked the peer to fsync up to this number
	confirmedAt time.Duration // when the peer last acknowledged records that we waited for
	lateUntil   time.Duration // until then other voters are asked first, because the peer was slow

	// hash and votes are the peer's voter configuration and whether it votes; sentHash and sentVotes are ours, as sent.
	hash, sentHash   uint64
	votes, sentVotes bool
	voters           Voters // the peer's full voter list; only a client stores it

	sentKeys  uint64 // Replica.keysVersion as last sent
	knowsKeys bool   // the peer understands frameKeys

	backlog bool          // the last message from the peer was full, so more is likely to follow
	drained time.Duration // when the latest probe was sent that the peer has answered without a backlog

	reads  peerReads
	probes []probe
	viewed time.Duration // this replica holds everything that the peer held at this time
	// catchUpTo is a version vector that the peer reported under the voter configuration with hash catchUpHash. Once
	// all its records are durable here, CaughtUp is emitted and caught is set to that hash. A hash of 0 means none.
	catchUpTo   []uint64
	catchUpHash uint64
	caught      uint64
	probeID     uint64
	answered    uint64 // id of the last probe that the peer has answered
	probeAt     time.Duration
	overflows   bool          // the peer has named more origins of one node than the quota allows
	compareAt   time.Duration // when anti-entropy with the peer last began; in a client, when to request it next
	member      roundState
	sample      sample
	sampleAt    time.Duration // earliest time of the next lag sample

	scan      *serving // scan that this replica sends to the peer
	part      *part    // key range that the peer is sending for our scan
	scanSent  uint64
	scanTaken uint64
	gotScan   uint64
	saidScan  uint64
	busyUntil time.Duration
	scanAt    time.Duration // when the peer was last asked to serve a key range

	distance time.Duration // minimum rtt of the session, which is independent of load
	rtt      time.Duration
	offset   int64 // the peer's wall clock minus ours, in milliseconds
	// The peer's expiry clock ([Now.Guarded]) in Unix milliseconds, and when the peer reported it.
	guarded   int64
	guardedAt time.Duration
	timed     bool
	records   uint64 // number of records that the peer holds
	counted   bool   // the peer has reported its record count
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

func (p *peer) waiting() int { return len(p.names) + len(p.out) }

// queue appends the frames that fn writes to the send queue. If the queue is full they are dropped, and a peer that
// needs them asks again.
func (p *peer) queue(fn func(*writer)) {
	if p.waiting() < maxOut {
		w := writer{b: p.out}
		fn(&w)
		p.out = w.b
	}
}

// queueFrame queues a frame whose content fn writes, unless the send queue is full, and wakes the session.
func (r *Replica) queueFrame(p *peer, t frameType, fn func(*writer)) {
	if p.waiting() < maxOut {
		w := writer{b: p.out}
		w.frame(t)
		fn(&w)
		w.end()
		p.out = w.b
	}
	r.wake(p)
}

// queueNumbers is queueFrame for a frame that consists of uvarints.
func (r *Replica) queueNumbers(p *peer, t frameType, numbers ...uint64) {
	r.queueFrame(p, t, func(w *writer) {
		for _, n := range numbers {
			w.uint(n)
		}
	})
}
