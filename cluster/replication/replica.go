package replication

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Limits and intervals that need no configuration.
const (
	pullTimeout         = 250 * time.Millisecond // wait for a pull's answer before asking another peer
	scanFallbackDelay   = 2 * time.Second        // time without progress by pulls before a scan is tried too
	smallGapRecords     = 4096                   // a gap of more records than this is pulled only after a delay
	refusalBackoff      = time.Second            // pause after the store has refused a record
	originSweepInterval = time.Minute            // interval between searches for expired origins
	forgetAfterSeconds  = 2 * 60 * 60            // seconds from an origin's last record deadline until it is forgotten
	probeTimeout        = 10 * time.Second       // time after which an unanswered probe is given up
	maxProbes           = 8                      // most outstanding probes per peer
	maxReissueQueue     = 1 << 14                // most records that wait to be rewritten with a new Dot
	reissueRetry        = 2 * time.Second        // wait before asking the host again to reissue a record
	maxQueuedBytes      = 384 << 10              // most bytes of small frames queued for one peer
	maxOriginBytes      = 256 << 10              // most bytes of origin definitions in one message
	maxScanNewOrigins   = 256                    // most new origins that the reply to a scan request may define
	recordsPerFrame     = 1024                   // most records from the log in one frame
	reissueScanBudget   = 20_000                 // records examined per step when searching for any to reissue
	scanBudget          = 100_000                // most stored records examined to build one message of a scan
	scanAcceptTimeout   = 5 * time.Second        // how long a peer may take to accept a scan request
	maxJournalBatch     = 4096                   // records after which a new journal write is begun
	maxVoters           = 256
	maxPendingVectors   = 4096     // most entries in Replica.pendingVectors
	maxUnknownOrigins   = 1024     // most unknown origins remembered for one client
	maxControls         = 256      // most SendControl messages in one message to or from a peer
	scanWindow          = 32_768   // flow-control window of a scan, in records
	scanFrameRecords    = 512      // scanned records in one frame
	targetMessageSize   = 64 << 10 // approximate size of a message
	parallelScanParts   = 8        // key ranges of a scan that is split among several peers
)

