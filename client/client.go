package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/transport"
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

type expired struct{}

func (expired) Error() string { return "client: the token has expired" }
func (expired) Unwrap() error { return ErrRevoked }

// The errors of this package. Each stands for one decision of the caller.
var (
	// ErrConfig: the configuration cannot be used.
	ErrConfig = errors.New("client: invalid configuration")
	// ErrRevoked: the token is revoked. Answer 401.
	ErrRevoked = errors.New("client: the token is revoked")
	// ErrExpired: the token is older than any valid token of its issuer, so the user has to log in again. Answer 401. It matches ErrRevoked.
	ErrExpired error = expired{}
	// ErrUnknown: the replica cannot tell whether the token is revoked. Answer 503, not 401.
	ErrUnknown = errors.New("client: whether the token is revoked is unknown")
	// ErrUnavailable: no node answered.
	ErrUnavailable = errors.New("client: no node answered")
	// ErrNotConfirmed: the write is durable on the node that took it, but too few voters confirmed it in time. The receipt names them.
	ErrNotConfirmed = errors.New("client: fewer nodes than asked for have confirmed the write in time")
	// ErrClosed: the client was closed.
	ErrClosed = errors.New("client: closed")
	// ErrKeyChanged: the fingerprint key of the cluster is not the one that this replica began with. Open a new client.
	ErrKeyChanged = errors.New("client: the cluster has another fingerprint key")
	// errKeys: a filter has records under a fingerprint key that this replica does not know yet.
	errKeys = errors.New("client: a filter has records under a fingerprint key that is not known here yet")
)

// Freshness says which voters' records a view must include to count as fresh.
type Freshness uint8

// The levels. The zero Freshness is Quorum.
const (
	Quorum Freshness = iota // a majority of the voters
	All
	Any // no limit on the age of the view
)

// Mode says which records a replica holds.
type Mode uint8

// The modes. The zero Mode is Full.
const (
	// Full holds every record, so no check leaves the process. The package comment compares the memory of both modes.
	Full Mode = iota
	// Filter holds a Bloom filter of about 2 bytes per record, and the records that came after it was made. A check that the filter cannot answer asks a
	// node: about one in a thousand for tokens that are not revoked, and every one for tokens whose revocation is older than the filter.
	Filter
)

// Config of a [Client]. Zero fields mean the defaults.
type Config struct {
	// Addrs are the API addresses of nodes: host:port, or dns+name:port for all addresses of a name. Names are resolved before each session.
	// Empty: the addresses, the authority and the token are those of REVOKD_URL, or of the file in REVOKD_URL_FILE.
	Addrs []string
	// TLS is required for addresses other than loopback: see [LoadTLS]. Nil: no TLS.
	TLS *tls.Config
	// TokenFile names a file with a bearer token that identifies this client in place of a certificate. A replaced file is read within seconds. Without TLS
	// the token is sent to loopback addresses only. Empty: no token.
	TokenFile string
	// Dial connects to a node, as [net.Dialer.DialContext] does; for proxies and tests. Nil: a dialer that gives up after 3 s.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Name of this replica in the lists that nodes show. Default: the host name and a random part.
	Name string

	Mode Mode
	// AskTimeout bounds how long a check waits for nodes in Filter mode; default 500 ms.
	AskTimeout time.Duration

	Freshness    Freshness
	MaxStaleness time.Duration // default 30 s
	OnUnknown    Policy        // default Deny
	ProbeEvery   time.Duration // interval between questions to the node about what it holds; default 1 s, at most 2 s and MaxStaleness/3

	// Store limits the replica's memory.
	Store ttlstore.Config
	// MinBackoff and MaxBackoff limit the pause before the client tries another node. Default 100 ms and 5 s, with jitter.
	MinBackoff, MaxBackoff time.Duration

	// Logger is told once, with the cause, when a node refuses the client, when checks become Unknown, and when they
	// recover. Nil: no log.
	Logger hclog.Logger

	url *nodeurl.URL // set by useURL

	// For tests.
	clock        clock.Clock
	freshEvery   time.Duration
	freshAbove   int
	policyEvery  time.Duration
	balanceFirst time.Duration
}

