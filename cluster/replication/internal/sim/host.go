package sim

import (
	"crypto/ed25519"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/replication/internal/next"
	"github.com/revokd/revokd/cluster/voters"
)

// epoch is the wall time at which every simulation starts, in Unix milliseconds.
const epoch = int64(1_800_000_000_000)

// host is a simulated machine. It drives one replica, as package node does in production.
type host struct {
	w             *World
	name          string
	id            uint64
	client        bool
	credential    string // of a client
	incarnationID replication.Incarnation
	rng           *rand.Rand
	links         []*link
	rogue         *rogue // nil for an honest host

	up          bool
	startCount  int // counts starts; callbacks from an earlier run are dropped
	clock       clock
	wallSkew    int64         // error of the wall clock, in milliseconds
	expirySkew  int64         // error of the clock that decides expiry, in milliseconds
	pausedUntil time.Duration // the host is frozen until this time
	replica     *replication.Replica
	signingKey  ed25519.PrivateKey // signs the datagrams of this run
	store       *store
	disk        *disk
	sessions    map[replication.PeerID]*session

	votersMachine  *voters.Machine
	voters         replication.Voters
	isVoter        bool
	caughtUpEvents []replication.CaughtUp // events not yet passed to votersMachine
	wiped          bool                   // the disk was wiped, and the host does not vote again yet
	wipedDisk      *disk                  // the disk that was last wiped
	wipedAt        time.Duration
	hasBitRot      bool                    // the disk has silently lost a record
	fsyncDelay     time.Duration           // extra latency of each fsync
	diskFailsUntil time.Duration           // disk writes fail until this time
	diskHangsUntil time.Duration           // no commit ends before this time
	failNextCommit bool                    // the next commit reports failure but reaches the disk
	nextVersion    bool                    // the host imitates a future release: see package next
	hasLeaseFile   bool                    // the next run must start quiet, as in node/lease.go
	clonedOrigins  [2]replication.OriginID // by lane: origin ids to use again, as a copy of a node would

	lastDots       [2]replication.Dot              // by lane: dot of this run's last write; 0: none
	originIDs      map[uint32]replication.OriginID // origin ids by index
	dirtyOrigins   map[uint32]replication.Origin   // changed origins that are not on disk yet
	droppedOrigins map[uint32]bool                 // indices of forgotten origins that are still on disk

	journal   journal
	waiters   []*write    // writes that wait for the voters
	crashHook func() bool // called after each step until it returns true: see killWhen
	tickAt    time.Duration

	checkedUpTo  map[replication.OriginID]uint64 // by origin: last sequence number that checkVector has checked
	ackedChecked int                             // how many of World.acked checkFresh has checked

	feed            []replication.Record // the changes of this run, which libraries poll
	polls           []*poll              // those that are held
	reads           []quorumRead         // those that are not complete
	approvedChecked int                  // how many of World.approved the store is known to have
}

func (h *host) newIncarnation() (inc replication.Incarnation) {
	for i := range inc {
		inc[i] = byte(h.rng.Uint32())
	}
	return inc
}

func (h *host) now() replication.Now {
	ms := epoch + int64(h.w.now/time.Millisecond)
	return replication.Now{
		Mono: h.clock.read(h.w.now), Skipped: h.clock.skipped, Wall: ms + h.wallSkew, Guarded: ms + h.expirySkew,
	}
}

func (h *host) startIfDown() {
	if !h.up {
		h.start()
	}
}

