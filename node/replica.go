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
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// replica connects the node to the state machine of replication, and carries out its results.
type replica struct {
	earlier     atomic.Int32 // sessions with clients of an earlier release
	n           *Node
	incarnation replication.Incarnation // of the data directory
	epoch       uint64                  // identifies this run; random, so that a copy of the directory gets another one

	// mu may be held while the journal's locks are taken, but not the other way round. Nothing waits while it is held.
	mu        sync.Mutex
	core      *replication.Replica // nil until the journal has been read
	sessions  map[replication.PeerID]*session
	byName    map[string]*session // of nodes
	lastPeer  replication.PeerID
	waiters   []*waiter
	readers   []*reader
	readsDone chan struct{} // closed when more fresh reads are complete; nil while nobody waits
	voters    replication.Voters
	votes     bool
	caughtUp  []replication.CaughtUp // nodes whose records are durable here

	// Data from peers on its way to the disk, in the order of tokens: see peerwrites.go.
	backlog  []*journal.Batch // batches for which the journal's queue had no room
	bytes    int              // size of the backlog and of unfinished batches in the journal
	room     *sync.Cond       // signals that bytes has fallen or the replica has ended
	ended    bool
	held     atomic.Int64      // upper bound of the live records that this node has written; read without mu
	missed   bool              // the disk has refused a batch, so it lacks records that are in memory
	mending  *mending          // set while the missing records are written
	owed     map[uint32]uint64 // changes of the vector since mending began
	lastSent uint64            // the last token

	unnamed      []replication.Record // records that need dots of this node
	unnamedReady chan struct{}

	armed time.Duration // time of the next tick
	timer *time.Timer   // fires at armed; nil until run begins

	disk news
}

// maxReissues is the number of records that can wait for a dot of this node. The state machine asks again for others, except repaired ones.
const maxReissues = 1 << 14

func newReplica(n *Node) *replica {
	r := &replica{
		n: n, epoch: random(), sessions: make(map[replication.PeerID]*session), byName: make(map[string]*session), unnamedReady: make(chan struct{}, 1),
		disk: news{latest: newOriginChanges(), failed: newOriginChanges()},
	}
	r.room = sync.NewCond(&r.mu)
	return r
}

// begin makes the state machine from the state on disk.
func (r *replica) begin(origins []replication.Origin, vector []replication.VectorEntry, latest map[uint32]uint32) error {
	digest := r.n.cfg.Key.Digest()
	core, err := replication.New(replication.Config{
		Name: r.n.cfg.Name, Incarnation: r.incarnation, Boot: r.epoch, KeyID: uint64(r.n.cfg.Key.ID()),
		Digest:       func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) },
		Deadline:     func(rec *replication.Record) uint32 { return r.n.deadlineOf(view.RetainUntil(rec)) },
		DefinitionID: func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) },
		Random:       random,
		ProbeEvery:   r.n.cfg.ProbeEvery,
		AuditEvery:   r.n.cfg.AuditEvery,
		NodeRecords:  r.n.cfg.NodeRecords,
		NodeRate:     r.n.cfg.NodeRate,
	}, &view.Store{Table: r.n.table, Trusted: r.n.judges}, origins, vector)
	if err != nil {
		return err
	}
	for index, second := range latest {
		core.Seen(index, second)
	}
	r.mu.Lock()
	r.core = core
	r.mu.Unlock()
	r.step(replication.SetVoters{Voters: r.voters, Self: r.votes})
	r.n.tellRing()
	return nil
}

// judges reports whether the wall clock of this node is good enough to refuse records of others.
func (n *Node) judges() bool {
	return n.clockOK.Load() && (n.members == nil || !n.members.refuses.Load())
}

func random() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

func (r *replica) now() replication.Now {
	return replication.Now{Mono: r.n.elapsed.Mono(), Wall: r.n.cfg.Clock.Now().UnixMilli(), Guarded: r.n.Now()}
}

// step passes an event to the state machine and carries out the result.
func (r *replica) step(e replication.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stepLocked(e)
	r.flush() // the queue may have been full of writes of this node
}

func (r *replica) stepLocked(e replication.Event) {
	if r.core == nil || r.ended { // the table may be closed after the end
		return
	}
	out := r.core.Step(r.now(), e)
	r.held.Store(int64(r.core.Held()))
	for _, id := range out.Wake {
		if s := r.sessions[id]; s != nil {
			s.signal()
		}
	}
	if len(out.Origins) > 0 || len(out.Dropped) > 0 {
		r.disk.add(out.Origins, out.Dropped)
		for _, index := range out.Dropped {
			delete(r.owed, index)
		}
	}
	for _, c := range out.Close {
		if s := r.sessions[c.Peer]; s != nil {
			s.fail(c.Err)
		}
	}
	if len(out.Reissue) > 0 && len(r.unnamed) < maxReissues {
		r.unnamed = append(r.unnamed, out.Reissue...)
		select {
		case r.unnamedReady <- struct{}{}:
		default:
		}
	}
	for _, m := range out.Keys {
		r.receivedRing(m)
	}
	control := slices.Clone(out.Control)
	writes := slices.Clone(out.Journal)              // a copy, because the following code may step again
	r.caughtUp = append(r.caughtUp, out.CaughtUp...) // one entry for each peer and configuration
	views, acks, fence, reads := out.Views, out.Acks, out.Fence, out.Reads
	sync := out.Sync
	for i := range writes {
		r.keep(&writes[i])
	}
	if sync && r.n.journal != nil {
		r.n.journal.Flush()
	}
	if fence {
		r.n.fenced.Store(true)
		r.disk.urge()
	}
	if views {
		r.publish()
	}
	if len(writes) > 0 && len(r.readers) > 0 { // records of others go to the journal in the step that merges them
		r.release()
	}
	if reads && r.readsDone != nil {
		close(r.readsDone)
		r.readsDone = nil
	}
	if acks || views {
		r.settle()
	}
	for _, c := range control {
		if m := r.n.members; m != nil {
			m.receive(c.Name, c.Message)
		}
	}
	if next := r.core.Deadline(); next < r.armed {
		r.arm(next)
	}
}