// maxProbeEvery is short enough that neither side takes a session for dead; see silent.
const maxProbeEvery = 2 * time.Second

func (c *Config) validate() error {
	if err := c.useURL(); err != nil {
		return err
	}
	if len(c.Addrs) == 0 || len(c.Addrs) > 64 {
		return fmt.Errorf("%w: Addrs: must have 1 to 64 addresses", ErrConfig)
	}
	for _, a := range c.Addrs {
		if _, _, err := net.SplitHostPort(strings.TrimPrefix(a, "dns+")); err != nil {
			return fmt.Errorf("%w: Addrs: must be host:port or dns+name:port", ErrConfig)
		}
	}
	if c.ProbeEvery > maxProbeEvery {
		return fmt.Errorf("%w: ProbeEvery: must be at most %s, because nodes end silent sessions", ErrConfig, maxProbeEvery)
	}
	if c.MaxStaleness < 0 || c.ProbeEvery < 0 || c.MinBackoff < 0 || c.MaxBackoff < 0 || c.AskTimeout < 0 || c.Freshness > Any || c.Mode > Filter {
		return fmt.Errorf("%w: a limit is out of range", ErrConfig)
	}
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.MaxStaleness, 30*time.Second)
	def(&c.AskTimeout, 500*time.Millisecond)
	def(&c.freshEvery, freshEvery)
	def(&c.policyEvery, policyEvery)
	def(&c.balanceFirst, balanceFirst)
	if c.freshAbove == 0 {
		c.freshAbove = freshAbove
	}
	def(&c.ProbeEvery, time.Second)
	c.ProbeEvery = min(c.ProbeEvery, max(c.MaxStaleness/3, time.Millisecond))
	def(&c.MinBackoff, 100*time.Millisecond)
	def(&c.MaxBackoff, 5*time.Second)
	c.MaxBackoff = max(c.MaxBackoff, c.MinBackoff)
	if c.Name == "" {
		var b [4]byte
		rand.Read(b[:])
		host, _ := os.Hostname()
		c.Name = fmt.Sprintf("%.48s-%s", host, hex.EncodeToString(b[:]))
	}
	if len(c.Name) > 64 {
		return fmt.Errorf("%w: Name: must have 1 to 64 bytes", ErrConfig)
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.clock == nil {
		c.clock = clock.System()
	}
	if c.TokenFile != "" {
		if _, err := bearer.ReadFile(c.TokenFile); err != nil {
			return fmt.Errorf("%w: TokenFile: %w", ErrConfig, err)
		}
	}
	return nil
}

// Client is a live replica of the revocations. See the package comment.
type Client struct {
	cfg  Config
	log  hclog.Logger
	http *http.Client         // for calls to nodes
	conn *transport.Transport // under http; closed with the client

	tableConfig revocation.TableConfig
	held        atomic.Pointer[held] // replaced under mu
	store       *store               // used by core; its tables are replaced under mu

	elapsed *clock.Elapsed // measures the age of views and all times of replication

	// begun: a node has sent the fingerprint key. Until then ring and after are not set.
	begun atomic.Bool
	ring  revocation.KeyID // identifies the cluster's ring of fingerprint keys
	after *view.After
	fresh atomic.Pointer[view.Freshness]
	now   atomic.Int64 // guarded time, Unix milliseconds
	ready atomic.Bool  // whether the replica has caught up with a node since Open

	// For Filter mode.
	asking   chan struct{} // limits the calls to nodes
	askAfter atomic.Int64  // no node is asked before this time on the monotonic clock
	doubts   atomic.Uint64 // checks that the filter could not answer
	asks     atomic.Uint64 // calls to nodes
	filters  atomic.Uint64 // filters that replaced an older one

	watch watch

	moved chan struct{} // signals that wish is set
	stop  context.CancelFunc
	ended sync.WaitGroup

	mu          sync.Mutex // guards the fields below, and the ring and the policy in tableConfig
	core        *replication.Replica
	offered     revocation.Ring // the newest that a node has sent
	nodes       nodes
	scouting    scouting
	news        news
	wish        string  // address that the next session must go to
	visit       *visit  // nil: between two attempts
	stream      *stream // nil: not connected
	otherKey    bool    // a node uses another key under the number of one that this replica has
	lastPeer    replication.PeerID
	node        string // address of the node in use, or of the one to try first
	connected   time.Time
	sessions    uint64
	bytesIn     uint64
	lastError   error
	guarded     int64         // guarded time of the node
	guardedAt   time.Duration // when the node sent it, on clock
	guardedSeen time.Duration // the same, on elapsed
	reached     *sync.Cond    // signals a change of what is held, or of the session
	closed      bool
}