// start boots the host from its disk.
func (h *host) start() {
	w := h.w
	h.up = true
	h.startCount = h.startCount + 1
	h.clock.zero, h.clock.skipped = w.now-w.randomDuration(time.Second, time.Hour), 0

	// Nothing in memory survives a restart.
	h.store = newStore(w.mutant)
	h.store.onNewKey = w.onNewKey
	h.store.clockTrusted = func() bool { return !h.client && h.wallSkew == 0 }
	h.sessions = make(map[replication.PeerID]*session)
	h.originIDs = make(map[uint32]replication.OriginID)
	h.dirtyOrigins = make(map[uint32]replication.Origin)
	h.droppedOrigins = make(map[uint32]bool)
	h.lastDots = [2]replication.Dot{}
	h.journal = journal{}
	h.waiters = nil
	h.caughtUpEvents = nil
	h.crashHook = nil
	h.checkedUpTo = make(map[replication.OriginID]uint64)
	h.ackedChecked = 0
	h.feed, h.polls, h.reads, h.approvedChecked = nil, nil, nil, 0
	h.tickAt = 0
	h.pausedUntil = 0
	h.voters = replication.Voters{}
	h.isVoter = false

	cfg := replication.Config{
		Name: h.name, Incarnation: h.incarnationID, Boot: h.rng.Uint64(), KeyID: 7, Client: h.client,
		Digest: digest, Deadline: deadline, DefinitionID: definitionID, Random: h.rng.Uint64,
		ProbeEvery: 20 * time.Millisecond, AuditEvery: -1,
	}
	if w.opts.Leases {
		cfg.ProbeEvery = 0
		cfg.Feed = func() uint64 { return uint64(len(h.feed)) }
		h.store.onChange = func(r *replication.Record) { h.feed = append(h.feed, *r) }
	}
	if h.hasLeaseFile && w.opts.Leases && !h.client {
		cfg.QuietUntil = h.now().Mono + replication.LeaseWait
	}
	if w.opts.Gossip && !h.client {
		h.signingKey = h.newSigningKey()
		cfg.Signer = h.signingKey.Public().(ed25519.PublicKey)
	}
	if w.rogue != nil {
		cfg.NodeRecords = rogueRecordQuota
	}
	if w.opts.Config != nil {
		w.opts.Config(&cfg)
	}
	w.antiEntropy = cfg.AuditEvery > 0
	if w.mutant == "no-compare" {
		cfg.AuditEvery = -1
	}

	origins, vector, latest := h.disk.restore(h)
	if h.client {
		h.store.onMerge = h.checkBlockWasDurable
	}
	core, err := replication.New(cfg, h.store, origins, vector)
	if err != nil {
		w.failf("%s does not start: %v", h.name, err)
		return
	}
	h.replica = core
	for _, index := range slices.Sorted(maps.Keys(latest)) {
		core.Seen(index, latest[index])
	}
	w.addToTrace(2, h.id, uint64(h.startCount))

	if h.rogue != nil {
		h.misbehave(h.startCount)
	} else if !h.client && !w.large {
		machine, err := voters.New(voters.Voter{Name: h.name, Incarnation: voters.Incarnation(h.incarnationID)},
			h.disk.voters, h.rng.Uint64())
		if err != nil {
			w.failf("%s: voters: %v", h.name, err)
			return
		}
		h.votersMachine = machine
		h.applyVoters()
		h.votersTick(h.startCount)
	}

	h.step(replication.SetMembers{Count: len(w.nodes)})
	if !h.client {
		h.housekeep()
	}
	for _, l := range h.links {
		l.dial(w.randomDuration(0, 5*time.Millisecond))
	}
}

// stop crashes the host. Batches whose fsync was in progress may or may not reach the disk.
func (h *host) stop() {
	if !h.up {
		return
	}
	w := h.w
	w.result.Crashes++
	w.addToTrace(3, h.id)
	h.up = false
	if slices.ContainsFunc(h.replica.Own(), func(d replication.Dot) bool { return !h.replica.Durable(d) }) {
		w.result.Unsynced++
	}

	for _, b := range h.journal.queue {
		if !b.inCommit || w.now < max(h.diskFailsUntil, h.diskHangsUntil) || w.chance(0.5) {
			break
		}
		h.disk.apply(h, b)
	}
	h.diskHangsUntil = 0

	for _, l := range slices.Clone(w.links) {
		if l.conn != nil && (l.ends[0] == h || l.ends[1] == h) {
			l.conn.close(w.chance(0.5))
		}
	}
	clear(h.sessions)
}