// arm sets the time of the next tick; mu is held.
func (r *replica) arm(at time.Duration) {
	if r.timer != nil {
		r.armed = at
		r.timer.Reset(max(at-r.n.elapsed.Mono(), time.Millisecond))
	}
}

// run ticks the state machine until ctx ends.
func (r *replica) run(ctx context.Context) error {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ended = true
		r.room.Broadcast()
		for _, s := range r.sessions {
			s.fail(context.Canceled)
		}
	}()
	t := time.NewTimer(0)
	defer t.Stop()
	r.mu.Lock()
	r.timer = t
	r.mu.Unlock()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			r.step(replication.Tick{})
			r.closeSilent()
		}
		r.mu.Lock()
		r.arm(r.core.Deadline())
		r.mu.Unlock()
	}
}

// setVoters puts a list of voters in force. From then on their acknowledgements and views count. votes reports whether this node is one of them, with its
// present data directory.
func (n *Node) setVoters(v replication.Voters, votes bool) {
	n.replica.mu.Lock()
	defer n.replica.mu.Unlock()
	n.replica.voters, n.replica.votes = v, votes
	n.replica.stepLocked(replication.SetVoters{Voters: v, Self: votes})
}

// sendControl queues a message about the voters for another node. It may be lost.
func (n *Node) sendControl(to string, message []byte) {
	n.replica.mu.Lock()
	defer n.replica.mu.Unlock()
	if s := n.replica.byName[to]; s != nil {
		n.replica.stepLocked(replication.SendControl{Peer: s.id, Message: message})
	}
}

// takeCaughtUp returns the nodes whose records have become durable on this node since the last call.
func (r *replica) takeCaughtUp() []replication.CaughtUp {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.caughtUp
	r.caughtUp = nil
	return list
}

// connected reports whether there is a session with a node.
func (r *replica) connected(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byName[name] != nil
}

// publish updates the age of the view for checks, and marks the node as ready when it can answer. mu is held.
func (r *replica) publish() {
	if m := r.n.members; m != nil && (!m.alike.Load() || m.jumped.Load()) { // compares the clocks immediately, because writes wait for that and the peer may soon be gone
		for _, p := range r.core.Peers() {
			m.compare(p)
		}
	}
	// First the fingerprint keys of the peers must be in force. Otherwise this node would make records with a key that they have removed.
	if !r.n.complete.Load() && r.n.cfg.Cluster != nil && r.n.replayed.Load() && r.n.ring.looked() && (r.core.Leveled() && r.n.members.told.Load() || r.alone() || r.n.cfg.Cluster.StartAlone) {
		r.n.completed()
	}
	if r.n.cfg.Cluster == nil {
		return
	}
	r.n.fresh.Store(view.NewFreshness(r.core.FreshSince()))
}

// look calls publish. It is needed if the conditions were met while the journal was still being read.
func (r *replica) look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core != nil && !r.ended {
		r.publish()
	}
}

// recovered reports whether a repaired journal has everything again that other nodes hold.
func (r *replica) recovered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n.members == nil || r.core != nil && r.core.Leveled() || r.alone()
}

// durable returns, by index, the number up to which each origin is completely on disk.
func (r *replica) durable() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.DurableVector()
}

// alone reports whether this node is the only voter. mu is held.
func (r *replica) alone() bool {
	return r.votes && len(r.voters.Names) == 1
}

// single is [replica.alone] for callers that do not hold mu.
func (r *replica) single() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.alone()
}

// newOrigin registers an origin of this run.
func (r *replica) newOrigin(id replication.OriginID) (uint32, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.NewOrigin(id)
}

// reissues writes records that have no valid dot again, under dots of this node, until ctx ends. The state machine asks again for joined records whose write fails.
func (r *replica) reissues(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.unnamedReady:
		}
		r.mu.Lock()
		list := r.unnamed
		r.unnamed = nil
		r.mu.Unlock()
		for records := range slices.Chunk(list, MaxBatch) {
			w := &writing{node: r.n, lane: replication.Bulk, ack: AckLocal, renames: true}
			for _, rec := range records {
				record, err := revocation.ParseRecord(rec[:])
				shape, ok := r.n.table.Shape(record.Shape)
				if err == nil && ok {
					w.staged = append(w.staged, stagedRecord{record: record, shape: shape})
				}
			}
			if len(w.staged) > 0 {
				_ = r.n.commits.commit(ctx, w) // a failure shows in the state of the journal
			}
		}
	}
}
