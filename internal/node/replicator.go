package node

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/view"
)

// replicator drives the replication state machine: it feeds it events and carries out its outputs on the sessions, the
// journal and the waiting calls.
type replicator struct {
	n           *Node
	incarnation replication.Incarnation // identifies the data directory; a wiped or restored one gets another
	runID       uint64                  // identifies this run; random, so a copied directory gets another

	// mu guards the fields below. It is taken before the journal's locks, never after. No code blocks while holding it.
	mu            sync.Mutex
	core          *replication.Replica            // the state machine; nil until the journal has been read
	sessions      map[replication.PeerID]*session // with nodes and with clients
	nodeSessions  map[string]*session             // sessions with nodes, not with clients
	lastSessionID replication.PeerID              // the id of the newest session
	clientsDueAt  time.Duration                   // when closeSilentSessions next looks at the clients
	ackWaiters    []*ackWaiter                    // writes that wait for the acknowledgements of peers
	afterWaiters  []*afterWaiter                  // checks that wait for the records of a consistency token
	readsDone     chan struct{}                   // closed when more quorum reads complete; nil while none is awaited
	voters        replication.Voters              // the list in force
	isVoter       bool                            // this node, with its present data directory, is a voter
	caughtUpPeers []replication.CaughtUp          // peers durably caught up with, until votersLoop collects them
	lastOwnDot    [2]replication.Dot              // this run's last urgent and last bulk dot; 0: none yet

	// These fields track records on their way to the disk. Each journal write gets a serial number from the
	// state machine, which calls it a token, and writes become durable in that order.
	backlog           []*journal.Batch  // batches for which the journal's queue had no room
	unwrittenBytes    int               // size of the backlog and of unfinished batches in the journal
	diskRoomFreed     *sync.Cond        // signalled when unwrittenBytes falls, or the replicator or a session ends
	ended             bool              // run has returned
	ownRecordsBound   atomic.Int64      // upper bound on this node's own live records; read without mu
	diskLacksRecords  bool              // the disk has refused a batch, so it lacks records that are in memory
	backfill          *backfill         // set while the missing records are written
	deferredVector    map[uint32]uint64 // version vector entries to store when the backfill is complete
	lastQueuedSerial  uint64            // the serial number of the latest journal write
	lastDurableSerial uint64            // the serial number up to which all writes are durable
	withheldSerial    uint64            // the last one that was on disk, but had to wait for the writer's policy
	policyWanted      chan struct{}     // tells fetchWriterPolicyLoop of that
	diskWaiters       []diskWaiter      // writes that wait for the disk, ordered by serial number

	toReissue    []replication.Record // records that reissueLoop must write again, to give them a dot
	reissueReady chan struct{}        // tells reissueLoop that toReissue has records

	fanOut fanOut
	leases leases
	load   loadMeter

	nextTick  time.Duration // time of the next tick, on the clock Node.elapsed
	tickTimer *time.Timer   // fires at nextTick; nil until run begins

	origins    originQueue  // has its own lock
	writePause atomic.Int64 // time.Duration that this run must last before it may write; read without mu
}

// maxQueuedReissues limits the queue of records that wait for a new dot. Records that do not fit are dropped. The state
// machine offers a record again if it is the merge of two others, but not if it came from anti-entropy, the periodic
// comparison of tables.
const maxQueuedReissues = 1 << 14

func newReplicator(n *Node) *replicator {
	r := &replicator{
		n: n, runID: randomUint64(), sessions: make(map[replication.PeerID]*session),
		nodeSessions: make(map[string]*session),
		fanOut:       fanOut{ready: make(chan struct{}, 1)},
		policyWanted: make(chan struct{}, 1),
		reissueReady: make(chan struct{}, 1),
		origins:      originQueue{latest: newOriginChanges(), failed: newOriginChanges()},
	}
	r.diskRoomFreed = sync.NewCond(&r.mu)
	return r
}

// logBytes returns the size of the replication log: a million records, but at most an eighth of the heap's limit,
// because each scan that starting clients share caches as much again.
func logBytes() int { return int(min(40<<20, max(4<<20, platform.HeapLimit()/8))) }

// initStateMachine creates the state machine from the origins and the version vector on disk. latest has the deadline
// of each origin's longest-lived record.
func (r *replicator) initStateMachine(
	origins []replication.Origin, vector []replication.VectorEntry, latest map[uint32]uint32,
) error {
	digest := r.n.cfg.Key.Digest()
	core, err := replication.New(replication.Config{
		Name: r.n.cfg.Name, Incarnation: r.incarnation, Boot: r.runID, KeyID: uint64(r.n.cfg.Key.ID()),
		Digest:       func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) },
		Deadline:     func(rec *replication.Record) uint32 { return r.n.addSlack(view.RetainUntil(rec)) },
		DefinitionID: func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) },
		Signer:       r.n.datagramPublicKey(),
		Random:       randomUint64,
		LogBytes:     logBytes(),
		ProbeEvery:   r.n.cfg.ProbeEvery,
		AuditEvery:   r.n.cfg.AuditEvery,
		NodeRecords:  r.n.cfg.NodeRecords,
		NodeRate:     r.n.cfg.NodeRate,
		QuietUntil:   r.beginQuietStart(),
		Feed:         func() uint64 { return r.n.table.Changes().Position() },
	}, &view.Store{Table: r.n.table, Trusted: r.n.trustsClock, Mends: true}, origins, vector)
	if err != nil {
		return err
	}
	for index, second := range latest {
		core.Seen(index, second)
	}

	r.mu.Lock()
	r.core = core
	r.mu.Unlock()
	r.step(replication.SetVoters{Voters: r.voters, Self: r.isVoter})
	r.n.announceRing()
	return nil
}