// Replica is the replication state machine of one node or client. See the package comment.
type Replica struct {
	cfg   Config
	store Store
	now   Now     // time of the current call of Step or Fill
	out   Outputs // result of the current step

	origins    originRegistry
	ownOrigins [lanes]*origin // by lane: the origin that this process writes to; nil until NewOrigin
	log        memLog

	// These fields track which entries of the version vector have changed, so that a peer is sent only those.
	changeCount   uint64       // number of changes so far
	entryVersions []uint64     // by origin index: the value of changeCount after the entry's last change
	changedBuf    []uint32     // buffer for the result of changedSince
	recentChanges [1024]uint32 // ring buffer, indexed by changeCount: the index of the origin that changed

	// A node may have thousands of clients, and each of them causes steps. So the tasks that run in every step look
	// only at nodePeers. The lists are sorted by id, for deterministic iteration.
	peers       map[PeerID]*peer
	nodePeers   []*peer
	clientPeers clientList

	laggingOrigins []*origin       // origins in which some peer is ahead of this replica; no duplicates
	lastJournalSeq uint64          // sequence number (JournalWrite.Token) of the latest journal write
	pendingVectors []pendingVector // version vector entries that wait for an fsync, oldest first

	// Records without a valid [Dot] do not replicate, so they are queued and then written again (see reissue.go).
	reissueQueue     []pendingReissue
	reissueOverflow  bool // the queue overflowed, so the store must be searched for the rest
	reissueCursor    Key  // key at which the search for records to reissue continues
	reissueSearching bool // the store is being searched for records to reissue
	// reissuingFenced is true while records are being rewritten because a clone of this node used their sequence
	// numbers. The version vector does not cover them meanwhile, so this replica does not vote.
	reissuingFenced bool

	gossip      gossipState
	gossipPeers []*gossipPeer // nodes whose datagrams are accepted; at most one entry per node

	batching         vectorBatching
	quorumWaits      []quorumWait  // pending quorum writes, oldest first
	waitDeadline     time.Duration // when the oldest of quorumWaits falls back to asking all voters
	syncRequestedSeq uint64        // sequence number of the last journal write that the host was told to fsync
	unsyncedRecords  int           // records journaled since the last fsync request

	scan *scan // the scan that this replica is receiving, or nil
	// firstScanDone is true after the first complete scan. Only that scan may be split among several peers. A split
	// scan raises the version vector just to the minimum of those peers' vectors, so if every scan were split, one peer
	// that withholds records could keep this replica behind forever.
	firstScanDone bool

	scanningPeers   []*peer       // the peers to which this replica is sending a scan, sorted by id
	scheduleScansAt time.Duration // until then, scheduleServedScans has nothing to do

	keyDescription []byte // description of the fingerprint keys: see [SetKeys]
	keysVersion    uint64 // number of changes of keyDescription; 0: there are no keys to send

	voters          Voters
	isVoter         bool
	freshAsOfByNode map[string]time.Duration // by node name: the time as of which we hold all of its data
	reads           quorumReads
	caughtUp        bool // this replica has caught up with some peer since it started
	priorFreshness  priorFreshness

	lease        lease
	grants       grants
	awaited      []*origin     // those of which a confirmation has recently been wanted
	askedClients int           // see [Replica.Confirming]
	leaseDue     time.Duration // when leases next need a step
	quietUntil   time.Duration // see [Replica.Quiet]
	wasQuiet     bool          // in the last step
	announceAt   time.Duration // the earliest time of the next frameHeld
	heldAt       time.Duration // when a frameHeld last arrived

	// The following fields are the state of anti-entropy (antientropy.go), and buffers that scans use too.
	clientRounds  clientRounds
	comparison    *comparison              // the comparison that this replica drives, or nil
	lastEqualAt   map[string]time.Duration // by peer name: when a comparison last found no difference
	servedTree    *merkleTree              // Merkle tree of the comparison that a peer drives, or nil
	spareTree     *merkleTree              // Merkle tree of an earlier comparison, for reuse
	entryBuf      []byte                   // buffer for records with their dots, used within one step
	prefetchKeys  [MaxRun]Key              // buffer for the argument of Store.Ahead
	nextCompareAt time.Duration            // when the next comparison is due

	inTick        bool          // the event of this step is a Tick
	cloneDetected bool          // this step has found that another node writes under this node's name
	originSweepAt time.Duration // when to look for expired origins next
	startedAt     time.Duration // time of the first step: see WritePause
	usageByNode   map[string]*quotaUsage
	recount       *recountState // the running count of live records for the quotas, or nil
	recountedAt   time.Duration // when a recount last began or ended
	usageCheckAt  time.Duration // when recountIfNearQuota next checks the quota usage
	stats         Stats
}

// New returns a replica that resumes from the origins and the version vector that an earlier run left on disk. It fails
// if cfg or the origins are invalid.
func New(cfg Config, store Store, origins []Origin, vector []VectorEntry) (*Replica, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	r := &Replica{
		cfg:              cfg,
		store:            store,
		origins:          newRegistry(),
		peers:            make(map[PeerID]*peer),
		freshAsOfByNode:  make(map[string]time.Duration),
		lastEqualAt:      make(map[string]time.Duration),
		usageByNode:      make(map[string]*quotaUsage),
		log:              memLog{limit: cfg.LogBytes},
		reissueSearching: !cfg.Client,
		priorFreshness:   priorFreshness{never, never},
		reads:            quorumReads{answered: make(map[string]uint64)},
		lease:            newLease(&cfg),
		grants:           newGrants(),
		leaseDue:         math.MaxInt64,
		quietUntil:       cfg.QuietUntil,
		heldAt:           never,
	}

	// Origins keep their indices, because the dots in the store refer to them.
	for _, o := range origins {
		if o.Index == 0 || o.Index >= 1<<24 || o.ID == 0 || r.origins.byID[o.ID] != nil ||
			r.origins.get(o.Index) != nil {
			return nil, errors.New("replication: an origin stands twice or has no index")
		}
		if r.origins.add(o) == nil {
			return nil, fmt.Errorf("replication: more than %d origins", MaxOrigins)
		}
	}
	for i := 1; i < len(r.origins.byIndex); i++ {
		if r.origins.byIndex[i] == nil {
			r.origins.free = append(r.origins.free, uint32(i))
		}
	}

	// This node will never again write to the origins of its earlier runs, so mark them as ended (sealed). Skip those
	// that may lack records here, because their final sequence number is unknown.
	for _, o := range r.origins.byIndex {
		if o != nil && o.Node == cfg.Name && o.Sealed == 0 && !o.mayLackRecords() && !cfg.Client {
			o.Sealed = 1 // the loop over vector below raises this to the real final sequence number
		}
	}

	if !cfg.Client {
		r.startRecount()
		r.reissuingFenced = slices.ContainsFunc(origins, func(o Origin) bool { return o.Fenced })
	}

	// Restore the version vector. The records that it covers are all durable, and the in-memory log starts empty.
	for _, v := range vector {
		if o := r.origins.get(v.Index); o != nil {
			o.applied = v.Number
			o.durable = v.Number
			o.logFloor = v.Number
			if o.Node == cfg.Name && !cfg.Client {
				o.Sealed = max(o.Sealed, v.Number)
			}
			r.markChangedNow(o)
		}
	}
	return r, nil
}

