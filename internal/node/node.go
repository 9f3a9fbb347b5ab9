package node

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
	"github.com/revokd/revokd/internal/shared/view"
)

// Errors of a node. Each calls for a different reaction of the caller.
var (
	// ErrNotReady: the node has not read its journal yet. Retry later, or ask another node.
	ErrNotReady = errors.New("node is not ready")
	// ErrClock: the request depends on the wall clock, which is not trusted at the moment. Set issued_before and
	// expires_at, or wait.
	ErrClock = errors.New("the wall clock of the node is not trusted")
	// ErrTooMany: more than [MaxBatch] requests in one call, or none.
	ErrTooMany = errors.New("1 to 1000 requests in one call")
	// ErrBusy: a queue is full. Nothing was written. Retry.
	ErrBusy = errors.New("too many writes are waiting")
	// ErrAck: the write is durable on this node, but too few nodes have confirmed it in time. Nothing is undone. The
	// receipt lists the nodes that have confirmed, and the others will receive the write.
	ErrAck = errors.New("not enough nodes have confirmed the write in time")
	// ErrNoVoters comes together with [ErrAck] if this node has no list of voters yet. [Node.Ready] says why.
	ErrNoVoters = errors.New("this node has no list of voters yet")
	// ErrSlack: Config.Slack, the time for which records are kept after their expiry, differs from the value that the
	// journal was written with. It cannot change, because records are sorted into files by expiry time plus slack.
	ErrSlack = errors.New("the journal was written with another slack")
	// ErrSuperseded: the block or unblock is not in force. Each time that the node wrote it, a concurrent opposite call
	// had a later timestamp, until the attempts or the deadline ran out. Read the current state and decide again.
	ErrSuperseded = errors.New("opposite calls for the same match keep winning")
	// ErrIdempotencyConflict: the idempotency key was used for another request.
	ErrIdempotencyConflict = errors.New("the idempotency key was used for another request")
)

// Node is a running revokd node: a table of revocations with its journal and replication. See the package comment.
type Node struct {
	cfg         Config
	log         hclog.Logger
	table       *revocation.Table
	recordLimit int               // the number of records at which the node is full
	journal     *journal.Journal  // nil with DurabilityMemory
	idempotency *idempotencyCache // the results of recent writes, for retries
	ring        ringState         // coordinates changes of the fingerprint keys
	startedAt   time.Duration     // when New ran, on the monotonic clock

	now              atomic.Int64    // the value of Node.Now
	replayed         atomic.Bool     // the journal has been read
	caughtUp         atomic.Bool     // the journal was read and, in a cluster, the node has caught up and is no stray
	wallClockTrusted atomic.Bool     // the wall clock is trusted to validate the times in peers' records
	policyOnDisk     atomic.Bool     // the policy in force is on disk
	writeCounts      writeCounts     // requests by their results, for Node.Status
	gate             *admission.Gate // enforces the rights, rate limits and quotas of writers
	census           census          // statistics from the last scan of the table
	health           health.Tracker  // what is wrong

	checkSampler checkSampler // recent checks, for dry runs

	checkWays     checkWays   // how applications check tokens, to fail the writes that none can see
	tokenStats    tokenStats  // what valid tokens look like, for warnings to writers
	warnedLockout atomic.Bool // warnIfLockedOut has logged its warning
	neverUsed     atomic.Bool // the node has never held a record
	policyMu      sync.Mutex  // held while the policy is replaced

	// givenPolicy is the configured policy with what it has inherited from the journal or from peers. It has not been
	// validated.
	givenPolicy atomic.Pointer[revocation.Policy]
	// inheritedFrom has the policies that Node.inheritFromPeer has inherited from, by the name of the peer.
	// policyMu guards it.
	inheritedFrom map[string]*revocation.Policy

	// changedSettings lists the settings that differed from those in the journal at the start. It may be nil.
	changedSettings atomic.Pointer[[]settings.Difference]

	filters      filterCache                    // the filters that were built for client replicas
	replicator   *replicator                    // commits writes, and exchanges records with peers and client replicas
	members      *membership                    // nil on a single node
	freshness    atomic.Pointer[view.Freshness] // when the node last synced with the voters; nil on a single node
	elapsedClock *clock.Elapsed                 // the clock for staleness and for the timers of replication
	afterCodec   *view.After                    // encodes and decodes consistency tokens

	// onDisk tracks the metadata that the journal has stored. Run fills it at the start, and afterwards only the
	// journal's committer goroutine uses it.
	onDisk onDisk

	mu             sync.Mutex       // guards the fields below
	clockGuard     *clock.Guard     // filters the jumps out of the wall clock
	clockReading   clock.Reading    // the latest reading of clockGuard
	replayProgress journal.Progress // how much of the journal has been read
	replayLoggedAt time.Duration    // when that progress was last logged, on the monotonic clock
}