// randomUint64 returns a cryptographically random number.
func randomUint64() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// now reads the three clocks that the state machine uses: the monotonic, the wall and the jump-filtered one (Guarded).
func (r *replicator) now() replication.Now {
	mono, gained := r.n.elapsedClock.Parts()
	wall := r.n.cfg.Clock.Now().UnixMilli()
	return replication.Now{Mono: mono + gained, Skipped: gained, Wall: wall, Guarded: r.n.Now()}
}

// step passes an event to the state machine and carries out the result.
func (r *replicator) step(e replication.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stepLocked(e)
	r.flushBacklog() // metadata may have filled the journal's queue and left a backlog
}

// stepLocked passes an event to the state machine and carries out its outputs. r.mu must be held.
func (r *replicator) stepLocked(e replication.Event) {
	if r.core == nil || r.ended { // once the replicator has ended, the table may be closed
		return
	}

	now := r.now()
	out := r.core.Step(now, e)
	r.followLeasesLocked(now.Mono, e, out)
	r.ownRecordsBound.Store(int64(r.core.Held()))
	r.writePause.Store(int64(r.core.WritePause()))

	// Send what is due, on sessions and by gossip.
	for _, id := range out.Wake {
		if s := r.sessions[id]; s != nil {
			r.scheduleSend(s)
		}
	}
	if out.Signers { // the set of nodes that exchange datagrams with this one has changed
		r.n.members.gossip.SetRecipients(r.core.Signers())
	}
	if len(out.Gossip) > 0 {
		r.n.members.datagrams.send(out.Gossip)
	}
	if out.Relay != nil {
		r.n.members.gossip.Relay(out.Relay.Node(), out.Relay.Bytes())
	}

	if len(out.Origins) > 0 || len(out.Dropped) > 0 {
		r.origins.add(out.Origins, out.Dropped)
		for _, index := range out.Dropped {
			delete(r.deferredVector, index)
		}
	}
	for _, c := range out.Close {
		if s := r.sessions[c.Peer]; s != nil {
			s.fail(c.Err)
		}
	}
	if len(out.Reissue) > 0 && len(r.toReissue) < maxQueuedReissues {
		r.toReissue = append(r.toReissue, out.Reissue...)
		select {
		case r.reissueReady <- struct{}{}:
		default:
		}
	}
	for _, m := range out.Keys {
		r.receivedRing(m)
	}

	// The code below may step the state machine again, which overwrites out. So copy the rest of it first.
	control := slices.Clone(out.Control)
	writes := slices.Clone(out.Journal)
	r.caughtUpPeers = append(r.caughtUpPeers, out.CaughtUp...) // one entry for each peer and configuration
	stalenessChanged := out.Views
	acksChanged := out.Acks
	fenced := out.Fence
	readsCompleted := out.Reads
	needsSync := out.Sync

	for i := range writes {
		r.persist(&writes[i])
	}
	if needsSync && r.n.journal != nil {
		r.n.journal.Flush()
	}
	if fenced { // another process has used this run's origins, so later writes start new ones
		r.lastOwnDot = [2]replication.Dot{}
		r.origins.markUrgent()
	}

	// Publish the new state, and wake the calls that wait for it.
	if stalenessChanged {
		r.publishStaleness()
	}
	if len(writes) > 0 && len(r.afterWaiters) > 0 { // a step that merges peers' records also emits a journal write
		r.wakeAfterWaiters()
	}
	if readsCompleted {
		r.wakeReadersLocked()
	}
	if acksChanged || stalenessChanged {
		r.wakeAckWaiters()
	}

	for _, c := range control {
		if m := r.n.members; m != nil {
			m.queueVoterMessage(c.Name, c.Message)
		}
	}
	if next := r.core.Deadline(); next < r.nextTick {
		r.scheduleTick(next)
	}
}

// scheduleTick sets the time of the next tick. r.mu must be held.
func (r *replicator) scheduleTick(at time.Duration) {
	if r.tickTimer != nil {
		r.nextTick = at
		r.tickTimer.Reset(max(at-r.n.elapsedClock.Mono(), time.Millisecond))
	}
}

