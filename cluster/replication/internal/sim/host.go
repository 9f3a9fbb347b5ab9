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
	w      *World
	name   string
	id     uint64
	client bool
	inc    replication.Incarnation
	rng    *rand.Rand
	links  []*link
	rogue  *rogue // nil for an honest host

	up       bool
	run      int           // counts starts; callbacks from an earlier run are dropped
	base     time.Duration // virtual time at which the host's monotonic clock was zero
	wall     int64         // error of the wall clock, in milliseconds
	guarded  int64         // error of the clock that decides expiry, in milliseconds
	paused   time.Duration // the host is frozen until this time
	core     *replication.Replica
	key      ed25519.PrivateKey // signs the datagrams of this run
	store    *store
	disk     *disk
	sessions map[replication.PeerID]*session

	machine *voters.Machine
	voters  replication.Voters
	losses  uint32
	votes   bool
	caught  []replication.CaughtUp // events that the voters machine has yet to get
	lost    bool                   // wiped, and not yet a voter again
	before  *disk                  // the disk that was last wiped
	wipedAt time.Duration
	rotten  bool                    // the disk has silently lost a record
	slow    time.Duration           // extra latency of each fsync
	refuses time.Duration           // disk writes fail until this time
	hangs   time.Duration           // no commit ends before this time
	fails   bool                    // the next commit reports failure but reaches the disk
	next    bool                    // the host runs the made-up later protocol version
	same    [2]replication.OriginID // origin ids to reuse by lane, which makes the host a clone

	own     [2]replication.Dot              // by lane: dot of this run's last write; 0: none
	ids     map[uint32]replication.OriginID // origin ids by index
	origins map[uint32]replication.Origin   // changed origins that are not on disk yet
	dropped map[uint32]bool                 // indices of forgotten origins that are still on disk

	journal journal
	waiters []*write    // writes that wait for the voters
	doom    func() bool // called after each step until it returns true: see killWhen
	tickAt  time.Duration

	verified map[replication.OriginID]uint64 // by origin: the number up to which checkVector has checked
	fresh    int                             // how many of World.acked checkFresh has checked
}

func (h *host) incarnation() (inc replication.Incarnation) {
	for i := range inc {
		inc[i] = byte(h.rng.Uint32())
	}
	return inc
}

func (h *host) now() replication.Now {
	ms := epoch + int64(h.w.now/time.Millisecond)
	return replication.Now{Mono: h.w.now - h.base, Wall: ms + h.wall, Guarded: ms + h.guarded}
}

// start boots the host from its disk.
func (h *host) start() {
	w := h.w
	h.up, h.run = true, h.run+1
	h.base = w.now - w.between(time.Second, time.Hour)

	// Nothing in memory survives a restart.
	h.store = newStore(w.broken)
	h.store.arrived = w.arrived
	h.store.trusted = func() bool { return !h.client && h.wall == 0 }
	h.sessions = make(map[replication.PeerID]*session)
	h.ids, h.origins, h.dropped = make(map[uint32]replication.OriginID), make(map[uint32]replication.Origin),
		make(map[uint32]bool)
	h.own, h.journal, h.waiters, h.caught, h.doom = [2]replication.Dot{}, journal{}, nil, nil, nil
	h.verified, h.fresh, h.tickAt, h.paused = make(map[replication.OriginID]uint64), 0, 0, 0
	h.voters, h.votes, h.losses = replication.Voters{}, false, 0

	cfg := replication.Config{
		Name: h.name, Incarnation: h.inc, Boot: h.rng.Uint64(), KeyID: 7, Client: h.client,
		Digest: digest, Deadline: deadline, DefinitionID: definition, Random: h.rng.Uint64,
		ProbeEvery: 20 * time.Millisecond, AuditEvery: -1,
	}
	if w.o.Gossip && !h.client {
		h.key = h.newKey()
		cfg.Signer = h.key.Public().(ed25519.PublicKey)
	}
	if w.rogue != nil {
		cfg.NodeRecords = rogueRecords
	}
	if w.o.Config != nil {
		w.o.Config(&cfg)
	}
	w.compares = cfg.AuditEvery > 0
	switch w.broken {
	case "":
	case "no-compare":
		cfg.AuditEvery = -1
	default:
		cfg.Mutant = func(name string) bool { return name == string(w.broken) }
	}

	origins, vector, latest := h.disk.restore(h)
	if h.client {
		h.store.merging = h.checkWrittenAhead
	}
	core, err := replication.New(cfg, h.store, origins, vector)
	if err != nil {
		w.failf("%s does not start: %v", h.name, err)
		return
	}
	h.core = core
	for _, index := range slices.Sorted(maps.Keys(latest)) {
		core.Seen(index, latest[index])
	}
	w.mark(2, h.id, uint64(h.run))

	if h.rogue != nil {
		h.misbehave(h.run)
	} else if !h.client && !w.large {
		machine, err := voters.New(voters.Voter{Name: h.name, Incarnation: voters.Incarnation(h.inc)}, h.disk.voters,
			h.rng.Uint64())
		if err != nil {
			w.failf("%s: voters: %v", h.name, err)
			return
		}
		h.machine = machine
		h.adopt()
		h.votersTick(h.run)
	}

	h.step(replication.SetMembers{Count: len(w.nodes)})
	if !h.client {
		h.housekeep()
	}
	for _, l := range h.links {
		l.dial(w.between(0, 5*time.Millisecond))
	}
}

