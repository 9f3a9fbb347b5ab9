package node

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// MaxNodeStats caps the length of Status.Nodes, because a faulty peer can report any number of nodes.
const MaxNodeStats = 64

// describe fills in the fields of a status that concern replication. They are empty until the journal has been read.
func (r *replicator) describe(s *Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.QuorumAge, s.AllAge = view.Oldest, view.Oldest
	if r.core == nil {
		return
	}
	s.Replication = r.core.Stats()
	s.Nodes = r.core.Nodes()
	slices.SortFunc(s.Nodes, func(a, b replication.NodeStats) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(b.Refused, a.Refused), cmp.Compare(a.Name, b.Name))
	})
	s.Nodes = s.Nodes[:min(len(s.Nodes), MaxNodeStats)]
	s.Voters, s.VotersNumber, s.Votes = slices.Clone(r.voters.Names), r.voters.Number&(1<<40-1), r.votes
	if f := r.n.fresh.Load(); f != nil {
		now := r.n.elapsed.Mono()
		s.QuorumAge, s.AllAge = f.Age(now, false), f.Age(now, true)
	} else {
		s.QuorumAge, s.AllAge = 0, 0
	}
}

// Peer describes a session with another replica.
type Peer struct {
	replication.PeerStats
	ViewAge  time.Duration // staleness relative to this peer; the largest Duration if never synced
	AuditAge time.Duration // time since anti-entropy last found no difference; the largest Duration if never
}

// Peers describes the sessions with other replicas.
func (n *Node) Peers() []Peer {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil
	}
	now := n.elapsed.Mono()
	since := func(at time.Duration) time.Duration {
		if at <= 0 {
			return view.Oldest
		}
		return now - at
	}
	var list []Peer
	for _, p := range r.core.Peers() {
		list = append(list, Peer{PeerStats: p, ViewAge: since(p.View), AuditAge: since(p.Audit)})
	}
	return list
}

// Status describes a node.
type Status struct {
	Name, Version string
	Epoch         uint64 // changes with each start
	Ready         bool
	WaitingFor    []string
	Durability    Durability
	Wall, Guarded time.Time
	Clock         string                // "ok", or a description of the problem
	Table         revocation.TableStats // its Limit is the number of records at which the node is full
	Uptime        time.Duration
	KeyID         revocation.KeyID // id of the first fingerprint key, even after its removal
	Keys          []KeyStatus
	Writes        WriteStats
	// EarlierClients is the number of connected clients of earlier releases, which do not recognise all revoked tokens.
	EarlierClients int
	Census         revocation.Census // at most ten minutes old
	Journal        *journal.Stats    // nil with DurabilityMemory
	JournalDir     string
	Replication    replication.Stats
	Nodes          []replication.NodeStats // the nodes that have written most records, at most MaxNodeStats
	Voters         []string                // names of the voters in force
	VotersNumber   uint64                  // version of the list of voters
	Votes          bool                    // this node is a voter
	QuorumAge      time.Duration           // staleness relative to a quorum; the largest Duration if unknown
	AllAge         time.Duration           // likewise, relative to all voters
}

// Status returns the state of the node and its counters.
func (n *Node) Status() Status {
	waiting := n.Ready()
	n.mu.Lock()
	r := n.reading
	n.mu.Unlock()
	s := Status{
		Name: n.cfg.Name, Version: n.cfg.Version, Epoch: n.replicator.epoch, Ready: len(waiting) == 0, WaitingFor: waiting, Durability: n.cfg.Durability,
		Wall: n.cfg.Clock.Now(), Guarded: r.Guarded, Clock: n.clockProblem(r),
		Table: n.table.Stats(n.Now()), Uptime: n.cfg.Clock.Mono() - n.started, KeyID: n.cfg.Key.ID(), Keys: n.Keys(), Writes: n.counts.stats(),
		EarlierClients: int(n.replicator.earlier.Load()),
	}
	s.Table.Limit = n.limit
	if c := n.census.last.Load(); c != nil {
		s.Census = *c
	}
	if n.journal != nil {
		j := n.journal.Stats()
		s.Journal, s.JournalDir = &j, n.cfg.Dir
	}
	n.replicator.describe(&s)
	return s
}

// FilterWrong samples the false positive rate of the Bloom filter. That takes up to a millisecond, so [Node.Status]
// has only the rate of the last census. For revokd's own packages only.
func (n *Node) FilterWrong() float64 { return n.table.FilterWrong() }

// Records are counted every censusEvery, and earlier if their number has doubled. Blocks that expire within endingSoon
// are logged once per endingWarn.
const (
	censusEvery  = 10 * time.Minute
	recountEvery = time.Second // the shortest interval between two counts
	endingSoon   = 7 * 24 * time.Hour
	endingWarn   = 24 * time.Hour
)

// census caches the statistics from the last scan of the whole table.
type census struct {
	last atomic.Pointer[revocation.Census] // nil before the first count

	mu              sync.Mutex    // guards the fields below; held during a count
	counted, warned time.Duration // on the monotonic clock; 0: never
	records         int           // number of records at the last count
}

// count scans the table if the census is out of date, and warns of blocks that expire soon. The sweeper calls it.
func (n *Node) count() {
	e := &n.census
	e.mu.Lock()
	defer e.mu.Unlock()
	every := censusEvery
	if records, _ := n.table.Size(); records > 2*e.records {
		every = 0
	}
	c := n.countLocked(every)
	if mono := n.cfg.Clock.Mono(); c.BlocksEnding > 0 && (e.warned == 0 || mono-e.warned >= endingWarn) {
		e.warned = max(mono, 1)
		n.log.Warn("blocks expire soon, and their tokens will be accepted again; renew those that should continue", "blocks", c.BlocksEnding, "within", endingSoon.String())
	}
}

// Recount refreshes the record counts that [Node.Keys] and [Node.Status] return. It scans the table, at about ten
// million records per second, and does so at most once a second. For revokd's own packages only.
func (n *Node) Recount() {
	n.census.mu.Lock()
	defer n.census.mu.Unlock()
	n.countLocked(recountEvery)
}

// countLocked scans the table unless the last census is younger than every. n.census.mu must be held.
func (n *Node) countLocked(every time.Duration) *revocation.Census {
	e, mono := &n.census, n.cfg.Clock.Mono()
	if last := e.last.Load(); last != nil && mono-e.counted < every {
		return last
	}
	now := n.Now()
	c := n.table.Census(now, now+endingSoon.Milliseconds())
	e.counted = mono
	e.records, _ = n.table.Size()
	e.last.Store(&c)
	return &c
}