// Step handles an event and returns requests to the host, valid until the next step. now.Mono must not decrease.
func (r *Replica) Step(now Now, e Event) *Outputs {
	r.out.reset()
	r.now = now
	r.startedAt = cmp.Or(r.startedAt, now.Mono)
	_, r.inTick = e.(Tick)
	r.dropGossipPeers(r.gossipPeerExpired)
	r.noteOwnDelay()

	switch e := e.(type) {
	case Connected:
		r.connect(e)
	case Disconnected:
		r.disconnect(e.Peer)
	case Received:
		if p := r.peers[e.Peer]; p != nil {
			if err := r.receive(p, e.Message); err != nil {
				r.out.Close = append(r.out.Close, Closing{p.id, err})
				r.disconnect(p.id)
			}
		}
	case Written:
		r.handleWritten(e)
	case Gossiped:
		r.handleDatagram(e.Datagram)
	case ForgetSigners:
		r.gossip.needSessionUntil = now.Mono + gossipPeerTTL
	case Journaled:
		r.handleJournaled(e.Token)
	case SetVoters:
		r.setVoters(e.Voters, e.Self)
	case SetKeys:
		r.setKeys(e)
	case SendControl:
		p := r.peers[e.Peer]
		if p != nil && p.queuedBytes()+len(e.Message) < maxQueuedBytes && len(e.Message) <= maxControlBytes &&
			p.queuedControls < maxControls {
			p.queuedControls++
			w := writer{b: p.sendQueue}
			w.beginFrame(frameControl)
			w.b = append(w.b, e.Message...)
			w.endFrame()
			p.sendQueue = w.b
			r.wake(p)
		}
	case Await:
		r.requestFsyncs(r.origins.get(e.Dot.Index()), e.Dot.Number(), e.For)
		if e.Approval {
			r.awaitApproval(r.origins.get(e.Dot.Index()), e.Dot.Number())
		}
	case Polled:
		if h := r.grants.byID[holderID{id: e.ID}]; h != nil {
			h.position = max(h.position, e.Position)
		}
		r.notePoll(e.Library)
	case Answered:
		r.noteAnswer(e)
	case Released:
		r.releaseBelow(e.ID)
	case Resign:
		r.lease.resigned = true
		r.endLease()
	case SetMembers:
		r.batching.members = e.Count
	case BeginRead:
		r.reads.begun++
	case Tick:
	}

	if r.cloneDetected {
		r.cloneDetected = false
		r.closeAllSessions(ErrClone)
	}
	r.runDueTasks()
	r.queuePendingVectors()
	r.requestFsyncIfDue()
	return &r.out
}

// setKeys schedules the new fingerprint keys for all peers.
func (r *Replica) setKeys(e SetKeys) {
	r.keyDescription = e.Keys
	r.keysVersion++

	for _, p := range r.allPeers() {
		if p.gotHello {
			r.wake(p)
		}
	}
}

// markChanged notes that the version vector entry of o has changed, so that it will be sent to the peers. Most peers
// get such changes in batches, within maxVectorDelay.
func (r *Replica) markChanged(o *origin) {
	r.changeCount++
	r.entryVersions = grow(r.entryVersions, o.Index)
	r.entryVersions[o.Index] = r.changeCount
	r.recentChanges[r.changeCount%uint64(len(r.recentChanges))] = o.Index
}