// New checks the configuration, opens the journal and takes the lock of its directory. It starts no goroutine and reads
// no records: see [Node.Run]. It fails on an invalid configuration, or with the errors of [revocation.NewTable] and
// [journal.Open].
func New(cfg Config) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	table, limit, err := newTable(&cfg)
	if err != nil {
		return nil, err
	}

	n := &Node{
		cfg:          cfg,
		log:          cfg.Logger.Named("node"),
		table:        table,
		startedAt:    cfg.Clock.Mono(),
		elapsedClock: clock.NewElapsed(cfg.Clock),
		afterCodec:   view.NewAfter(cfg.Key),
	}
	n.recordLimit = limit
	n.givenPolicy.Store(&cfg.Policy)
	n.inheritedFrom = map[string]*revocation.Policy{}

	// NodeRecords defaults to the capacity of the table, so that it refuses nothing for which there is room.
	n.cfg.NodeRecords = cmp.Or(cfg.NodeRecords, table.Stats(0).Limit)
	n.gate = admission.New(admission.Config{
		Table: table, Key: cfg.Key, Now: cfg.Clock.Now, Deadline: n.addSlack,
		Records: limit, Reserve: adminReserve(limit), OwnRecords: n.cfg.NodeRecords, IssuerRecords: cfg.IssuerRecords,
		Own: func() int { return int(n.replicator.ownRecordsBound.Load()) },
		// Peers refuse all records beyond NodeRate, so refresh token rotations leave half of it to logouts.
		Rotations: max(1, cmp.Or(cfg.NodeRate, replication.DefaultNodeRate)/2),
	})

	n.idempotency = newIdempotencyCache()
	n.ring = newRingState()
	n.checkSampler.recent = revocation.NewSample(maxSampledChecks)
	n.tokenStats.trusted, n.tokenStats.all = revocation.NewTokenStats(), revocation.NewTokenStats()
	n.checkSampler.budget.Store(maxSampleBurst)
	n.replicator = newReplicator(n)
	n.resetClockGuard(time.Time{})

	if cfg.Durability == DurabilityMemory {
		n.neverUsed.Store(true)
		rand.Read(n.replicator.incarnation[:])
	} else {
		if err := n.openJournal(); err != nil {
			return nil, errors.Join(err, table.Close())
		}
		n.replicator.incarnation = replication.Incarnation(n.journal.Incarnation())
	}
	if err := n.loadRing(); err != nil { // read the key file only after openJournal has locked the directory
		return nil, errors.Join(err, n.Close())
	}

	n.replicator.initLeases()
	if cfg.Cluster != nil {
		if n.members, err = newMembership(n); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}

	n.health.Log = n.log
	n.health.Watch(n.readiness, n.figureConditions, n.logoutConditions, n.members.voterConditions, n.peerConditions,
		n.replicator.originConditions, n.settingsConditions, n.lifetimeConditions, n.issuerConditions,
		n.replicator.load.conditions, n.members.strangerConditions)
	return n, nil
}

