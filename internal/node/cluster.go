package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
)

// ErrNoCluster means that the node was not started as a member of a cluster.
var ErrNoCluster = errors.New("the node does not belong to a cluster")

// ClusterConfig makes the node a member of a cluster.
type ClusterConfig struct {
	// Gossip configures membership. The node fills in Name, Meta, IsVoter, OnChange, Clock and Logger. If Bind is empty
	// there is no gossip, and the embedding program must connect the nodes itself with [Node.Session].
	Gossip cluster.Config
	// APIAddr is the address at which other nodes reach the API of this one.
	APIAddr string
	// Certificate is the SHA-256 of the certificate of the API.
	Certificate [32]byte
	// Dial opens a stream to another node.
	Dial func(ctx context.Context, name, apiAddr string) (Stream, error)
	// Policy fetches another node's policy. If it is nil, policies are not compared.
	Policy func(ctx context.Context, name, apiAddr string) (revocation.Policy, error)
	// Digests fetches the hashes of another node's settings ([Node.Digests]). If it is nil, only policies are compared.
	Digests func(ctx context.Context, name, apiAddr string) (map[string]string, error)
	// Share sends ours, a report on which claims tokens have, to another node and returns that node's report. If Share
	// is nil, a node's warnings about writes rest only on the tokens that it or its clients have seen.
	Share func(ctx context.Context, name, apiAddr string, ours Report) (theirs Report, err error)
	// BootstrapExpect is the number of nodes that form the first list of voters, as soon as that many are connected. 0
	// means that this node joins an existing cluster.
	BootstrapExpect int
	// FirstVoters names the nodes that form the first list of voters, and BootstrapExpect must be their number. All of
	// them are needed, and any other node only joins. If it is empty, any nodes count, which is a risk: if most voters
	// lose their disks while the others are down, they can form a new cluster with empty nodes, which accepts revoked
	// tokens.
	FirstVoters []string
	// SeedsVote is like FirstVoters, but names the nodes by their addresses in Gossip.Seeds, each as host:port.
	SeedsVote bool
	// Siblings has the journal directories of other nodes on this machine, by name. If one has held revocations and is
	// not in use, this node forms no new cluster until that node is connected. It still joins one that exists.
	Siblings map[string]string
	// LostFile is a path. While it exists, the journal replaces a lost one, so this node forms no new cluster. The node
	// removes the file once it has joined one.
	LostFile string
	// StartAlone makes the node ready after a start without catching up with a peer. It may then lack acknowledged
	// revocations, so a check with [view.Any] can report a revoked token as active. Other checks are Unknown until
	// a quorum is reachable.
	StartAlone bool
	// AutoVoters promotes nodes to voters automatically once they have caught up. It is for development.
	AutoVoters bool
}

const (
	sessionCheckInterval  = 250 * time.Millisecond // how often missing sessions are dialed
	dialTimeout           = 5 * time.Second        // for opening a stream to a peer
	minDialBackoff        = 250 * time.Millisecond // after the first failure; it doubles up to maxDialBackoff
	maxDialBackoff        = 2 * time.Second
	noSessionWarnDelay    = 3 * time.Second // how long a member may be unreachable before the first warning
	noSessionWarnInterval = time.Minute     // between further warnings

	// Of two nodes, the one whose name sorts last waits for dialHeadStart before it dials, so that they do not both
	// dial at once.
	dialHeadStart = 2 * time.Second

	votersTickInterval   = 100 * time.Millisecond
	clockCompareInterval = time.Second
	refusedLogInterval   = 10 * time.Second // how often refused records of peers are logged
	maxQueuedVoterEvents = 1024             // events that may wait for the voters' state machine
	autoVoterInterval    = 5 * time.Second  // between two proposals of AutoVoters

	// warnClockSkew is the clock skew, measured against the cluster's median, beyond which the node logs a warning.
	// Beyond maxClockSkew it refuses writes.
	warnClockSkew = 2 * time.Second
	maxClockSkew  = 30 * time.Second
)