// run ticks the state machine until ctx ends.
func (r *replicator) run(ctx context.Context) error {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ended = true
		r.diskRoomFreed.Broadcast()
		for _, s := range r.sessions {
			s.fail(context.Canceled)
		}
	}()

	t := time.NewTimer(0)
	defer t.Stop()
	r.mu.Lock()
	r.tickTimer = t
	r.mu.Unlock()

	for {
		select {
		case <-ctx.Done():
			return nil
		case due := <-t.C:
			r.load.noteTick(due, r.n.cfg.Clock.Mono())
			r.step(replication.Tick{})
			r.closeSilentSessions()
			r.leases.granter.Log(r.n.log)
		}
		r.mu.Lock()
		r.scheduleTick(r.core.Deadline())
		r.mu.Unlock()
	}
}

// setVoters puts a list of voters in force. From then on only they count for acknowledgements and staleness. votes
// reports whether this node, with its present data directory, is one of them.
func (n *Node) setVoters(v replication.Voters, votes bool) {
	n.replicator.mu.Lock()
	defer n.replicator.mu.Unlock()
	n.replicator.voters, n.replicator.isVoter = v, votes
	n.replicator.stepLocked(replication.SetVoters{Voters: v, Self: votes})
}

// sendControl queues a message of the voters' consensus for a peer. Delivery is not guaranteed.
func (n *Node) sendControl(to string, message []byte) {
	n.replicator.mu.Lock()
	defer n.replicator.mu.Unlock()
	if s := n.replicator.nodeSessions[to]; s != nil {
		n.replicator.stepLocked(replication.SendControl{Peer: s.id, Message: message})
	}
}

// takeCaughtUp returns the peers that this node has durably caught up with since the last call.
func (r *replicator) takeCaughtUp() []replication.CaughtUp {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.caughtUpPeers
	r.caughtUpPeers = nil
	return list
}

// connected reports whether this node has a session with the named node.
func (r *replicator) connected(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodeSessions[name] != nil
}

// publishStaleness makes the current staleness visible to checks, and marks the node as caught up once it is. r.mu must
// be held.
func (r *replicator) publishStaleness() {
	// If no peer has confirmed the wall clock yet, compare now instead of waiting for compareClocks. Writes are refused
	// until then, and the peer may soon be gone.
	if m := r.n.members; m != nil && (!m.clockAgreed.Load() || m.clockJumped.Load()) {
		m.updateClockCorrection()
		for _, p := range r.core.NodePeers() {
			m.noteClockAgreement(p)
		}
	}

	// The node counts as caught up once it has a peer's records (Leveled) and the peers' policies, or needs no peer. It
	// must also have tried to adopt the peers' fingerprint keys. Otherwise it could write records under a key that they
	// have removed.
	if m := r.n.members; m != nil && m.stray.Load() != nil {
		r.n.caughtUp.Store(false)
	} else if !r.n.caughtUp.Load() && r.n.cfg.Cluster != nil && r.n.replayed.Load() && r.n.ring.hasTriedOffer() &&
		(r.core.Leveled() && r.n.members.policiesKnown.Load() || r.isOnlyVoterLocked() || r.n.cfg.Cluster.StartAlone) {
		r.n.setCaughtUp()
	}

	if r.n.cfg.Cluster == nil {
		return
	}
	f := view.NewFreshness(r.core.FreshSince())
	f.LeasedUntil, _ = r.core.Lease()
	r.n.freshness.Store(f)
}

// refreshStaleness calls publishStaleness outside a step of the state machine. It is called when another condition of
// readiness has changed.
func (r *replicator) refreshStaleness() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core != nil && !r.ended {
		r.publishStaleness()
	}
}

// recoveredFromRepair reports whether a repaired journal can be trusted again: the node has caught up with a peer, or
// has none.
func (r *replicator) recoveredFromRepair() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n.members == nil || r.core != nil && r.core.Leveled() || r.isOnlyVoterLocked()
}

// durableVector returns the durable version vector: for each origin index, the number up to which all records are on
// disk.
func (r *replicator) durableVector() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.DurableVector()
}

// isOnlyVoterLocked reports whether this node is the only voter. r.mu must be held.
func (r *replicator) isOnlyVoterLocked() bool {
	return r.isVoter && len(r.voters.Names) == 1
}

// isOnlyVoter is [replicator.isOnlyVoterLocked] for callers that do not hold r.mu.
func (r *replicator) isOnlyVoter() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isOnlyVoterLocked()
}

// reissueLoop commits the records in r.toReissue as new writes of this node, until ctx ends. These records lack a valid
// dot (an origin and a sequence number), by which peers fetch a record. The commit gives them one.
//
// For example, two nodes write different cutoffs for one user, and the table merges them into a third record. No node
// wrote that record, so it has no dot. If its commit fails, the state machine queues it again.
func (r *replicator) reissueLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.reissueReady:
		}

		r.mu.Lock()
		list := r.toReissue
		r.toReissue = nil
		r.mu.Unlock()

		for records := range slices.Chunk(list, MaxBatch) {
			var parsed []revocation.Record
			for _, rec := range records {
				if record, err := revocation.ParseRecord(rec[:]); err == nil {
					parsed = append(parsed, record)
				}
			}
			_ = r.reissue(ctx, parsed) // journal.Err reports a failure
		}
	}
}