// Run reads the journal and then operates the node until ctx ends. It returns nil if ctx has ended it. If the journal
// cannot be read, it returns an error, and the node never becomes ready. A later failure of the disk does not end Run:
// writes fail and checks continue.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)

	// The clock ticks from the beginning, also while the journal is read.
	g.Go(func() error {
		return n.every(ctx, tickInterval, func() {
			n.tick()
			n.checkSampler.refill()
			n.tokenStats.checkedKinds.Reset()
			n.tokenStats.rotatedKinds.Reset()
		})
	})

	// Everything else starts once the journal has been read.
	g.Go(func() error {
		if err := n.start(ctx); err != nil {
			return err
		}
		// A node that starts empty in a cluster is joining: peers must not adopt its token lifetimes (policy_join.go).
		if n.isUnused() && n.members != nil && n.members.cfg.Policy != nil {
			p := *n.Policy()
			p.Unused = true
			n.table.SetPolicy(&p)
		}
		n.replayed.Store(true)
		if err := n.runJournal(ctx, g); err != nil {
			return err
		}

		g.Go(func() error { return n.health.Run(ctx) })
		settler := n.startSettler()

		if n.members == nil {
			// A single node is its own only voter, because client replicas need a list of voters.
			n.setVoters(replication.Voters{Number: 1, Hash: randomUint64() | 1, Names: []string{n.cfg.Name}}, true)
			n.setCaughtUp()
		} else {
			n.replicator.refreshStaleness()
			n.members.run(ctx, g)
		}

		g.Go(func() error { return n.replicator.run(ctx) })
		g.Go(func() error { return n.replicator.fanOutLoop(ctx) })
		g.Go(func() error { return n.replicator.reissueLoop(ctx) })
		g.Go(func() error { return settler.run(ctx) })
		g.Go(func() error { return n.ringLoop(ctx) })
		g.Go(func() error { return n.every(ctx, n.cfg.SweepEvery, func() { n.applyLoweredLifetimes(ctx) }) })

		// From here on, this goroutine frees expired records and cache entries.
		return n.every(ctx, n.cfg.SweepEvery, func() {
			if records, _ := n.table.Size(); records > 0 {
				n.neverUsed.Store(false)
			}
			n.table.Sweep(n.Now())
			n.refreshCensus()
			n.idempotency.sweep(n.cfg.Clock.Mono())
			n.gate.Sweep(uint32(n.Now() / 1000))
			n.filters.sweep(n.cfg.Clock.Mono())
		})
	})

	err := g.Wait()
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = nil
	}
	return err
}

// Close releases the data directory and the memory. Run must have returned or never been called. The node must not be
// used afterwards.
func (n *Node) Close() error {
	n.replicator.removeLeaseFile()
	err := n.table.Close()
	if n.journal != nil {
		err = errors.Join(n.journal.Close(), err)
	}
	return err
}

// every calls fn at each interval until ctx ends. It always returns nil, which suits an errgroup.
func (n *Node) every(ctx context.Context, interval time.Duration, fn func()) error {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			fn()
		}
	}
}

// SetRates sets the rate limits for remote callers, in records per second: per writer for single calls, per writer for
// streams, and per issuer for all writers together. 0, the default, means no limit.
func (n *Node) SetRates(writer, stream, issuer int) {
	n.gate.SetRates(admission.Rates{Writer: writer, Stream: stream, Issuer: issuer})
}

// Secret derives a secret for one purpose from the first fingerprint key. It is the same on all nodes of the cluster,
// also after a key rotation. Anyone who knows that key, such as a client replica, can derive it too.
func (n *Node) Secret(purpose string) (secret [32]byte) {
	h := hmac.New(sha256.New, n.cfg.Key[:])
	h.Write([]byte(purpose))
	h.Sum(secret[:0])
	return secret
}

// Slack returns how long records are kept after their ExpiresAt. [revocation.TableConfig.Slack] says why.
func (n *Node) Slack() time.Duration { return n.cfg.Slack }

// Replayed reports whether the journal has been read. The node may still be waiting for peers: see [Node.Ready].
func (n *Node) Replayed() bool { return n.replayed.Load() }

// Policy returns the policy in force. It must not be changed.
func (n *Node) Policy() *revocation.Policy { return n.table.Policy() }
