package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// expired is the type of [ErrExpired], which matches [ErrRevoked] but has a message of its own.
type expired struct{}

func (expired) Error() string {
	return "client: the token has expired, by its exp or by the nodes' --token-lifetime or max_token_lifetime " +
		"(TokenLifetime if they are embedded)"
}

func (expired) Unwrap() error { return ErrRevoked }

// The errors of this package. See Errors in the package comment for whether a retry helps.
var (
	// ErrConfig: the configuration or an argument cannot be used.
	ErrConfig = errors.New("client: invalid configuration")
	// ErrRevoked: the token is revoked. Answer 401.
	ErrRevoked = errors.New("client: the token is revoked")
	// ErrExpired: the token is older than any valid token of its issuer, so the user has to log in again. Answer 401.
	// It matches ErrRevoked.
	ErrExpired error = expired{}
	// ErrUnknown: the replica cannot tell whether the token is revoked. Answer 503, not 401. It matches ErrRefused too
	// if the cause is in the token or a setting, as with a token that has no exp.
	ErrUnknown = errors.New("client: whether the token is revoked is unknown")
	// ErrRefused: the call has failed, and the same call would fail again. The message names the cause, such as a wrong
	// key or credential, a token without a user, or a logout that was stored but is incomplete. Answer 500, not 401:
	// the token may still be accepted.
	ErrRefused = errors.New("client: the call was refused")
	// ErrUnavailable: no node answered.
	ErrUnavailable = errors.New("client: no node answered")
	// ErrNotConfirmed: the write is durable on the node that took it, but too few voters confirmed it in time. The
	// receipt lists which did and which did not.
	ErrNotConfirmed = errors.New("client: fewer nodes than asked for have confirmed the write in time")
	// ErrClosed: the client was closed.
	ErrClosed = errors.New("client: closed")
	// ErrKeyChanged: the cluster's fingerprint key is not the one that this replica was opened with. Open a new client.
	ErrKeyChanged = errors.New("client: the cluster has another fingerprint key")
	// errUnknownKey: a filter has records under a fingerprint key that this replica does not know yet.
	errUnknownKey = errors.New("client: a filter has records under a fingerprint key that is not known here yet")
)

// Client is a live replica of the revocations. See the package comment.
type Client struct {
	cfg           Config
	log           hclog.Logger
	http          *http.Client         // for calls to nodes
	conn          *transport.Transport // the lowest layer below http; closed with the client
	members       *transport.Members   // the layer above conn, which keeps calls away from stray nodes
	bareTransport http.RoundTripper    // all layers below http except the bearer token

	hooks     clientapi.Hooks
	isStandIn bool // this client answers for another one: see runStandIn

	tableConfig revocation.TableConfig
	data        atomic.Pointer[replicaData] // replaced under mu
	store       *store                      // used by core; its tables are replaced under mu

	elapsed *clock.Elapsed // measures staleness and all times of replication, including machine suspends

	// initialized is set once a node has sent the fingerprint key. Until then ringID and afterCodec are not set.
	initialized atomic.Bool
	ringID      revocation.KeyID               // identifies the cluster's ring of fingerprint keys
	afterCodec  *view.After                    // reads and writes consistency tokens
	fresh       atomic.Pointer[view.Freshness] // how far the replica has caught up; staleness is computed from it
	now         atomic.Int64                   // the node's jump-filtered time, in Unix milliseconds
	ready       atomic.Bool                    // whether the replica has caught up with a node since Open
	idle        atomic.Bool                    // the next check must call leaveIdle
	firstSync   atomic.Pointer[chan struct{}]  // non-nil while checks wait after Open; closed when they may go on
	standIn     atomic.Pointer[Client]         // non-nil while checks go to the nodes: see runStandIn

	nodeTimeOffset atomic.Int64 // now minus the monotonic clock; 0 until a node has sent its time

	// For Filter mode.
	lookupSlots     chan struct{} // semaphore that limits concurrent lookups
	noLookupBefore  atomic.Int64  // after a failed lookup, the monotonic time at which lookups resume
	filterHits      atomic.Uint64 // checks that the filter could not answer
	lookups         atomic.Uint64 // calls to nodes
	filterRefreshes atomic.Uint64 // filters that replaced an older one

	watch       *watch // shared with the stand-in
	reports     reports
	revocations coalescer[Ack, *revokdv1.RevokeRequest, *Receipt]
	rotations   coalescer[string, pendingRotation, rotationResult] // by the address of the node
	detached    detachedWrites
	missLogged  sync.Map                    // the minute in which logMiss last logged each kind of note
	lastService atomic.Pointer[nodeService] // the cache of service

	targetSet  chan struct{}      // signals that target is set, which cuts a backoff short
	tickNow    chan struct{}      // cuts the pause between two ticks short
	stop       context.CancelFunc // ends the background goroutines
	goroutines sync.WaitGroup     // the background goroutines, for which Close waits

	mu              sync.Mutex           // guards the fields below, and the ring and the policy in tableConfig
	core            *replication.Replica // the replication state machine
	offeredRing     revocation.Ring      // the newest key ring that a node has sent
	policy          []byte               // the policy in force, as a node has sent it
	policyRequested uint64               // sequence number of the latest request for the policy
	policyAccepted  uint64               // highest such number whose answer was accepted
	nodes           nodes
	failover        failoverState
	outage          outageState
	logged          statusLog
	target          string             // address that the next session must use; empty: any
	attempt         *connAttempt       // the current connection attempt or session; nil between attempts
	stream          *stream            // nil: not connected
	keyMismatch     bool               // a node's fingerprint key differs from this replica's key of the same number
	lastPeer        replication.PeerID // id of the latest session in core
	node            string             // address of the node in use, or of the one to try first
	connectedAt     time.Time          // when the latest session began
	sessions        uint64             // sessions begun so far
	bytesIn         uint64             // bytes of replication messages received so far
	lastError       error              // why the last session ended or failed to begin
	nodeTimeSeenAt  time.Duration      // when the node last reported its time, on Client.elapsed
	nextTick        time.Duration      // when the next tick is due, on Client.elapsed
	stateChanged    sync.Cond          // on mu; broadcast when the replicated records or the session change
	closed          bool
}

