package node

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// The errors of this package. Each stands for one decision of the caller.
var (
	// ErrNotReady: the node has not read its journal yet. Retry later, or ask another node.
	ErrNotReady = errors.New("node is not ready")
	// ErrClock: the request needs the wall clock, which cannot be trusted at the moment. Set issued_before and expires_at, or wait.
	ErrClock = errors.New("the wall clock of the node cannot be believed")
	// ErrTooMany: more than [MaxBatch] requests in one call, or none.
	ErrTooMany = errors.New("1 to 1000 requests in one call")
	// ErrBusy: a queue is full. Nothing was written. Retry.
	ErrBusy = errors.New("too many writes are waiting")
	// ErrAck: the write is durable on this node, but too few nodes have confirmed it in time. Nothing is undone. The receipt lists the nodes that have
	// confirmed, and the others will receive the write.
	ErrAck = errors.New("not enough nodes have confirmed the write in time")
	// ErrNoVoters comes together with [ErrAck] if this node has no list of voters yet. [Node.Ready] says why.
	ErrNoVoters = errors.New("this node has no list of voters yet")
	// ErrSlack: the journal was written with another Config.Slack, which cannot change because records are in files by the time of their expiry.
	ErrSlack = errors.New("the journal was written with another slack")
	// ErrSuperseded: the block or unblock was written several times, but an opposite call always had a later stamp. It is not in force. Find out what is, and
	// decide again.
	ErrSuperseded = errors.New("opposite calls for the same match keep winning")
	// ErrIdempotencyConflict: the idempotency key was used for another request.
	ErrIdempotencyConflict = errors.New("the idempotency key was used for another request")
)

// Durability says what a write survives.
type Durability uint8

// The levels. The zero Durability is disk.
const (
	DurabilityDisk   Durability = iota // fsynced before it is acknowledged
	DurabilityMemory                   // lost with the process; must be chosen explicitly
)

func (d Durability) String() string {
	if d == DurabilityMemory {
		return "memory"
	}
	return "disk"
}

// Config of a [Node]. Zero fields mean the defaults.
type Config struct {
	Name    string // of this node, for receipts; required
	Version string // of the program, for Status

	Durability Durability
	Dir        string     // directory of the journal; required unless Durability is memory
	FS         journal.FS // nil: that of the operating system

	Key revocation.Key // the first fingerprint key of the cluster; required
	// RingFile stores the fingerprint keys if there has been more than one. It has mode 0600 and is replaced as a whole. Without it keys cannot be rotated,
	// unless Durability is memory.
	RingFile string
	Policy   revocation.Policy
	Slack    time.Duration   // see revocation.TableConfig; cannot change for a Dir, where another value leads to ErrSlack
	Store    ttlstore.Config // limits of the memory

	Clock  clock.Clock  // nil: that of the operating system
	Logger hclog.Logger // nil: no log

	SweepEvery time.Duration // interval at which expired records are freed; default 10 s

	// Cluster makes the node a member of a cluster, whose nodes hold the same records. The node is ready when it has caught up with another one. Nil: a single
	// node.
	Cluster      *ClusterConfig
	MaxStaleness time.Duration // for checks that do not set it; default 30 s
	AckTimeout   time.Duration // for writes that do not set it; default 5 s
	ProbeEvery   time.Duration // interval at which peers are asked what they hold; default a fifteenth of MaxStaleness, 50 ms to 2 s
	// NodeRecords is the largest number of live records on this node that one node may have written. NodeRate is the number of records per second that one
	// node may write, on average over ten seconds. Records of other nodes beyond these limits are refused. NodeRecords also limits the callers of this
	// node. Defaults: as many as writers may write, and 250 000.
	NodeRecords, NodeRate int
	// IssuerRecords is the largest number of live records on this node from writers for one issuer: see [Writer]. 0: no limit.
	IssuerRecords int
	AuditEvery    time.Duration // interval at which sums are compared with a peer; default 60 s, negative: never

	squeezeEvery time.Duration // for tests; 0: the constant
}