// stop crashes the host. Batches whose fsync was in progress may or may not reach the disk.
func (h *host) stop() {
	if !h.up {
		return
	}
	w := h.w
	w.result.Crashes++
	w.mark(3, h.id)
	h.up = false
	if slices.ContainsFunc(h.core.Own(), func(d replication.Dot) bool { return !h.core.Durable(d) }) {
		w.result.Unsynced++
	}

	for _, b := range h.journal.queue {
		if !b.taken || w.now < max(h.refuses, h.hangs) || w.chance(0.5) {
			break
		}
		h.disk.apply(h, b)
	}
	h.hangs = 0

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
	h.before, h.wipedAt = h.disk, h.w.now
	h.disk = newDisk()
	h.lost = true
	if h.w.broken != "incarnation-kept" {
		h.inc = h.incarnation()
	}

	for _, wr := range h.w.writes {
		if wr.by == h.name && wr.local {
			wr.local = false // its only promised copy is gone
		}
	}
}

// later calls do after d, or when a pause of the host ends. The call is dropped if the host crashes first.
func (h *host) later(d time.Duration, do func()) {
	run := h.run
	var try func()
	try = func() {
		switch {
		case !h.up || h.run != run:
		case h.w.now < h.paused:
			h.w.at(h.paused, try)
		default:
			do()
		}
	}
	h.w.after(d, try)
}

func (h *host) open(s *session) {
	s.open = true
	h.sessions[s.id] = s
	h.step(replication.Connected{Peer: s.id, Name: s.other.name, Client: s.other.client})
}

// step passes an event to the replica, carries out its outputs, and checks the invariants.
func (h *host) step(e replication.Event) {
	w := h.w
	out := h.core.Step(h.now(), e)
	for _, id := range out.Wake {
		if s := h.sessions[id]; s != nil && !s.filling {
			s.filling = true
			h.later(time.Microsecond, func() { h.fill(s) })
		}
	}
	for _, d := range out.Gossip {
		h.gossip(d)
	}

	for _, o := range out.Origins {
		h.origins[o.Index] = o
		h.ids[o.Index] = o.ID
	}
	for _, index := range out.Dropped {
		h.dropped[index] = true
		delete(h.origins, index)
		w.forgotten[h.ids[index]] = w.now > replication.ForgetAfter
		delete(h.journal.deferred, index)
		delete(h.verified, h.ids[index])
		delete(h.ids, index)
	}

	if len(out.Reissue) > 0 {
		records := slices.Clone(out.Reissue)
		h.later(time.Microsecond, func() { h.reissue(records) })
	}
	for _, c := range out.Control {
		if h.machine != nil {
			name, message := c.Name, slices.Clone(c.Message)
			h.later(time.Microsecond, func() { h.stepVoters(voters.Received{From: name, Data: message}) })
		}
	}
	h.caught = append(h.caught, out.CaughtUp...)

	for i := range out.Journal {
		h.persist(&out.Journal[i])
	}
	if out.Sync {
		h.flush()
	}

	if out.Fence && w.broken != "ignore-fence" {
		h.own = [2]replication.Dot{}
	}
	if out.Fence && !h.w.cloned() {
		w.failf("%s is told that it has a clone", h.name)
	}
	if h.client {
		h.voters = h.core.Voters()
	}

	acks, views, closing := out.Acks, out.Views, slices.Clone(out.Close) // copied, because a nested step reuses out
	if acks || views {
		h.settle()
	}

	if !w.large && !h.rotten && h.rogue == nil {
		h.checkVector()
		if acks {
			h.checkDurable()
		}
		if views {
			h.checkFresh()
		}
	}

	for _, c := range closing {
		if s := h.sessions[c.Peer]; s != nil {
			if !errors.Is(c.Err, replication.ErrClone) && h.rogue == nil && s.other.rogue == nil {
				w.failf("%s ends the session with %s: %v", h.name, s.other.name, c.Err)
			}
			s.conn.close(true)
		}
	}

	if h.doom != nil && h.doom() {
		h.doom = nil
	}
	h.schedule()
}