// changedSince returns the sorted indices of the origins whose version vector entry has changed since version. The next
// call reuses the slice.
func (r *Replica) changedSince(version uint64) []uint32 {
	list := r.changedBuf[:0]
	if r.changeCount-version < uint64(len(r.recentChanges)) {
		for v := version + 1; v <= r.changeCount; v++ {
			index := r.recentChanges[v%uint64(len(r.recentChanges))]
			if entryAt(r.entryVersions, index) == v && r.origins.get(index) != nil {
				list = append(list, index)
			}
		}
		slices.Sort(list)
	} else {
		// recentChanges no longer has all changes since version, so check every origin.
		for i, o := range r.origins.byIndex {
			if o != nil && entryAt(r.entryVersions, o.Index) > version {
				list = append(list, uint32(i))
			}
		}
	}
	r.changedBuf = list
	return list
}

// runDueTasks runs the background tasks that are due, at the end of each step.
func (r *Replica) runDueTasks() {
	r.pullMissing()
	r.runScan()
	r.runReissues()
	r.recountIfNearQuota()
	r.continueRecount()

	if r.now.Mono >= r.originSweepAt {
		r.originSweepAt = r.now.Mono + originSweepInterval
		r.dropExpiredOrigins()
	}

	for _, p := range r.nodePeers {
		if !p.gotHello {
			continue
		}
		r.updateFreshness(p)
		r.maybeProbe(p, r.probeInterval(p))
		r.reportCaughtUp(p)
	}

	r.runQuorumReads()
	r.leaseDue = math.MaxInt64
	r.runLease()
	r.runQuiet()
	r.reviewProcesses()
	r.runConfirmations()
	r.runComparison()
	r.checkQuorumWaits()
	r.flushDueVectors()
	r.runGossip()
}

// Deadline returns the time of the next Tick if no other event comes first.
func (r *Replica) Deadline() time.Duration {
	next := min(r.now.Mono+r.cfg.ProbeEvery, r.leaseDue)

	if !r.cfg.Client && r.lease.provedAt <= r.now.Mono && len(r.voters.Names) > 0 { // the host must notice an outage
		next = min(next, r.now.Mono+RenewEvery)
	}

	// Catching up, reissuing, recounting and anti-entropy advance only during a step, so they need frequent ticks.
	if len(r.laggingOrigins) > 0 || r.scan != nil || r.reissueSearching {
		pause := 5 * time.Millisecond
		// Clients tick less often, to save CPU. They may be behind for minutes, and their shortest timer is
		// pullTimeout.
		if r.cfg.Client {
			pause = pullTimeout / 5
		}
		next = min(next, r.now.Mono+pause)
	}
	if len(r.reissueQueue) > 0 {
		next = min(next, r.now.Mono+reissueDelay)
	}
	if r.recount != nil || r.comparison != nil || r.servedTree.isBuilding() ||
		!r.cfg.Client && r.clientRounds.tree.isBuilding() {
		next = min(next, r.now.Mono+compareBatchInterval)
	}

	if r.batching.flushAt != 0 {
		next = min(next, r.batching.flushAt)
	}
	if r.gossip.nextRoundAt != 0 {
		next = min(next, r.gossip.nextRoundAt)
	}
	if len(r.quorumWaits) > 0 {
		next = min(next, r.waitDeadline)
	}
	if due, ok := r.nextSyncAt(); ok {
		next = min(next, due)
	}

	for _, p := range r.nodePeers {
		if p.gotHello && r.owesVector(p) && !p.fillPending {
			next = min(next, p.vectorSentAt+vectorInterval)
		}
		if at, ok := p.stallsAt(); ok && at > r.now.Mono {
			next = min(next, at)
		}
		if p.gotHello && len(p.probes) < maxProbes { // the conditions under which a probe can be sent
			next = min(next, p.probeSentAt+r.probeInterval(p))
		}
	}

	// The lower bound keeps an overdue timer from making the host spin.
	return max(next, r.now.Mono+100*time.Microsecond)
}