const (
	defaultStaleness  = 30 * time.Second
	defaultAckTimeout = 5 * time.Second
	maxProbeEvery     = 2 * time.Second // longer silence ends a session: see silent
)

// Intervals of the node's own work.
const (
	defaultSweep = 10 * time.Second
	tickEvery    = 100 * time.Millisecond // of guarded time
	markEvery    = 30 * time.Second       // largest age of the time on disk
	expireEvery  = time.Minute            // of the journal
	mendEvery    = time.Second            // interval at which the disk is tried again after it has refused writes
)

func (c *Config) validate() error {
	switch {
	case c.Name == "" || len(c.Name) > 128:
		return fmt.Errorf("name: %w: 1 to 128 bytes", revocation.ErrInvalid)
	case c.Key == revocation.Key{}:
		return fmt.Errorf("key: %w: a fingerprint key is required", revocation.ErrInvalid)
	case c.Durability == DurabilityDisk && c.Dir == "":
		return fmt.Errorf("dir: %w: required, unless durability is memory", revocation.ErrInvalid)
	case c.Durability > DurabilityMemory:
		return fmt.Errorf("durability: %w: disk or memory", revocation.ErrInvalid)
	case c.SweepEvery < 0 || c.MaxStaleness < 0 || c.AckTimeout < 0 || c.ProbeEvery < 0 || c.NodeRecords < 0 || c.NodeRate < 0 || c.IssuerRecords < 0:
		return fmt.Errorf("sweep interval, staleness, ack timeout, probe interval, limits of a node: %w: must not be negative", revocation.ErrInvalid)
	}
	if c.MaxStaleness == 0 {
		c.MaxStaleness = defaultStaleness
	}
	if c.AckTimeout == 0 {
		c.AckTimeout = defaultAckTimeout
	}
	if c.ProbeEvery == 0 {
		c.ProbeEvery = min(max(c.MaxStaleness/15, 50*time.Millisecond), maxProbeEvery)
	}
	if c.SweepEvery == 0 {
		c.SweepEvery = defaultSweep
	}
	if c.Slack == 0 {
		c.Slack = revocation.DefaultSlack
	}
	c.Slack = (c.Slack + time.Second - 1).Truncate(time.Second) // as the table does
	if c.Clock == nil {
		c.Clock = clock.System()
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return nil
}

// Node is one replica. See the package comment.
type Node struct {
	cfg     Config
	log     hclog.Logger
	table   *revocation.Table
	commits commits
	journal *journal.Journal // nil with DurabilityMemory
	calls   *calls
	ring    ringState
	started time.Duration // on the monotonic clock

	now        atomic.Int64 // guarded time, Unix milliseconds; written by the ticker
	replayed   atomic.Bool  // the journal has been read
	complete   atomic.Bool  // the table has every revocation: the journal was read and, in a cluster, compared with a peer
	clockOK    atomic.Bool  // the wall clock may be used to judge the records of others
	policyKept atomic.Bool  // the policy in force is on disk
	fenced     atomic.Bool  // somebody else uses the numbers of this run, so new origins are needed
	counts     writeCounts
	gate       *admission.Gate
	census     census

	rehearsals rehearsals

	seen          *revocation.Seen // what tokens look like
	warnedLockout atomic.Bool
	blank         atomic.Bool // there has never been a record
	settings      sync.Mutex  // held while the policy is replaced

	filters filters
	replica *replica
	members *membership // nil on a lone node
	fresh   atomic.Pointer[view.Freshness]
	elapsed *clock.Elapsed // measures the age of views and all times of replication
	after   *view.After

	// These fields belong to the goroutine that commits. Run fills onDisk before that goroutine starts.
	own    [2]origin // by lane
	onDisk onDisk

	mu      sync.Mutex // guards the fields below
	guard   *clock.Guard
	reading clock.Reading
	// replay is the progress of reading the journal, and reported the time when the log last showed it.
	replay   journal.Progress
	reported time.Duration
}

// New checks the configuration, opens the journal and takes the lock of its directory. It starts no goroutine and reads no records: see [Node.Run]. Errors
// concern the configuration, or are those of [revocation.NewTable] and [journal.Open].
func New(cfg Config) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	table, err := revocation.NewTable(revocation.TableConfig{Key: cfg.Key, Slack: cfg.Slack, Store: cfg.Store, Policy: cfg.Policy})
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, log: cfg.Logger.Named("node"), table: table, started: cfg.Clock.Mono(), elapsed: clock.NewElapsed(cfg.Clock), after: view.NewAfter(cfg.Key)}
	limits := table.Stats(0)
	forWriters := limits.Limit - cfg.Store.Reserve
	if n.cfg.NodeRecords == 0 {
		n.cfg.NodeRecords = forWriters
	}
	n.gate = admission.New(admission.Config{
		Table: table, Key: cfg.Key, Now: cfg.Clock.Now, Deadline: n.deadlineOf,
		Records: forWriters, OwnRecords: n.cfg.NodeRecords, IssuerRecords: cfg.IssuerRecords,
		Bytes: limits.BytesLimit / 10 * 9, // the rest is for tables that are being replaced, and for the next start
		Own:   func() int { return int(n.replica.held.Load()) },
		// Other nodes refuse records beyond NodeRate, also those of logouts.
		Rotations: max(1, cmp.Or(cfg.NodeRate, replication.DefaultNodeRate)/2),
	})
	n.calls = newCalls()
	n.ring = newRingState()
	n.rehearsals.recent = revocation.NewSample(sampledChecks)
	n.seen = revocation.NewSeen()
	n.rehearsals.due.Store(sampledAtOnce)
	n.replica = newReplica(n)
	n.setGuard(time.Time{})
	if cfg.Durability == DurabilityMemory {
		n.commits = &memory{node: n}
		n.blank.Store(true)
		rand.Read(n.replica.incarnation[:])
	} else {
		if err := n.openJournal(); err != nil {
			return nil, errors.Join(err, table.Close())
		}
		n.replica.incarnation = replication.Incarnation(n.journal.Incarnation())
	}
	if err := n.loadRing(); err != nil { // after the directory was locked
		return nil, errors.Join(err, n.Close())
	}
	if cfg.Cluster != nil {
		if n.members, err = newMembership(n); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	return n, nil
}