// membership is the node's part in a cluster: gossip, dialing, the list of voters and the comparison of clocks. A
// single node has none.
type membership struct {
	n         *Node
	cfg       *ClusterConfig
	gossip    *cluster.Members // nil without gossip
	datagrams *datagramQueues  // nil without gossip

	// Once restoreVoters has returned, only votersLoop uses machine, proposalResults, lastProposalID and
	// lastAutoProposal.
	machine          *voters.Machine               // the consensus on the list of voters
	dialWake         chan struct{}                 // wakes sessionsLoop, as when gossip changes the member list
	events           chan voters.Event             // messages from peers
	proposalResults  map[uint64]chan error         // where to send the result of each open proposal, by id
	proposals        chan proposal                 // from Node.ChangeVoters
	lastProposalID   uint64                        // the id of the latest proposal
	lastAutoProposal time.Duration                 // when AutoVoters last proposed a voter, on the monotonic clock
	status           atomic.Pointer[voters.Status] // the latest status of the state machine; never nil
	seeds            atomic.Pointer[[]seed]        // nil unless SeedsVote is set and the seeds were resolved

	clockOffset      atomic.Int64 // time.Duration by which the cluster's median clock is ahead of this node's
	clockSkewed      atomic.Bool  // clockOffset exceeds maxClockSkew, so writes are refused
	lastRefusedCount uint64       // refused peer records at the last logRefusedRecords, its only user
	clockAgreed      atomic.Bool  // the wall clock has agreed with a peer's since the start
	clockJumped      atomic.Bool  // the wall clock has jumped and has not agreed with a peer's since
	policiesKnown    atomic.Bool  // all connected peers have sent their policies, or the wait has timed out

	clockCorrection clockCorrection
	stoppedSiblings []voters.Voter // see cluster_siblings.go; constant once the journal is read

	// hadPeers is set once this node has caught up with a peer that follows the same list of voters, or if it knew
	// other members in its last run. [Node.Alone] is false from then on.
	hadPeers atomic.Bool

	// differences says how each connected peer's settings differ from this node's. pollPoliciesLoop keeps it current.
	differences atomic.Pointer[differencesByPeer]
	// newcomer is set while this node has a new data directory and has not yet found a voter that is configured with
	// the same claim names.
	newcomer atomic.Bool
	// stray is set while checkStray keeps this node from serving, and says why.
	stray atomic.Pointer[health.Condition]

	mu    sync.Mutex            // guards dials and its values
	dials map[string]*dialState // by node name
}

// newMembership validates the cluster configuration of n and sets up gossip. It starts no goroutine.
func newMembership(n *Node) (*membership, error) {
	cfg := *n.cfg.Cluster
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if len(cfg.FirstVoters) > 0 && !slices.Contains(cfg.FirstVoters, n.cfg.Name) {
		cfg.BootstrapExpect = 0 // this node only joins
	}

	m := &membership{
		n: n, cfg: &cfg, dialWake: make(chan struct{}, 1), events: make(chan voters.Event, maxQueuedVoterEvents),
		proposalResults: make(map[uint64]chan error), dials: make(map[string]*dialState),
		proposals: make(chan proposal, 16),
	}
	m.status.Store(&voters.Status{})
	m.differences.Store(new(differencesByPeer))
	m.policiesKnown.Store(m.cfg.Policy == nil)
	if m.cfg.Gossip.Bind == "" {
		return m, nil
	}

	g := m.cfg.Gossip
	g.Name = n.cfg.Name
	g.Clock = n.cfg.Clock
	g.Logger = n.cfg.Logger
	m.datagrams = newDatagramQueues()
	g.Meta = n.gossipMeta
	g.OnMessage = m.datagrams.receive
	g.OnChange = func([]cluster.Member) { m.wakeDialer() }
	g.IsVoter = func(name string) bool {
		return slices.ContainsFunc(m.status.Load().Config.Voters, func(v voters.Voter) bool { return v.Name == name })
	}

	var err error
	m.gossip, err = cluster.New(g)
	m.hadPeers.Store(err == nil && m.gossip.HadPeers())
	return m, err
}

