package replication

import "time"

// peer is the state of a session with another node or a client. Slices "by index" are indexed by local origin index.
type peer struct {
	id                  PeerID
	name                string
	authenticated       bool // the transport has authenticated name
	client              bool
	credential, address string      // of a client
	gotHello            bool        // the peer's hello frame has arrived
	incarnation         Incarnation // identifies the peer's data directory
	boot                uint64      // identifies the peer's process
	helloSent           bool        // our hello frame has been sent
	vectorSent          bool        // our first version vector has been sent
	gotVector           bool        // the peer's first version vector has arrived
	gossipPeer          *gossipPeer // nil until the peer has announced a key for its datagrams

	localIndex     []uint32            // maps the peer's origin indices to ours; 0: unknown here
	unknownOrigins map[uint64]OriginID // origins that a client named but are unknown here, by the client's index

	// applied and durable are, by index, the sequence numbers up to which the peer holds all records in memory and on
	// disk, as far as we know. They only rise, except that an entry of applied is lowered if the origin's writer says
	// that it has not written so many records.
	applied []uint64
	durable []uint64
	// pushedUpTo is, by index, the sequence number after which pushing continues. It runs ahead of applied by the
	// records in flight. It never moves back: a peer that has missed a record pulls it.
	pushedUpTo []uint64

	pulled          []bool          // by index: we have pulled this origin from the peer
	sentLogStart    []uint64        // by index: first sequence number in our log, as last sent to the peer
	logStart        []uint64        // by index: first sequence number in the peer's log, as it told us
	sentOrigins     []originSummary // by index: the origin's state as last sent
	sentDefinitions map[uint64]bool // ids of the definitions sent in this session
	pushVersion     uint64          // for a client: the Replica.changeCount up to which pushQueue is current
	pushQueue       []uint32        // for a client: origins that may have more records to send

	originFrames   []byte        // encoded origin definitions, which go first in the next message
	sendQueue      []byte        // small frames that wait for the next message
	pulls          []pullRequest // the peer's unfinished requests for records; at most one per origin
	fillPending    bool          // the host will call Fill again without another wake-up
	probesToAnswer []uint64      // ids of probes to answer after the next version vector
	queuedControls int           // number of queued control messages
	vectorDue      bool          // the version vector, or the rest of it, must be sent at once
	vectorSentAt   time.Duration // when the peer was last sent the version vector
	sentVersion    uint64        // Replica.changeCount when the peer was last sent the version vector

	batching      peerBatching
	acksOwed      []uint64      // by index: sequence number that the peer has asked us to fsync
	acksRequested []uint64      // by index: sequence number that we have asked the peer to fsync
	confirmedAt   time.Duration // when the peer last acknowledged records that we waited for
	slowUntil     time.Duration // the peer was slow, so fsync requests prefer other voters until this time

	votersHash     uint64 // hash of the peer's voter configuration
	sentVotersHash uint64 // hash of our voter configuration, as last sent
	isVoter        bool   // the peer votes under its configuration
	sentIsVoter    bool   // whether we vote, as last sent
	voters         Voters // the peer's full voter list; only a client stores it

	sentKeysVersion uint64 // Replica.keysVersion as last sent

	leaseRequest     leaseRequest // the peer's latest
	renewal          renewal      // likewise
	holder           *holder      // the lease that we have granted in this session, or nil
	miss             miss
	progress         map[*origin]*progress
	quiet, sentQuiet bool          // the peer, and this node as last sent, approves nothing: see [Replica.Quiet]
	holders          []holderID    // the nodes that hold the peer's lease
	sentHolders      []holderID    // those that hold ours, as last sent
	clients          int           // how many the peer has
	releaseProbe     uint64        // id of the probe that follows the release of our lease
	asked            bool          // it counts in Replica.askedClients
	announcedUntil   time.Duration // Replica.announceAt at the last frameHeld

	hasMore bool // the last message from the peer was full, so more is likely to follow
	// drainedAt is a time at which the peer had nothing more to send us. It is when we sent the latest probe that the
	// peer answered in a message with room to spare.
	drainedAt time.Duration

	reads     peerReads
	probes    []probe       // our version vector requests that have not yet advanced freshAsOf, oldest first
	freshAsOf time.Duration // this replica holds everything that the peer held at this time
	// catchUpTo is a version vector that the peer has reported, and catchUpHash identifies the peer's voter
	// configuration at that time. [CaughtUp] is emitted once all records in catchUpTo are durable here. catchUpHash is
	// 0 if no CaughtUp is pending.
	catchUpTo      []uint64
	catchUpHash    uint64
	caughtUpHash   uint64        // hash of the configuration for which CaughtUp was last emitted
	lastRequestID  uint64        // last id given to a probe, scan or comparison
	lastAnswerID   uint64        // id of the last probe that the peer has answered
	probeSentAt    time.Duration // when the last probe was sent
	tooManyOrigins bool          // the peer has named more origins of one node than the quota allows
	compareAt      time.Duration // on a node: when we last began anti-entropy; on a client: when to ask for it
	round          roundState
	lagSample      lagSample
	nextSampleAt   time.Duration // earliest time of the next lag sample

	servedScan      *servedScan   // scan that this replica sends to the peer
	scanPart        *scanPart     // key range that the peer is sending for our scan
	scanSent        uint64        // records that we have sent in the scan that we serve
	scanAcked       uint64        // how many of them the peer has acknowledged
	scanReceived    uint64        // records that we have received in the scan that the peer serves
	scanAckSent     uint64        // how many of them we have acknowledged
	busyUntil       time.Duration // until then, the peer is not asked to serve a scan
	scanRequestedAt time.Duration // when the peer was last asked to serve a key range

	minRTT      time.Duration // minimum rtt of the session, which is independent of load
	rtt         time.Duration // round-trip time of the last probe
	clockOffset int64         // the peer's wall clock minus ours, in milliseconds
	// The peer's expiry clock ([Now.Guarded]) in Unix milliseconds, and when the peer reported it.
	expiryClock   int64
	expiryClockAt time.Duration
	hasRTT        bool   // the round-trip time and the clock offset have been measured
	recordCount   uint64 // number of records that the peer holds
	lag           Lag
}