// schedule arranges a Tick at the replica's next deadline.
func (h *host) schedule() {
	next := h.core.Deadline() + h.base
	next = max(next, h.w.now+50*time.Microsecond)
	if h.tickAt > h.w.now && h.tickAt <= next {
		return
	}

	h.tickAt = next
	h.later(next-h.w.now, func() {
		if h.tickAt == next {
			h.step(replication.Tick{})
		}
	})
}

// fill sends messages on the session until the replica has no more.
func (h *host) fill(s *session) {
	if !s.open {
		return
	}
	b := h.core.Fill(h.now(), s.id, nil)
	if len(b) == 0 {
		s.filling = false
		h.schedule()
		return
	}

	if h.next {
		b = next.Message(b)
	}
	if len(b) > replication.MaxMessage {
		h.w.failf("%s sends a message of %d bytes", h.name, len(b))
	}
	s.send(b)
	h.later(2*time.Microsecond+time.Duration(len(b)), func() { h.fill(s) })
}

// votersTick periodically tells the voters machine the time, the reachable nodes, and with whom h has caught up.
func (h *host) votersTick(run int) {
	if h.run != run || h.machine == nil {
		return
	}

	list := h.caught
	h.caught = nil
	for _, c := range list {
		h.stepVoters(voters.CaughtUp{
			Name: h.name, Incarnation: voters.Incarnation(h.inc), Hash: c.Hash,
			With: []voters.Voter{{Name: c.Name, Incarnation: voters.Incarnation(c.Incarnation)}},
		})
	}

	var seen []voters.Voter
	for _, p := range h.w.nodes {
		if p != h && (!p.up || h.w.isCut(p, h)) {
			continue
		}
		v := voters.Voter{Name: p.name, Incarnation: voters.Incarnation(p.inc)}
		seen = append(seen, v)
		if p != h {
			h.stepVoters(voters.PeerSeen{Name: v.Name, Incarnation: v.Incarnation})
		}
	}

	if h.w.setup && h.machine.Config().IsZero() && len(seen) == len(h.w.nodes) {
		h.stepVoters(voters.Bootstrap{Expect: len(seen), Seen: seen})
	}
	h.stepVoters(voters.Tick{Now: (h.w.now - h.base).Milliseconds()})
	h.later(h.w.between(20*time.Millisecond, 30*time.Millisecond), func() { h.votersTick(run) })
}

// stepVoters passes an event to the voters machine, and carries out its outputs.
func (h *host) stepVoters(e voters.Event) {
	for _, out := range h.machine.Step(e) {
		switch out := out.(type) {
		case voters.Persist:
			h.disk.voters = slices.Clone(out.State)
		case voters.Send:
			for _, id := range slices.Sorted(maps.Keys(h.sessions)) {
				if s := h.sessions[id]; s.other.name == out.To {
					h.step(replication.SendControl{Peer: id, Message: out.Data})
				}
			}
		}
	}
	h.adopt()
}

// adopt passes the current configuration of the voters machine to the replica, if it has changed.
func (h *host) adopt() {
	st := h.machine.Status()
	votes := st.Votes
	if h.w.broken == "silent-votes" && !st.Config.IsZero() {
		votes = true
	}
	if st.Config.IsZero() || h.voters.Hash == st.Hash && h.votes == votes {
		return
	}

	v := replication.Voters{Number: st.Config.Number, Hash: st.Hash}
	for _, voter := range st.Config.Voters {
		v.Names = append(v.Names, voter.Name)
	}
	h.voters, h.votes, h.losses = v, votes, st.Config.Losses
	if votes {
		h.lost = false
	}
	h.w.mark(5, h.id, v.Number, v.Hash)
	h.step(replication.SetVoters{Voters: v, Self: votes})
}
