package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Limits and intervals that need no configuration.
const (
	pullTimeout   = 250 * time.Millisecond // time before another peer is asked
	pullPatience  = 2 * time.Second        // time without progress before a scan begins beside the pulls
	pullFew       = 4096                   // if more records are missing, they are probably on their way, and are asked for later
	refusedRetry  = time.Second            // pause after the store has refused a record
	originsEvery  = time.Minute            // interval between searches for origins that are no longer in use
	dropAfter     = 2 * 60 * 60            // seconds from the latest deadline of an origin's records until the origin is forgotten
	probeTimeout  = 10 * time.Second
	maxProbes     = 8
	maxUnnamed    = 1 << 14
	reissueRetry  = 2 * time.Second
	maxOut        = 384 << 10       // bytes of small frames that wait for a peer
	maxDefined    = 256 << 10       // bytes of origin definitions before a vector, in one message
	maxUndefined  = 256             // origins that the answer to a scan defines
	recordsInRun  = 1024            // records in one frame
	lookBudget    = 20_000          // records examined in one step, to find those without a name
	scanBudget    = 100_000         // records examined for one message of a scan
	scanTimeout   = 5 * time.Second // time in which a scan must begin
	maxJournaled  = 4096            // records in one journal write
	maxVoters     = 256
	maxRaises     = 4096 // changes of the durable vector that wait for the disk
	maxUnknown    = 1024
	maxControls   = 256      // control messages in one message
	scanWindow    = 32_768   // scanned records on their way to a peer
	scanFrame     = 512      // scanned records in one frame
	fillTarget    = 64 << 10 // approximate size of a message
	bootstrapPart = 8
)

// Replica is one replica. See the package comment.
type Replica struct {
	cfg   Config
	store Store
	now   Now
	out   Outputs

	reg     registry
	own     [lanes]*origin      // origins of this run, by lane; nil before the first record
	failed  map[OriginID]uint32 // indices of origins of this run whose first write failed; that write may be on disk nevertheless
	log     hotLog
	version uint64 // number of changes of the vector
	changed []uint64
	moved   []uint32
	moves   [1024]uint32 // origins of the latest changes, by version

	peers map[PeerID]*peer
	order []*peer // sorted by PeerID, so that a run can be repeated

	behind  []*origin
	token   uint64
	raises  []raise // changes of the durable vector that wait for the disk
	unnamed []unnamed
	lost    bool // unnamed was full, so the store must be searched for the rest
	lookAt  Key  // key at which the search of the store continues
	looking bool
	// renaming is true while records need new dots, because another node uses theirs. The vector does not cover these records, so this replica does not vote.
	renaming bool

	pacing   pacing
	waits    []wait        // in the order of time
	waitsAt  time.Duration // when the first of them is looked at again
	synced   uint64        // last token that the host was told to sync
	unsynced int           // records after that token

	scan *scan
	// copied is true after the first complete scan. Later scans have only one part. Several parts bring only what all their servers hold, and one of the
	// servers may have hidden records.
	copied  bool
	serving int

	keys        []byte
	keysVersion uint64 // number of changes of keys; 0: there are no keys to send
	severalKeys bool

	voters     Voters
	votes      bool // whether this replica is a voter
	views      map[string]time.Duration
	reads      reads
	leveled    bool
	carried    carried
	rounds     rounds
	comparison *comparison
	equalAt    map[string]time.Duration // time of the last comparison without a difference, by name of the peer
	served     *sums
	spare      *sums  // sums of an earlier comparison, for reuse
	scratch    []byte // buffer for records with their dots, used within one step
	run        [MaxRun]Key
	compareAt  time.Duration

	cloned    bool // this step has found that another node writes under this node's name
	originsAt time.Duration
	meters    map[string]*meter // by name of the node
	counting  *counting
	countedAt time.Duration
	metersAt  time.Duration // when the meters are next looked at
	stats     Stats
}

// New returns a replica with the origins and the vector that an earlier run left on disk. It returns an error if the configuration or the origins are invalid.
func New(cfg Config, store Store, origins []Origin, vector []VectorEntry) (*Replica, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Replica{
		cfg: cfg, store: store, reg: newRegistry(), peers: make(map[PeerID]*peer), views: make(map[string]time.Duration),
		failed: make(map[OriginID]uint32), equalAt: make(map[string]time.Duration), meters: make(map[string]*meter), log: hotLog{limit: cfg.LogBytes}, looking: !cfg.Client,
		carried: carried{never, never}, reads: reads{answered: make(map[string]uint64)},
	}
	for _, o := range origins {
		if o.Index == 0 || o.Index >= 1<<24 || o.ID == 0 || r.reg.byID[o.ID] != nil || r.reg.get(o.Index) != nil {
			return nil, errors.New("replication: an origin stands twice or has no index")
		}
		if r.reg.add(o) == nil {
			return nil, fmt.Errorf("replication: more than %d origins", MaxOrigins)
		}
	}
	for i := 1; i < len(r.reg.list); i++ {
		if r.reg.list[i] == nil {
			r.reg.free = append(r.reg.free, uint32(i))
		}
	}
	for _, o := range r.reg.list {
		if o != nil && o.Node == cfg.Name && o.Sealed == 0 && !o.doubtful() && !cfg.Client {
			o.Sealed = 1 // it belongs to an earlier run, so no records follow
		}
	}
	if !cfg.Client {
		r.recount()
		r.renaming = slices.ContainsFunc(origins, func(o Origin) bool { return o.Fenced })
	}
	for _, v := range vector {
		if o := r.reg.get(v.Index); o != nil {
			o.applied, o.durable, o.floor = v.Number, v.Number, v.Number
			if o.Node == cfg.Name && !cfg.Client {
				o.Sealed = max(o.Sealed, v.Number)
			}
			r.move(o)
		}
	}
	return r, nil
}