// Open connects to a node, takes the fingerprint key and the policy from it, and begins to copy the records. It returns
// when the replica exists, or when ctx ends. Errors match [ErrConfig], [ErrRefused] or [ErrUnavailable]. If Open waits
// for more than a second, it logs why: see [Config.Slog].
//
// The first checks wait for the copy. If that takes more than a moment, checks ask a node until it is done, and so they
// do in [Filter] mode until a large filter has arrived. Meanwhile a check waits for a busy node for up to 5 s, or half
// of the time that its context has left. It is then refused, whatever [Config.OnUnknown] says. That policy applies
// only in an outage: if all nodes refuse connections, have no quorum, or have been silent for 10 s (or MaxStaleness, if
// that is shorter). [Client.Ready] waits until the replica can answer by itself.
//
// If OnUnknown is [Allow] or [DenyAfter], Open also succeeds while no node can be reached, after at most 2 s. If a node
// was merely silent, Allow has checks wait for it for another 3 s. The client then connects when it can. Open still
// fails if a node refuses the client.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	hooks := clientapi.HooksOf(ctx, cfg.Addrs[0])
	if hooks.Clock != nil {
		cfg.clock = hooks.Clock
	}
	cfg.firstSyncWait = max(cfg.firstSyncWait, hooks.FirstSyncWait)
	c := newClient(cfg)
	c.setHooks(hooks)

	if err := c.start(ctx); err != nil {
		if isPermanent(err) {
			err = clientapi.Mark(err, ErrRefused)
		}
		return nil, errors.Join(err, c.conn.Close())
	}

	// A node that has not answered yet may only be busy, so tokens are not accepted unchecked either.
	if c.initialized.Load() || cfg.OnUnknown.allow && isTimeout(c.lastError) {
		c.beginFirstSync()
	}
	c.startGoroutines(ctx)
	if hooks.Opened != nil {
		hooks.Opened(c)
	}
	return c, nil
}

func (c *Client) setHooks(hooks clientapi.Hooks) {
	c.hooks = hooks
	if hooks.Transport != nil {
		c.http.Transport = hooks.Transport(c.http.Transport)
	}
}

// startGoroutines starts the background goroutines. They outlive ctx, and end with Close.
func (c *Client) startGoroutines(ctx context.Context) {
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	c.stop = stop
	c.goroutines.Go(func() { c.conn.Watch(run) })
	c.goroutines.Go(func() {
		defer c.endFirstSync()
		if !c.bootstrapLater(run) {
			return
		}
		c.goroutines.Go(func() { c.tick(run) })
		c.goroutines.Go(func() { c.runSurveys(run) })
		c.goroutines.Go(func() { c.renewPolicy(run) })
		if !c.isStandIn {
			c.goroutines.Go(func() { c.runWatcher(run) })
			c.goroutines.Go(func() { c.runReports(run) })
			if c.cfg.Mode == Filter {
				c.goroutines.Go(func() { c.refreshFilter(run) })
			} else if !c.hooks.NoStandIn {
				c.goroutines.Go(func() { c.runStandIn(run) })
			}
		}
		c.follow(run)
	})
}