// wakeDialer makes sessionsLoop look for missing sessions at once. It never blocks.
func (m *membership) wakeDialer() {
	select {
	case m.dialWake <- struct{}{}:
	default:
	}
}

// gossipMeta returns the metadata that this node announces through gossip.
func (n *Node) gossipMeta() cluster.Meta {
	list := n.members.status.Load().Config
	m := cluster.Meta{
		State: cluster.Starting, APIAddr: n.cfg.Cluster.APIAddr, Version: n.cfg.Version,
		Epoch: n.replicator.runID, Incarnation: n.replicator.incarnation,
		Certificate: n.cfg.Cluster.Certificate, Voters: list.Number,
		Joins: n.members.cfg.BootstrapExpect == 0,
	}
	id := sha256.Sum256(append([]byte("revokd cluster\x00"), n.cfg.Key[:]...))
	copy(m.Cluster[:], id[:])

	incarnations := make([][16]byte, len(list.Voters))
	for i, v := range list.Voters {
		incarnations[i] = v.Incarnation
	}
	m.Kin = cluster.KinOf(incarnations...)
	m.Unattached = list.IsZero() || list.Number == 1 && m.Kin == cluster.KinOf(m.Incarnation)

	switch {
	case n.caughtUp.Load():
		m.State = cluster.Ready
	case n.replayed.Load():
		m.State = cluster.Syncing
	case n.journal != nil:
		m.State = cluster.Replaying
	}
	return m
}

// run starts the goroutines of a cluster member in g. They end with ctx.
func (m *membership) run(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return m.votersLoop(ctx) })
	g.Go(func() error { return m.n.every(ctx, clockCompareInterval, m.compareClocks) })
	g.Go(func() error { return m.n.every(ctx, refusedLogInterval, m.logRefusedRecords) })

	if m.cfg.Policy != nil {
		g.Go(func() error { return m.pollPoliciesLoop(ctx) })
		g.Go(func() error { return m.fetchWriterPolicyLoop(ctx) })
	}
	if m.cfg.Share != nil {
		g.Go(func() error { return m.exchangeReportsLoop(ctx) })
	}
	if m.cfg.SeedsVote {
		g.Go(func() error { return m.resolveSeeds(ctx) })
	}

	if m.gossip != nil {
		g.Go(func() error { return m.gossip.Run(ctx) })
		g.Go(func() error { return m.sessionsLoop(ctx) })
		g.Go(func() error { return m.gossipLoop(ctx) })
		g.Go(func() error { return m.n.every(ctx, strayCheckInterval, m.checkStray) })
	}
}

// Gossip returns the node's gossip membership, or nil if it has none.
func (n *Node) Gossip() *cluster.Members {
	if n.members == nil {
		return nil
	}
	return n.members.gossip
}

// Alone reports whether the node is a single node, or has bootstrapped a cluster that no other node has joined. A node
// that was restored, or has lost its peers, is not alone.
func (n *Node) Alone() bool {
	m := n.members
	if m == nil {
		return true
	}

	// A node that bootstraps by itself counts as alone even before it has a list of voters (Number 0). Otherwise a
	// caller that asks early would conclude for good that the node is one of several.
	c := m.status.Load().Config
	return m.cfg.BootstrapExpect == 1 && c.Number <= 1 && c.Losses == 0 && len(c.Voters) <= 1 && !m.hadPeers.Load()
}

// logRefusedRecords logs why records from peers were refused. While that goes on, this node grows more and more stale.
func (m *membership) logRefusedRecords() {
	s := m.n.Status().Replication
	if s.Refused != m.lastRefusedCount {
		m.n.log.Warn("records of other nodes are refused",
			"records", s.Refused-m.lastRefusedCount, "the_last", s.LastRefused)
	}
	m.lastRefusedCount = s.Refused
}