// Step handles an event and returns requests to the host, which are valid until the next step. now.Mono must not go back.
func (r *Replica) Step(now Now, e Event) *Outputs {
	r.out.reset()
	r.now = now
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
		r.written(e)
	case Journaled:
		r.journaled(e.Token)
	case SetVoters:
		r.setVoters(e.Voters, e.Self)
	case SetKeys:
		r.setKeys(e)
	case SendControl:
		if p := r.peers[e.Peer]; p != nil && p.waiting()+len(e.Message) < maxOut && len(e.Message) <= maxControl && p.controls < maxControls {
			p.controls++
			w := writer{b: p.out}
			w.frame(frameControl)
			w.b = append(w.b, e.Message...)
			w.end()
			p.out = w.b
			r.wake(p)
		}
	case Await:
		r.await(r.reg.get(e.Dot.Index()), e.Dot.Number(), e.For)
	case SetMembers:
		r.pacing.members = e.Count
	case BeginRead:
		r.reads.begun++
	case Tick:
	}
	if r.cloned {
		r.cloned = false
		r.closeAll(ErrClone)
	}
	r.work()
	r.flush()
	r.runSync()
	return &r.out
}

func (r *Replica) setKeys(e SetKeys) {
	r.keys, r.severalKeys = e.Keys, e.Several
	r.keysVersion++
	for _, p := range slices.Clone(r.order) {
		switch {
		case p.hello && r.severalKeys && !p.knowsKeys:
			r.out.Close = append(r.out.Close, Closing{p.id, errOneKey})
			r.disconnect(p.id)
		case p.hello:
			r.wake(p)
		}
	}
}

// errOneKey ends sessions with versions that would never find records under a second key.
var errOneKey = fmt.Errorf("%w: its version knows of one fingerprint key, and there are several", ErrIncompatible)

// without reports whether a test leaves out a rule.
func (r *Replica) without(name string) bool {
	return faulty && r.cfg.Mutant != nil && r.cfg.Mutant(name)
}

// advance notes that the vector has changed for an origin. Only peers that wait hear of it soon: see pace.go.
func (r *Replica) advance(o *origin) {
	r.version++
	r.changed = grow(r.changed, o.Index)
	r.changed[o.Index] = r.version
	r.moves[r.version%uint64(len(r.moves))] = o.Index
}

// movedSince returns the indices of the origins for which the vector has changed since a version, in ascending order. The next call uses the same slice.
func (r *Replica) movedSince(version uint64) []uint32 {
	list := r.moved[:0]
	if r.version-version < uint64(len(r.moves)) {
		for v := version + 1; v <= r.version; v++ {
			if index := r.moves[v%uint64(len(r.moves))]; at(r.changed, index) == v && r.reg.get(index) != nil {
				list = append(list, index)
			}
		}
		slices.Sort(list)
	} else {
		for i, o := range r.reg.list {
			if o != nil && at(r.changed, o.Index) > version {
				list = append(list, uint32(i))
			}
		}
	}
	r.moved = list
	return list
}

// work does everything that is due.
func (r *Replica) work() {
	r.chase()
	r.runScan()
	r.nameUnnamed()
	r.recountEarly()
	r.count()
	if r.now.Mono >= r.originsAt {
		r.originsAt = r.now.Mono + originsEvery
		r.dropOrigins()
	}
	for _, p := range r.order {
		if !p.hello {
			continue
		}
		r.probe(p, r.cfg.ProbeEvery)
		r.lookUp(p)
		r.lookLevel(p)
	}
	r.runReads()
	r.runComparison()
	r.runWaits()
	r.runPace()
}

// Deadline returns the time of the next Tick if no other event comes first.
func (r *Replica) Deadline() time.Duration {
	next := r.now.Mono + r.cfg.ProbeEvery
	if len(r.behind) > 0 || r.scan != nil || r.looking {
		next = min(next, r.now.Mono+5*time.Millisecond)
	}
	if len(r.unnamed) > 0 {
		next = min(next, r.now.Mono+r.cfg.ReissueAfter)
	}
	if r.counting != nil || r.comparison != nil || r.served.running() || !r.cfg.Client && r.rounds.sums.running() {
		next = min(next, r.now.Mono+comparePause)
	}
	if r.pacing.at != 0 {
		next = min(next, r.pacing.at)
	}
	if len(r.waits) > 0 {
		next = min(next, r.waitsAt)
	}
	if due, ok := r.syncAt(); ok {
		next = min(next, due)
	}
	for _, p := range r.order {
		if p.hello && r.owesVector(p) && !p.woken {
			next = min(next, p.vectorAt+r.vectorEvery(p))
		}
		if at, ok := p.stallsAt(); ok && at > r.now.Mono {
			next = min(next, at)
		}
		if p.hello && !p.client && len(p.probes) < maxProbes { // other peers get no probe: see probe
			next = min(next, p.probeAt+r.cfg.ProbeEvery)
		}
	}
	return max(next, r.now.Mono+100*time.Microsecond)
}