// setGuard starts guarded time. highWater is the last time that an earlier run has written to disk.
func (n *Node) setGuard(highWater time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.guard = clock.NewGuard(n.cfg.Clock, clock.GuardConfig{HighWater: highWater})
	n.reading = n.guard.Read()
	n.now.Store(n.reading.Guarded.UnixMilli())
}

// tick reads the clocks.
func (n *Node) tick() clock.Reading {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.reading
	n.reading = n.guard.Read()
	n.now.Store(n.reading.Guarded.UnixMilli())
	if n.members != nil && !n.reading.Trusted {
		n.members.jumped.Store(true)
	}
	n.clockOK.Store(believable(n.reading) && (n.members == nil || !n.members.refuses.Load()))
	if before.String() != n.reading.String() && (before.String() == "ok") != (n.reading.String() == "ok") {
		level := hclog.Warn
		if n.reading.String() == "ok" {
			level = hclog.Info
		}
		n.log.Log(level, "clock", "state", n.reading.String())
	}
	return n.reading
}

// clockWords describes the problem of the wall clock, according to a reading and to the other nodes. It returns "ok" if there is none.
func (n *Node) clockWords(r clock.Reading) string {
	apart := n.members != nil && n.members.apart()
	if s := r.String(); s != "ok" || r.Trusted && !apart {
		return s
	}
	return "has jumped, and seems right again, but no other clock has confirmed that"
}

