package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// maxNodeStats caps the length of Status.Nodes, because a faulty peer can report any number of nodes.
const maxNodeStats = 64

// Status describes a node.
type Status struct {
	Name, Version string                  // from Config
	Epoch         uint64                  // identifies this run of the node; each start has another
	WaitingFor    []string                // the reasons why it is not ready, from [Node.Ready]
	Durability    Durability              // from Config
	Wall, Guarded time.Time               // the wall clock, and the jump-filtered clock of [Node.Now]
	Clock         string                  // "ok", or a description of the problem
	Table         revocation.TableStats   // its Limit is the number of records at which the node is full
	Uptime        time.Duration           // the time since New
	KeyID         revocation.KeyID        // id of the first fingerprint key, even after its removal
	Keys          []KeyStatus             // the fingerprint keys, from [Node.Keys]
	Writes        WriteStats              // the requests of this run, by their results
	Census        revocation.Census       // counts from the last scan of the table; at most ten minutes old
	Journal       *journal.Stats          // nil with DurabilityMemory
	JournalDir    string                  // Config.Dir; empty with DurabilityMemory
	Replication   replication.Stats       // the counters of replication
	Nodes         []replication.NodeStats // the nodes that have written most records, at most maxNodeStats
	Voters        []string                // names of the voters in force
	VotersNumber  uint64                  // version of the list of voters
	Votes         bool                    // this node is a voter
	QuorumAge     time.Duration           // staleness relative to a quorum; the largest Duration if unknown
	AllAge        time.Duration           // likewise, relative to all voters
}

// Status returns the state of the node and its counters.
func (n *Node) Status() Status {
	n.mu.Lock()
	reading := n.clockReading
	n.mu.Unlock()
	s := Status{
		Name:       n.cfg.Name,
		Version:    n.cfg.Version,
		Epoch:      n.replicator.runID,
		WaitingFor: n.Ready(),
		Durability: n.cfg.Durability,
		Wall:       n.cfg.Clock.Now(),
		Guarded:    reading.Guarded,
		Clock:      n.clockProblem(reading),
		Table:      n.table.Stats(n.Now()),
		Uptime:     n.cfg.Clock.Mono() - n.startedAt,
		KeyID:      n.cfg.Key.ID(),
		Keys:       n.Keys(),
		Writes:     n.writeCounts.stats(),
	}

	s.Table.Limit = n.recordLimit
	if c := n.census.last.Load(); c != nil {
		s.Census = *c
	}
	if n.journal != nil {
		j := n.journal.Stats()
		s.Journal, s.JournalDir = &j, n.cfg.Dir
	}
	n.replicator.fillStatus(&s)
	return s
}

// fillStatus fills in the fields of s that concern replication. They are empty until the journal has been read.
func (r *replicator) fillStatus(s *Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.QuorumAge, s.AllAge = view.Oldest, view.Oldest
	if r.core == nil {
		return
	}

	s.Replication = r.core.Stats()
	s.Nodes = r.core.Nodes()
	slices.SortFunc(s.Nodes, func(a, b replication.NodeStats) int {
		return cmp.Or(
			cmp.Compare(b.Records, a.Records), cmp.Compare(b.Refused, a.Refused), cmp.Compare(a.Name, b.Name))
	})
	s.Nodes = s.Nodes[:min(len(s.Nodes), maxNodeStats)]

	s.Voters = slices.Clone(r.voters.Names)
	s.VotersNumber = r.voters.Number & (1<<40 - 1) // the higher bits count the uses of revokd voters accept-loss
	s.Votes = r.isVoter

	if f := r.n.freshness.Load(); f != nil {
		now := r.n.elapsedClock.Mono()
		s.QuorumAge, s.AllAge = f.Age(now, false), f.Age(now, true)
	} else {
		s.QuorumAge, s.AllAge = 0, 0
	}
}

// repaired returns the number of records that only anti-entropy has found.
func (r *replicator) repaired() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return 0
	}
	return r.core.Stats().Repaired
}

// Peer describes a session with another node or with a client replica.
type Peer struct {
	replication.PeerStats
	ViewAge  time.Duration // staleness relative to this peer; the largest Duration if never synced
	AuditAge time.Duration // time since anti-entropy last found no difference; the largest Duration if never
}

// Peers describes the sessions with other nodes and with client replicas.
func (n *Node) Peers() []Peer { return n.describePeers((*replication.Replica).Peers) }

// nodePeers is [Node.Peers] without the clients, of which there may be thousands.
func (n *Node) nodePeers() []Peer { return n.describePeers((*replication.Replica).NodePeers) }

func (n *Node) describePeers(peersOf func(*replication.Replica) []replication.PeerStats) []Peer {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil
	}

	now := n.elapsedClock.Mono()
	since := func(at time.Duration) time.Duration {
		if at <= 0 {
			return view.Oldest
		}
		return now - at
	}

	var list []Peer
	for _, p := range peersOf(r.core) {
		list = append(list, Peer{PeerStats: p, ViewAge: since(p.View), AuditAge: since(p.Audit)})
	}
	return list
}