// wipe replaces the host's disk with an empty one.
func (h *host) wipe() {
	h.w.result.Wipes++
	h.wipedDisk = h.disk
	h.wipedAt = h.w.now
	h.disk = newDisk()
	h.wiped, h.hasLeaseFile = true, false
	if h.w.mutant != "incarnation-kept" {
		h.incarnationID = h.newIncarnation()
	}

	for _, wr := range h.w.writes {
		if wr.node == h.name && wr.ackedLocal {
			wr.ackedLocal = false // a local acknowledgement promises nothing once that disk is lost
		}
	}
}

// schedule calls do after d, or when a pause of the host ends. The call is dropped if the host crashes first.
func (h *host) schedule(d time.Duration, do func()) {
	run := h.startCount
	var try func()
	try = func() {
		switch {
		case !h.up || h.startCount != run:
		case h.w.now < h.pausedUntil:
			h.w.scheduleAt(h.pausedUntil, try)
		default:
			do()
		}
	}
	h.w.after(d, try)
}

func (h *host) openSession(s *session) {
	s.open, h.hasLeaseFile = true, true
	h.sessions[s.id] = s
	far := s.remote
	h.step(replication.Connected{Peer: s.id, Name: far.name, Client: far.client, Credential: far.credential})
}

// step passes an event to the replica, carries out its outputs, and checks the invariants.
func (h *host) step(e replication.Event) {
	w := h.w
	out := h.replica.Step(h.now(), e)
	for _, id := range out.Wake {
		if s := h.sessions[id]; s != nil && !s.filling {
			s.filling = true
			h.schedule(time.Microsecond, func() { h.sendMessages(s) })
		}
	}
	for _, d := range out.Gossip {
		h.gossip(d)
	}

	for _, o := range out.Origins {
		h.dirtyOrigins[o.Index] = o
		h.originIDs[o.Index] = o.ID
	}
	for _, index := range out.Dropped {
		h.droppedOrigins[index] = true
		delete(h.dirtyOrigins, index)
		w.forgotten[h.originIDs[index]] = w.now > replication.ForgetAfter
		delete(h.journal.deferredVector, index)
		delete(h.checkedUpTo, h.originIDs[index])
		delete(h.originIDs, index)
	}

	if len(out.Reissue) > 0 {
		records := slices.Clone(out.Reissue)
		h.schedule(time.Microsecond, func() { h.reissue(records) })
	}
	for _, c := range out.Control {
		if h.votersMachine != nil {
			name := c.Name
			message := slices.Clone(c.Message)
			h.schedule(time.Microsecond, func() { h.stepVoters(voters.Received{From: name, Data: message}) })
		}
	}
	h.caughtUpEvents = append(h.caughtUpEvents, out.CaughtUp...)

	for i := range out.Journal {
		h.persist(&out.Journal[i])
	}
	if out.Sync {
		h.flush()
	}

	if out.Fence && w.mutant != "ignore-fence" {
		h.lastDots = [2]replication.Dot{}
	}
	if out.Fence && !h.w.expectsFencing() {
		w.failf("%s is told that it has a clone", h.name)
	}
	if h.client {
		h.voters = h.replica.Voters()
	}

	// Copy the remaining outputs, because a nested step reuses out.
	acks := out.Acks
	views := out.Views
	h.wakePolls(out.Libraries)
	closing := slices.Clone(out.Close)
	if acks || views {
		h.ackWaiters()
	}

	if !w.large && !h.hasBitRot && h.rogue == nil {
		h.checkVector()
		if acks {
			h.checkDurable()
		}
		if views {
			h.checkFresh()
		}
		h.checkLease()
		h.checkReads()
	}

	for _, c := range closing {
		if s := h.sessions[c.Peer]; s != nil {
			if !errors.Is(c.Err, replication.ErrClone) && h.rogue == nil && s.remote.rogue == nil {
				w.failf("%s ends the session with %s: %v", h.name, s.remote.name, c.Err)
			}
			s.conn.close(true)
		}
	}

	if h.crashHook != nil && h.crashHook() {
		h.crashHook = nil
	}
	h.scheduleTick()
}