// clockState describes the current problem of the wall clock, or returns "ok".
func (n *Node) clockState() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reading.String()
}

// Run reads the journal and then operates the node until ctx ends. It returns nil if ctx has ended it. If the journal cannot be read, it returns an error,
// and the node never becomes ready. A later failure of the disk does not end Run: writes fail and checks continue.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return n.every(ctx, tickEvery, func() {
			n.tick()
			n.rehearsals.tick()
		})
	})
	g.Go(func() error {
		if err := n.start(ctx); err != nil {
			return err
		}
		n.replayed.Store(true)
		if err := n.runJournal(ctx, g); err != nil {
			return err
		}
		var told answering
		g.Go(func() error { return n.every(ctx, time.Second, func() { n.tellAnswers(&told) }) })
		if n.members == nil {
			n.setVoters(replication.Voters{Number: 1, Hash: random() | 1, Names: []string{n.cfg.Name}}, true) // for client replicas
			n.completed()
		} else {
			n.replica.look()
			n.members.run(ctx, g)
		}
		g.Go(func() error { return n.replica.run(ctx) })
		g.Go(func() error { return n.replica.reissues(ctx) })
		g.Go(func() error { return n.ringLoop(ctx) })
		return n.every(ctx, n.cfg.SweepEvery, func() {
			if held, _ := n.table.Size(); held > 0 {
				n.blank.Store(false)
			}
			n.table.Sweep(n.Now())
			n.count()
			n.calls.sweep(n.cfg.Clock.Mono())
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

// completed marks the table as complete. From then on a token without a record in the table is not revoked, as far as this view shows.
func (n *Node) completed() {
	if n.complete.CompareAndSwap(false, true) {
		if n.members != nil && n.members.gossip != nil {
			n.members.gossip.UpdateMeta()
		}
		n.log.Info("ready", "records", n.table.Stats(n.Now()).Items, "durability", n.cfg.Durability.String())
	}
}

// Close releases the data directory and the memory. Run must have returned or never been called. The node must not be used afterwards.
func (n *Node) Close() error {
	err := n.table.Close()
	if n.journal != nil {
		err = errors.Join(n.journal.Close(), err)
	}
	return err
}

// every calls fn each interval until ctx ends.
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

// Now returns guarded time in Unix milliseconds, by which records expire. It is at most a tenth of a second old.
func (n *Node) Now() int64 { return n.now.Load() }

// Wall returns the wall clock in Unix milliseconds. It decides when tokens begin and end, as in other verifiers. If believed is false, guarded time may be
// right instead.
func (n *Node) Wall() (ms int64, believed bool) {
	r := n.tick()
	return r.Wall.UnixMilli(), n.clockOK.Load() && (n.members == nil || !n.members.apart())
}

// SetRates limits the number of records per second from callers over the network: for one writer in single calls, for one writer in streams, and for all
// writers of one issuer. 0, the default, means no limit.
func (n *Node) SetRates(writer, stream, issuer int) {
	n.gate.SetRates(admission.Rates{Writer: writer, Stream: stream, Issuer: issuer})
}

// Secret returns a secret for one purpose, which is the same on all nodes of the cluster, also after a rotation of fingerprint keys. Whoever knows the first
// fingerprint key, such as a client replica, can make it too.
func (n *Node) Secret(purpose string) (secret [32]byte) {
	h := hmac.New(sha256.New, n.cfg.Key[:])
	h.Write([]byte(purpose))
	h.Sum(secret[:0])
	return secret
}

// Slack returns how long records are kept after their ExpiresAt.
func (n *Node) Slack() time.Duration { return n.cfg.Slack }

// Replayed reports whether the journal has been read. If the node is still not ready, it waits for something else.
func (n *Node) Replayed() bool { return n.replayed.Load() }

// Policy returns the policy in force. It must not be changed.
func (n *Node) Policy() *revocation.Policy { return n.table.Policy() }

// Ready returns the reasons why the node is not ready. If there are none, checks with default options get real answers. Known revocations are reported
// earlier.
func (n *Node) Ready() []string {
	var waiting []string
	switch {
	case !n.replayed.Load():
		n.mu.Lock()
		waiting = append(waiting, "the journal is being read: "+n.replay.String())
		n.mu.Unlock()
	case !n.answers():
		waiting = append(waiting, n.members.waitingFor())
	}
	if err := n.diskError(); err != nil {
		waiting = append(waiting, "the disk refuses writes: "+err.Error())
	} else if n.journal != nil && n.replayed.Load() && !n.policyKept.Load() {
		waiting = append(waiting, "the policy in force is not on disk yet")
	}
	return waiting
}

// Freshness says which voters' records a view must include to count as fresh. A single node is the only voter.
type Freshness uint8

// The levels.
const (
	FreshnessDefault Freshness = iota
	FreshnessAny
	FreshnessQuorum
	FreshnessAll
	// FreshnessNow: the check makes a fresh read first; see [Node.ReadNow]. If that fails, a token that would be Active
	// is Unknown with the cause [revocation.CauseStale].
	FreshnessNow
)

// CheckOptions narrow a check.
type CheckOptions struct {
	Freshness    Freshness
	MaxStaleness time.Duration // 0: the default
}

// Check reports whether a token is revoked, with the default freshness. c must hold verified claims. Check does not block and allocates nothing.
func (n *Node) Check(c *revocation.Claims) revocation.Verdict { return n.CheckFresh(c, CheckOptions{}) }

// CheckFresh is Check with options. It waits only with [FreshnessNow].
func (n *Node) CheckFresh(c *revocation.Claims, o CheckOptions) (v revocation.Verdict) {
	if o.Freshness == FreshnessNow {
		return n.CheckAfter(context.Background(), c, o, nil)
	}
	f := n.fresh.Load() // before the table, which then has at least what the view says
	n.table.CheckInto(c, n.now.Load(), &v)
	n.judge(&v, f, o)
	n.sampled(c, &v)
	return v
}

// Begin starts a check before the token's signature is verified, and [Node.End] finishes it afterwards. That hides the time for memory access, which is most
// of the cost. The check uses the revocations at the time of Begin. p belongs to the caller's goroutine and may be reused.
func (n *Node) Begin(c *revocation.Claims, p *revocation.Pending) {
	p.Mark = n.fresh.Load()
	n.table.Begin(c, n.now.Load(), p)
}

// End finishes a check that Begin started.
func (n *Node) End(p *revocation.Pending) revocation.Verdict {
	f, _ := p.Mark.(*view.Freshness)
	v := p.End()
	n.judge(&v, f, CheckOptions{})
	return v
}

// Narrowed is [revocation.Table.Narrowed], for a token of which a caller knows only some claims.
func (n *Node) Narrowed(c *revocation.Claims) bool { return n.table.Narrowed(c, n.now.Load()) }

// Explain answers like [Node.Check] and also returns every shape that it tried, with the result. It allocates.
func (n *Node) Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	f := n.fresh.Load()
	v, steps := n.table.Explain(c, n.now.Load())
	n.judge(&v, f, CheckOptions{})
	return v, steps
}

// judge replaces Active by Unknown if the view is incomplete or too old. Revoked stays.
func (n *Node) judge(v *revocation.Verdict, f *view.Freshness, o CheckOptions) {
	if !n.complete.Load() {
		if v.Status == revocation.Active {
			v.Status, v.Cause = revocation.Unknown, revocation.CauseNotReady
		}
		return
	}
	if f == nil { // the view of a single node has no age
		return
	}
	limit := o.MaxStaleness
	if limit == 0 {
		limit = n.cfg.MaxStaleness
	}
	f.Judge(v, n.elapsed, o.Freshness == FreshnessAll, o.Freshness == FreshnessAny, limit)
}