func (r *Replica) connect(e Connected) {
	if r.peers[e.Peer] != nil {
		return
	}

	// vectorSentAt and probeSentAt lie in the past, so that the first version vector and the first probe are due at
	// once.
	p := &peer{
		id:              e.Peer,
		name:            e.Name,
		authenticated:   e.Name != "",
		client:          e.Client,
		credential:      e.Credential,
		address:         e.Address,
		renewal:         unstatedRenewal,
		sentDefinitions: make(map[uint64]bool),
		vectorSentAt:    -time.Hour,
		probeSentAt:     -time.Hour,
	}
	r.peers[p.id] = p
	r.listPeer(p)
	r.wake(p)
}

// disconnect forgets a session, and cancels the scans, comparisons and pulls that depend on it.
func (r *Replica) disconnect(id PeerID) {
	p := r.peers[id]
	if p == nil {
		return
	}
	delete(r.peers, id)
	r.unlistPeer(p)

	if p.servedScan != nil {
		r.endServedScan(p)
	}
	r.forgetClientRead(p)
	r.setAsked(p, false)
	if p.scanPart != nil {
		r.unassignScanPart(p.scanPart)
	}
	if r.comparison != nil && r.comparison.peer == p {
		r.comparison = nil
	}
	if r.servedTree != nil && r.servedTree.peer == p {
		r.endServedComparison()
	}
	for _, o := range r.origins.byIndex {
		if o != nil && o.pullPeer == id {
			o.pullPeer = 0
		}
	}
	r.out.Views = true
	r.out.Acks = r.out.Acks || !p.client
}

// wake asks the host to call Fill for the peer.
func (r *Replica) wake(p *peer) {
	if !p.fillPending {
		p.fillPending = true
		r.out.Wake = append(r.out.Wake, p.id)
	}
}

func (r *Replica) wakeClients() {
	for _, p := range r.clientPeers.visit() {
		r.wake(p)
	}
}

// queuedBytes returns the size of the peer's send queue in bytes.
func (p *peer) queuedBytes() int { return len(p.originFrames) + len(p.sendQueue) }

// queue appends the frames that fn writes to the send queue. If the queue is full they are dropped, and a peer that
// needs them asks again.
func (p *peer) queue(fn func(*writer)) {
	if p.queuedBytes() < maxQueuedBytes {
		w := writer{b: p.sendQueue}
		fn(&w)
		p.sendQueue = w.b
	}
}

// queueFrame queues a frame whose content fn writes, unless the send queue is full, and wakes the session.
func (r *Replica) queueFrame(p *peer, t frameType, fn func(*writer)) {
	if p.queuedBytes() < maxQueuedBytes {
		w := writer{b: p.sendQueue}
		w.beginFrame(t)
		fn(&w)
		w.endFrame()
		p.sendQueue = w.b
	}
	r.wake(p)
}

// queueUintFrame is queueFrame for a frame that consists of uvarints.
func (r *Replica) queueUintFrame(p *peer, t frameType, numbers ...uint64) {
	r.queueFrame(p, t, func(w *writer) {
		for _, n := range numbers {
			w.uint(n)
		}
	})
}