// scheduleTick arranges a Tick at the replica's next deadline.
func (h *host) scheduleTick() {
	next := h.clock.virtual(h.replica.Deadline())
	next = max(next, h.w.now+50*time.Microsecond)
	if h.tickAt > h.w.now && h.tickAt <= next {
		return
	}

	h.tickAt = next
	h.schedule(next-h.w.now, func() {
		if h.tickAt == next {
			h.step(replication.Tick{})
		}
	})
}

// sendMessages sends messages on the session until the replica has no more.
func (h *host) sendMessages(s *session) {
	if !s.open {
		return
	}
	b := h.replica.Fill(h.now(), s.id, nil)
	if len(b) == 0 {
		s.filling = false
		h.scheduleTick()
		return
	}

	if h.nextVersion {
		b = next.Message(b)
	}
	if len(b) > replication.MaxMessage {
		h.w.failf("%s sends a message of %d bytes", h.name, len(b))
	}
	s.send(b)
	h.schedule(2*time.Microsecond+time.Duration(len(b)), func() { h.sendMessages(s) })
}

// votersTick periodically tells h.votersMachine the time, which nodes are reachable, and which peers h has caught up
// with. It stops once h has restarted, so that run differs from h.startCount.
func (h *host) votersTick(run int) {
	if h.startCount != run || h.votersMachine == nil {
		return
	}

	list := h.caughtUpEvents
	h.caughtUpEvents = nil
	for _, c := range list {
		h.stepVoters(voters.CaughtUp{
			Name: h.name, Incarnation: voters.Incarnation(h.incarnationID), Hash: c.Hash,
			With: []voters.Voter{{Name: c.Name, Incarnation: voters.Incarnation(c.Incarnation)}},
		})
	}

	var seen []voters.Voter
	for _, p := range h.w.nodes {
		if p != h && (!p.up || h.w.isCut(p, h)) {
			continue
		}
		v := voters.Voter{Name: p.name, Incarnation: voters.Incarnation(p.incarnationID)}
		seen = append(seen, v)
		if p != h {
			h.stepVoters(voters.PeerSeen{Name: v.Name, Incarnation: v.Incarnation})
		}
	}

	if h.w.bootstrapping && h.votersMachine.Config().IsZero() && len(seen) == len(h.w.nodes) {
		h.stepVoters(voters.Bootstrap{Expect: len(seen), Seen: seen})
	}
	h.stepVoters(voters.Tick{Now: h.now().Mono.Milliseconds()})
	h.schedule(h.w.randomDuration(20*time.Millisecond, 30*time.Millisecond), func() { h.votersTick(run) })
}

// stepVoters passes an event to the voters machine, and carries out its outputs.
func (h *host) stepVoters(e voters.Event) {
	for _, out := range h.votersMachine.Step(e) {
		switch out := out.(type) {
		case voters.Persist:
			h.disk.voters = slices.Clone(out.State)
		case voters.Send:
			for _, id := range slices.Sorted(maps.Keys(h.sessions)) {
				if s := h.sessions[id]; s.remote.name == out.To {
					h.step(replication.SendControl{Peer: id, Message: out.Data})
				}
			}
		}
	}
	h.applyVoters()
}

// applyVoters passes the current configuration of the voters machine to the replica, if it has changed.
func (h *host) applyVoters() {
	st := h.votersMachine.Status()
	votes := st.Votes
	if h.w.mutant == "silent-votes" && !st.Config.IsZero() {
		votes = true
	}
	if st.Config.IsZero() || h.voters.Hash == st.Hash && h.isVoter == votes {
		return
	}

	v := replication.Voters{Number: st.Config.Number, Hash: st.Hash}
	for _, voter := range st.Config.Voters {
		v.Names = append(v.Names, voter.Name)
	}
	if h.voters.Hash != 0 && !slices.Equal(h.voters.Names, v.Names) {
		h.w.result.Changes++
	}
	h.voters = v
	h.isVoter = votes
	if votes {
		h.wiped = false
	}
	h.w.addToTrace(5, h.id, v.Number, v.Hash)
	h.step(replication.SetVoters{Voters: v, Self: votes})
}