// Open connects to a node, takes the fingerprint key and the policy from it, and begins to copy the records. It returns when the replica exists, or when ctx
// ends. [Client.Ready] waits until the replica can answer Active. Errors match [ErrConfig] or [ErrUnavailable].
//
// If [Config.OnUnknown] is [Allow] or [DenyAfter], Open also succeeds while no node can be reached, after at most 2 s.
// The client then connects when it can. Open still fails if a node refuses the client.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := newClient(cfg)
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.conn.Close())
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	c.stop = stop
	c.ended.Go(func() {
		if !c.connect(run) {
			return
		}
		c.ended.Go(func() { c.tick(run) })
		c.ended.Go(func() { c.scout(run) })
		c.ended.Go(func() { c.look(run) })
		c.ended.Go(func() { c.renewPolicy(run) })
		if cfg.Mode == Filter {
			c.ended.Go(func() { c.refresh(run) })
		}
		c.follow(run)
	})
	return c, nil
}

// newClient returns an empty client that has not started.
func newClient(cfg Config) *Client {
	conn := transport.New(cfg.TLS, cfg.Dial)
	c := &Client{
		cfg: cfg, elapsed: clock.NewElapsed(cfg.clock), log: cfg.Logger.Named("revokd"), http: &http.Client{Transport: conn}, conn: conn, asking: make(chan struct{}, maxAsking),
	}
	c.http.Transport = cfg.withToken(conn)
	c.reached = sync.NewCond(&c.mu)
	c.moved = make(chan struct{}, 1)
	c.nodes = nodes{
		seed: maphash.MakeSeed(), resolved: make(map[string][]string), far: make(map[string]bool),
		shunned: make(map[string]time.Duration),
	}
	c.scouting = scouting{wake: make(chan struct{}, 1), earlier: make(map[string]earlier)}
	c.news = news{due: cfg.clock.Mono() + startingTime, refusals: make(map[string]refusal)}
	c.watch.init()
	c.fresh.Store(&view.Freshness{})
	return c
}

// Close ends the replica. It returns when all goroutines that Open has started have ended. Checks may still be under way, because services close while
// requests run. After Close a check answers Unknown.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.reached.Broadcast()
	c.mu.Unlock()
	c.stop()
	c.ended.Wait()
	return errors.Join(c.conn.Close(), c.letGo())
}

// gcBytes is the amount of memory for which Close starts a garbage collection.
const gcBytes = 8 << 20

// letGo replaces the table by an empty one. The memory of the table is outside the Go heap. It is freed when the garbage collector finds that no check reads
// the table any more.
func (c *Client) letGo() error {
	c.ready.Store(false) // first, so that no check answers from the empty table
	empty, err := c.emptyTable()
	if err != nil {
		return err
	}
	c.mu.Lock()
	old := c.held.Swap(&held{table: empty})
	c.mu.Unlock()
	_, bytes := old.table.Size()
	runtime.AddCleanup(old, func(t *revocation.Table) { _ = t.Close() }, old.table)
	old = nil
	if bytes > gcBytes {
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

func (c *Client) service(addr string) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(c.http, c.url(addr), connect.WithReadMaxBytes(16<<20))
}