// newClient returns a client that has no replica and runs nothing yet. cfg must be validated.
func newClient(cfg Config) *Client {
	conn := transport.New(cfg.TLS, cfg.Dial)
	conn.Budget = new(transport.Budget)
	c := &Client{
		cfg:         cfg,
		elapsed:     clock.NewElapsed(cfg.clock),
		log:         cfg.Logger.Named("revokd"),
		http:        &http.Client{Transport: conn},
		conn:        conn,
		watch:       new(watch),
		lookupSlots: make(chan struct{}, maxConcurrentLookups),
	}
	c.members = &transport.Members{Base: conn, Addrs: c.lastAddresses, Mono: cfg.clock.Mono}
	c.bareTransport = &transport.Deadlines{Base: c.members}
	c.http.Transport = cfg.withToken(c.bareTransport)

	c.stateChanged.L = &c.mu
	c.targetSet = make(chan struct{}, 1)
	c.tickNow = make(chan struct{}, 1)
	c.nodes = nodes{
		seed: maphash.MakeSeed(), resolved: make(map[string][]string), far: make(map[string]bool),
		penalized: make(map[string]time.Duration),
	}
	c.failover = failoverState{wake: make(chan struct{}, 1), outdated: make(map[string]outdatedNode)}
	c.outage.refused = make(map[string]bool)
	mono := cfg.clock.Mono()
	c.logged = statusLog{opened: mono, quietUntil: mono + startupGrace, refusals: make(map[string]refusal)}

	c.revocations.init()
	c.rotations.init()
	c.detached.running = make(map[*detachedWrite]struct{})
	c.watch.init()
	c.reports.late.FromProvider = c.reports.isProvider
	c.reports.seen = revocation.NewTokenStats()
	c.reports.wake = make(chan struct{}, 1)
	c.fresh.Store(&view.Freshness{})
	return c
}

// Close ends the replica. It returns when all goroutines that Open has started have ended. Checks may still be under
// way, because services close while requests run. After Close a check answers Unknown.
//
// Close first waits up to 15 s for the logouts, revocations and blocks that have begun.
func (c *Client) Close() error {
	c.detached.drain()

	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.stateChanged.Broadcast()
	c.mu.Unlock()

	c.stop()
	c.goroutines.Wait()
	return errors.Join(c.conn.Close(), c.releaseTable())
}

// forceGCBytes is the table size above which Close forces a garbage collection.
const forceGCBytes = 8 << 20

// releaseTable replaces the table with an empty one. The old table's memory is outside the Go heap, and checks may
// still be reading it, so a cleanup frees it once the garbage collector finds it unreachable.
func (c *Client) releaseTable() error {
	c.ready.Store(false) // first, so that no check answers from the empty table
	empty, err := c.emptyTable()
	if err != nil {
		return err
	}

	c.mu.Lock()
	old := c.data.Swap(&replicaData{table: empty, placeholder: !c.initialized.Load()})
	c.mu.Unlock()

	_, bytes := old.table.Size()
	runtime.AddCleanup(old, func(t *revocation.Table) { _ = t.Close() }, old.table)
	old = nil
	if bytes > forceGCBytes {
		runtime.GC()
	}
	return nil
}

func random() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

func (c *Client) url(addr string) string {
	if c.cfg.TLS != nil {
		return "https://" + addr
	}
	return "http://" + addr
}

func (c *Client) clusterService(addr string) revokdv1connect.ClusterServiceClient {
	return revokdv1connect.NewClusterServiceClient(c.http, c.url(addr))
}

// nodeService is the RevocationService of one node.
type nodeService struct {
	revokdv1connect.RevocationServiceClient
	addr string
}

// service returns the RevocationService of the node at addr. It caches the last Connect client that it has built,
// because building one costs more than a call.
func (c *Client) service(addr string) revokdv1connect.RevocationServiceClient {
	s := c.lastService.Load()
	if s == nil || s.addr != addr {
		limit := connect.WithReadMaxBytes(16 << 20)
		s = &nodeService{revokdv1connect.NewRevocationServiceClient(c.http, c.url(addr), limit), addr}
		c.lastService.Store(s)
	}
	return s
}
