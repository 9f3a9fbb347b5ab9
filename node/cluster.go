package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/revocation"
)

// ErrNoCluster: the node was not started as a member of a cluster.
var ErrNoCluster = errors.New("the node does not belong to a cluster")

// ClusterConfig makes the node a member of a cluster.
type ClusterConfig struct {
	// Gossip configures the membership. The node fills in Name, Meta, OnChange, Clock and Logger. Without Bind there is no gossip, and the program that uses
	// the node must start its sessions.
	Gossip cluster.Config
	// APIAddr is the address at which other nodes reach the API of this one.
	APIAddr string
	// Certificate is the SHA-256 of the certificate of the API.
	Certificate [32]byte
	// Dial opens a stream to another node.
	Dial func(ctx context.Context, name, apiAddr string) (Stream, error)
	// Policy asks another node for its policy. Nil: policies are not compared.
	Policy func(ctx context.Context, name, apiAddr string) (revocation.Policy, error)
	// BootstrapExpect is the number of nodes that form the first list of voters, as soon as all of them are there. 0: this node joins an existing cluster.
	BootstrapExpect int
	// StartAlone: after a start the node does not wait until it has caught up with another one. It may then lack revocations that others have acknowledged, so
	// a check with [FreshnessAny] can call a revoked token active. Other checks are Unknown until a majority is there.
	StartAlone bool
	// AutoVoters: nodes become voters by themselves when they have caught up. For development.
	AutoVoters bool
}

const (
	sessionsEvery  = 250 * time.Millisecond
	dialTimeout    = 5 * time.Second
	dialBackoff    = 250 * time.Millisecond // after the first failure; it doubles up to maxBackoff
	maxBackoff     = 2 * time.Second
	missedAfter    = 3 * time.Second // time without a session with a member before the first warning
	missedEvery    = time.Minute
	crossDialWait  = 2 * time.Second // before the node with the greater name dials
	votersEvery    = 100 * time.Millisecond
	offsetsEvery   = time.Second
	refusedEvery   = 10 * time.Second
	maxVoterQueue  = 1024
	autoVoterEvery = 5 * time.Second

	// warnOffset is the difference from the median of the clocks at which the log warns. At stopOffset the node refuses writes.
	warnOffset = 2 * time.Second
	stopOffset = 30 * time.Second
)

// membership connects the node to its cluster. It is nil on a single node.
type membership struct {
	n        *Node
	cfg      *ClusterConfig
	gossip   *cluster.Members // nil without gossip
	machine  *voters.Machine  // belongs to the goroutine of votersLoop, after begin
	changed  chan struct{}    // signals changes of the members
	events   chan voters.Event
	results  map[uint64]chan error // results of proposals; belongs to votersLoop
	asked    chan proposal
	nextID   uint64
	proposed time.Duration // time when AutoVoters last proposed a voter
	status   atomic.Pointer[voters.Status]
	offset   atomic.Int64 // how far the median of the peers' wall clocks is ahead of this one's
	refuses  atomic.Bool  // writes are refused because of the offset
	refused  uint64       // number of refused records that the log has already reported; belongs to reportRefused
	alike    atomic.Bool  // the wall clock has agreed with that of another node since the start
	jumped   atomic.Bool  // the wall clock has jumped and has not agreed with another one since
	told     atomic.Bool  // all other nodes have sent their policies, or the wait for them has ended

	mu    sync.Mutex
	dials map[string]*dialing
}

func newMembership(n *Node) (*membership, error) {
	m := &membership{
		n: n, cfg: n.cfg.Cluster, changed: make(chan struct{}, 1), events: make(chan voters.Event, maxVoterQueue),
		results: make(map[uint64]chan error), dials: make(map[string]*dialing), asked: make(chan proposal, 16),
	}
	m.status.Store(&voters.Status{})
	m.told.Store(m.cfg.Policy == nil)
	if m.cfg.Gossip.Bind == "" {
		return m, nil
	}
	g := m.cfg.Gossip
	g.Name, g.Clock, g.Logger = n.cfg.Name, n.cfg.Clock, n.cfg.Logger
	g.Meta = n.meta
	g.OnChange = func([]cluster.Member) { m.signal() }
	var err error
	m.gossip, err = cluster.New(g)
	return m, err
}

func (m *membership) signal() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// meta returns what the node announces in gossip.
func (n *Node) meta() cluster.Meta {
	m := cluster.Meta{
		State: cluster.Starting, APIAddr: n.cfg.Cluster.APIAddr, Version: n.cfg.Version, Epoch: n.replica.epoch, Incarnation: n.replica.incarnation,
		Certificate: n.cfg.Cluster.Certificate, Voters: n.members.status.Load().Config.Number,
		Joins: n.cfg.Cluster.BootstrapExpect == 0, Withdraws: true,
	}
	id := sha256.Sum256(append([]byte("revokd cluster\x00"), n.cfg.Key[:]...))
	copy(m.Cluster[:], id[:])
	switch {
	case n.complete.Load():
		m.State = cluster.Ready
	case n.replayed.Load():
		m.State = cluster.Syncing
	case n.journal != nil:
		m.State = cluster.Replaying
	}
	return m
}

// run keeps the node in the cluster until ctx ends.
func (m *membership) run(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return m.votersLoop(ctx) })
	g.Go(func() error { return m.n.every(ctx, offsetsEvery, m.compareClocks) })
	g.Go(func() error { return m.n.every(ctx, refusedEvery, m.reportRefused) })
	if m.cfg.Policy != nil {
		g.Go(func() error { return m.policiesLoop(ctx) })
	}
	if m.gossip != nil {
		g.Go(func() error { return m.gossip.Run(ctx) })
		g.Go(func() error { return m.sessionsLoop(ctx) })
	}
}

// Gossip returns the membership of the node, or nil if there is no gossip.
func (n *Node) Gossip() *cluster.Members {
	if n.members == nil {
		return nil
	}
	return n.members.gossip
}

// reportRefused logs why records of other nodes are refused. As long as that happens, the view of this node grows old.
func (m *membership) reportRefused() {
	s := m.n.Status().Replication
	if s.Refused != m.refused {
		m.n.log.Warn("records of other nodes are refused", "records", s.Refused-m.refused, "the_last", s.LastRefused)
	}
	m.refused = s.Refused
}
