package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
)

// Config configures [Members]. Zero fields mean the defaults.
type Config struct {
	_ struct{}

	// Name of this node, unique in the cluster: up to 128 printable ASCII characters without a slash. Required.
	Name string
	// Bind is the gossip address, ip:port, for UDP and TCP. Port 0 takes a free port. Required.
	Bind string
	// Advertise is the ip:port at which others reach Bind, if it differs.
	Advertise string
	// Seeds are the addresses through which this node joins: host:port, dns+name:port (all addresses of a name) or
	// dnssrv+name (an SRV record). They are resolved and retried in each round until they are members.
	Seeds []string
	// Meta returns the metadata of this node. It is called at the start and after each [Members.UpdateMeta]. Required.
	Meta func() Meta
	// Keys are the AES keys for gossip. The first encrypts, and all decrypt. They are required unless gossip stays on a
	// loopback address.
	Keys [][]byte
	// KeyFile stores keys that were installed at run time, with mode 0600. If the file exists, it overrides Keys.
	KeyFile string
	// FixedKeys means that only [Members.SetKeys] changes the keys, because the program gets them from elsewhere.
	// KeyFile is not used, other changes fail with [ErrKeysUnchanged], and no key is passed to other members.
	FixedKeys bool
	// Label separates clusters on the same network. It has at most 255 bytes, and gives no protection without a key.
	// With up to 156 bytes, all packets fit an MTU of 1280.
	Label string
	// PeersFile stores the names and addresses of members for the next start. If it is empty, none are stored.
	PeersFile string
	// Resolver resolves Seeds. Default [net.DefaultResolver].
	Resolver Resolver
	// Transport carries gossip. If it is nil, gossip uses UDP and TCP at Bind. Run shuts it down.
	Transport memberlist.Transport
	// RejoinEvery is the average time between two rounds of joining. Default 2 s.
	RejoinEvery time.Duration
	// IsVoter, if not nil, reports whether this node's voters include one of that name. It must not block.
	IsVoter func(name string) bool
	// OnChange, if not nil, is called with all members after a change. Calls come from one goroutine, and one call may
	// cover several changes. A slow call delays only later calls.
	OnChange func([]Member)
	// OnMessage is called with each message of [Members.Broadcast] that arrives, and may retain it. It must not block.
	// Any holder of a gossip key can forge messages. If OnMessage is nil, messages are neither sent nor accepted.
	OnMessage func([]byte)
	Clock     clock.Clock
	Logger    hclog.Logger

	maxStreams int  // for tests: overrides the limit of concurrent inbound streams
	joinOnce   bool // for tests: never rejoin, like plain memberlist
}

// ErrConfig is matched by errors of [New] about the configuration.
var ErrConfig = errors.New("cluster: invalid configuration")

// validate checks c, fills in its defaults and returns its parsed addresses. advertise is zero if none is configured.
func (c *Config) validate() (bind, advertise netip.AddrPort, err error) {
	refuse := func(format string, args ...any) (netip.AddrPort, netip.AddrPort, error) {
		return netip.AddrPort{}, netip.AddrPort{}, fmt.Errorf("%w: "+format, append([]any{ErrConfig}, args...)...)
	}

	if !validName(c.Name) {
		return refuse("Name %q: must have 1 to %d printable ASCII characters and no slash", c.Name, maxNameLen)
	}
	if bind, err = netip.ParseAddrPort(c.Bind); err != nil {
		return refuse("Bind %q: must be ip:port", c.Bind)
	}
	if c.Advertise != "" {
		advertise, err = netip.ParseAddrPort(c.Advertise)
		if err != nil || advertise.Addr().IsUnspecified() || advertise.Port() == 0 {
			return refuse("Advertise %q: must be the ip:port at which others reach this node", c.Advertise)
		}
	}
	if c.Meta == nil {
		return refuse("Meta is nil")
	}
	if len(c.Label) > memberlist.LabelMaxSize {
		return refuse("Label has %d bytes, at most %d", len(c.Label), memberlist.LabelMaxSize)
	}
	if c.RejoinEvery < 0 {
		return refuse("RejoinEvery is negative")
	}

	if c.RejoinEvery == 0 {
		c.RejoinEvery = 2 * time.Second
	}
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	if c.Clock == nil {
		c.Clock = clock.System()
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.maxStreams == 0 {
		c.maxStreams = maxStreams
	}
	return bind, advertise, nil
}

// Errors of [Members.Run], [Members.Leave] and [Members.Forget].
var (
	ErrRan        = errors.New("cluster: Run was called before")
	ErrNotRunning = errors.New("cluster: not running")
	ErrPresent    = errors.New("cluster: the member is alive")
)

// Members is this node's view of the cluster membership, and runs its gossip. See the package comment.
type Members struct {
	cfg             Config
	bind, advertise netip.AddrPort // parsed from cfg; advertise is zero if none is configured
	log             hclog.Logger
	logLimiter      *logLimiter
	ring            *keyring
	table           *memberTable
	refused         refusalCounts
	joins           joinStats

	runCalled       atomic.Bool                 // Run has been called
	started         chan struct{}               // closed when this node can be reached
	runDone         chan struct{}               // closed when Run returns
	leaveRequested  chan struct{}               // closed by Leave
	leaveOnce       sync.Once                   // closes leaveRequested
	joinNow         chan struct{}               // triggers a join round
	metaChanged     chan struct{}               // triggers an announcement of changed metadata
	firstRoundDone  atomic.Bool                 // the first join round has ended
	ownsName        atomic.Bool                 // this node has met a member, and its name was not in use elsewhere
	joinFailures    atomic.Pointer[health.List] // why this node has not joined any other; nil once it has
	nameConflict    chan error                  // receives the error if another node has this node's name
	announceLeaving atomic.Bool                 // announce the state Leaving, whatever Config.Meta returns

	memberlist *memberlist.Memberlist // runs the gossip protocol; set before started is closed
	transport  *transport             // carries memberlist's traffic; set before started is closed

	hadPeers bool // the peers file listed another member when New read it

	// While Run runs, only the rejoin loop uses these fields.
	rememberedPeers  []peer        // the peers to rejoin, most recently alive first
	savedSealCounts  string        // the keys' message counters, as last written to the peers file
	conflictWarnedAt time.Duration // monotonic time of the last duplicate-name warning; 0 if there was none

	metaMu sync.Mutex // held while Config.Meta is called and stored, so that the latest result wins

	mu      sync.Mutex // guards the fields below
	invited []string   // the seeds of the last Join
	seeds   []string   // validated seeds without duplicates; the slice is replaced, never modified
}

// New checks the configuration and reads the files of keys and peers. It starts no goroutine.
func New(cfg Config) (*Members, error) {
	bind, advertise, err := cfg.validate()
	if err != nil {
		return nil, err
	}

	if cfg.FixedKeys {
		cfg.KeyFile = ""
	}
	keys, err := openKeyring(cfg.KeyFile, cfg.Keys)
	if err != nil {
		return nil, err
	}

	// Without a key gossip is not encrypted, and must stay on this machine.
	loopback := len(keys.all()) == 0
	if loopback && (!bind.Addr().IsLoopback() || cfg.Advertise != "" && !advertise.Addr().IsLoopback()) {
		return nil, fmt.Errorf("%w: gossip at %s would not be encrypted: give every node the same gossip key of "+
			"32 random bytes, or bind to 127.0.0.1", ErrNoKey, cfg.Bind)
	}

	m := &Members{
		cfg:            cfg,
		bind:           bind,
		advertise:      advertise,
		log:            cfg.Logger.Named("cluster"),
		ring:           keys,
		table:          newMemberTable(cfg.Name, loopback, cfg.Clock),
		started:        make(chan struct{}),
		runDone:        make(chan struct{}),
		leaveRequested: make(chan struct{}),
		joinNow:        make(chan struct{}, 1),
		metaChanged:    make(chan struct{}, 1),
		nameConflict:   make(chan error, 1),
	}
	m.table.broadcasts.init(cfg.OnMessage)
	m.logLimiter = newLogLimiter(m.log, cfg.Clock.Mono)

	if err := m.addSeeds(cfg.Seeds); err != nil {
		return nil, err
	}
	if m.rememberedPeers, err = readPeers(cfg.PeersFile, keys); err != nil {
		return nil, err
	}
	m.hadPeers = len(m.rememberedPeers) > 0
	return m, nil
}

// These timeouts limit how long this node waits.
const (
	leavingMetaTimeout = 250 * time.Millisecond // for the state Leaving to be broadcast; about one gossip round
	leaveTimeout       = 3 * time.Second        // for the leave message to be broadcast
	streamTimeout      = 3 * time.Second        // for a dial, and for each direction of a stream
	metaTimeout        = 2 * time.Second        // for changed metadata to be broadcast
)

// Run gossips until ctx ends or [Members.Leave] is called, then announces the state [Leaving] and leaves the cluster.
// It returns within a few seconds of that, once everything it started has ended. The error is nil unless the start
// failed or another node has this node's name ([ErrName]).
func (m *Members) Run(ctx context.Context) error {
	if !m.runCalled.CompareAndSwap(false, true) {
		return ErrRan
	}
	defer close(m.runDone)

	if err := m.start(); err != nil {
		return err
	}
	close(m.started)

	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	var g errgroup.Group
	g.Go(func() error { m.rejoinLoop(inner); return nil })
	publisherDone := make(chan struct{})
	g.Go(func() error { defer close(publisherDone); m.publishLoop(inner); return nil })
	g.Go(func() error { m.notifyLoop(inner); return nil })

	var nameErr error
	select {
	case <-ctx.Done():
	case <-m.leaveRequested:
	case nameErr = <-m.nameConflict:
	}
	cancel()

	// Another node may be running under this node's name. In that case stop without a leave message, because the
	// members would take it to mean that the other node has left.
	if _, disputed := m.Rival(); disputed {
		return errors.Join(nameErr, m.memberlist.Shutdown(), g.Wait())
	}

	// Announce the state Leaving. Wait for publishLoop first, because memberlist's UpdateNode must not be called
	// concurrently.
	<-publisherDone
	m.announceLeaving.Store(true)
	if changed, err := m.refreshMeta(); err != nil {
		m.log.Error("the metadata cannot be announced", "error", err)
	} else if changed {
		_ = m.memberlist.UpdateNode(leavingMetaTimeout) // a timeout is harmless: the leave message follows
	}

	if err := m.memberlist.Leave(leaveTimeout); err != nil {
		m.log.Warn("no node has confirmed the departure; the others will notice it", "error", err)
	}
	err := m.memberlist.Shutdown()
	return errors.Join(err, g.Wait())
}

// start opens the sockets and makes this node the first member.
func (m *Members) start() error {
	base := m.cfg.Transport
	if _, err := m.refreshMeta(); err != nil {
		if base != nil {
			err = errors.Join(err, base.Shutdown())
		}
		return err
	}

	// memberlist needs a standard log.Logger. This one rewrites each line to the form "[LEVEL] text", which
	// m.logLimiter parses.
	logger := hclog.New(&hclog.LoggerOptions{Output: m.logLimiter, Level: hclog.Trace, DisableTime: true}).
		StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})

		// Open the sockets, unless the caller has provided a transport.
	for attempt := 1; base == nil; attempt++ {
		t, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{m.bind.Addr().String()}, BindPort: int(m.bind.Port()), Logger: logger,
		})
		switch {
		case err == nil:
			base = t
		case m.bind.Port() != 0 || attempt == 10: // retry for port 0: the chosen TCP port may be taken for UDP
			return fmt.Errorf("cluster: %w", err)
		}
	}
	m.transport = newTransport(base, &m.cfg, m.ring, m.table, &m.refused)
	m.transport.onAnswer = m.considerAnswer
	m.table.declareLeft = m.transport.declareLeft
	m.table.isVoter = m.cfg.IsVoter
	m.table.seedless = len(m.cfg.Seeds) == 0

	c := memberlist.DefaultLANConfig()
	c.Name = m.cfg.Name
	c.Transport = m.transport
	if m.cfg.Advertise != "" {
		c.AdvertiseAddr, c.AdvertisePort = m.advertise.Addr().String(), int(m.advertise.Port())
	} else if m.bind.Addr().IsUnspecified() && m.cfg.Transport == nil {
		ip, port, err := defaultAdvertiseAddr(base)
		if err != nil {
			return errors.Join(fmt.Errorf("cluster: %w", err), m.transport.Shutdown())
		}
		c.AdvertiseAddr, c.AdvertisePort = ip.String(), port
	}

	c.Logger = logger
	c.Delegate = m.table
	c.Events = m.table
	c.Alive = m.table
	c.Conflict = m.table
	c.EnableCompression = false
	// Keep packets within the MTU. This also limits the gossip that is piggybacked on a ping (memberlist PR 239).
	c.UDPBufferSize = max(mtu-m.transport.overhead(), maxFramedSize)
	c.TCPTimeout = streamTimeout
	c.PushPullInterval = 15 * time.Second
	// Let a node reuse a dead member's name from a new address at once. Zero would mean never.
	c.DeadNodeReclaimTime = time.Nanosecond

	list, err := memberlist.Create(c)
	if err != nil {
		return errors.Join(fmt.Errorf("cluster: %w", err), m.transport.Shutdown())
	}
	m.memberlist = list
	return nil
}

// refreshMeta calls Config.Meta and stores the result for the next announcement.
func (m *Members) refreshMeta() (changed bool, err error) {
	m.metaMu.Lock()
	defer m.metaMu.Unlock()
	meta := m.cfg.Meta()
	if m.announceLeaving.Load() {
		meta.State = Leaving
	}
	return m.table.setLocalMeta(meta)
}

// publishLoop announces changed metadata. It waits until each announcement has been broadcast, so that a flapping state
// does not fill memberlist's queue.
func (m *Members) publishLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.metaChanged:
		}

		changed, err := m.refreshMeta()
		if err != nil {
			m.log.Error("the metadata cannot be announced", "error", err)
		}
		if changed {
			limit := metaTimeout
			if m.announceLeaving.Load() {
				limit = leavingMetaTimeout
			}
			_ = m.memberlist.UpdateNode(limit) // the only error is a timeout
		}
	}
}

// notifyLoop calls Config.OnChange after changes of the member list, until ctx ends.
func (m *Members) notifyLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.table.changed:
			if m.cfg.OnChange != nil {
				m.cfg.OnChange(m.table.list())
			}
		}
	}
}

// Started returns a channel that is closed when this node can be reached.
func (m *Members) Started() <-chan struct{} { return m.started }

// Looked reports whether the first join round has ended, in which this node contacts its seeds and remembered peers (up
// to 16 of each). Those that were reachable are members by then.
func (m *Members) Looked() bool { return m.firstRoundDone.Load() }

// Members returns the members sorted by name, including this node and members that have recently died or left.
func (m *Members) Members() []Member { return m.table.list() }

// HadPeers reports whether [Config.PeersFile] listed another member when m was made.
func (m *Members) HadPeers() bool { return m.hadPeers }

// Local returns this node's own entry. Its address is set once [Members.Started] is closed.
func (m *Members) Local() Member { return m.table.local() }

// UpdateMeta makes this node call Config.Meta and announce the result. It does not wait.
func (m *Members) UpdateMeta() {
	select {
	case m.metaChanged <- struct{}{}:
	default:
	}
}

// AnnounceLeaving gossips the state [Leaving] ahead of time, without waiting. The node stays a member until Run ends.
func (m *Members) AnnounceLeaving() {
	m.announceLeaving.Store(true)
	m.UpdateMeta()
}

// Join adds seeds and starts a round of joining. It does not wait. [Members.Members] shows the result. If the
// first nodes that answer there are of other kin, the two clusters merge.
func (m *Members) Join(seeds []string) error {
	if err := m.addSeeds(seeds); err != nil {
		return err
	}
	m.mu.Lock()
	m.invited = slices.Clone(seeds)
	m.mu.Unlock()
	m.table.adoption.reinvite()

	select {
	case m.joinNow <- struct{}{}:
	default:
	}
	return nil
}

// Leave makes this node leave the cluster and ends Run. It waits for that until ctx ends.
func (m *Members) Leave(ctx context.Context) error {
	if !m.runCalled.Load() {
		return ErrNotRunning
	}

	m.leaveOnce.Do(func() { close(m.leaveRequested) })
	select {
	case <-m.runDone:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Forget marks a dead member as [Left] on this node only, which then stops trying to rejoin it. If the member comes
// back, it is admitted again. Forgetting an unknown member is not an error. If the member is alive or suspected, the
// error is [ErrPresent].
func (m *Members) Forget(name string) error { return m.table.forget(name) }

// SetKeys replaces the ring of this node, which then encrypts with the first key. The list must not be empty.
func (m *Members) SetKeys(keys [][]byte) error { return m.ring.replace(keys) }

// checkKeysMutable returns an error if [Config.FixedKeys] is set.
func (m *Members) checkKeysMutable() error {
	if !m.cfg.FixedKeys {
		return nil
	}
	why := m.cfg.Name + " derives them from the cluster secret: see revokd secret next"
	return withReasons(ErrKeysUnchanged, []string{why})
}

// keyToShare returns the secret key with this id, or nil if this node does not have it. It exists to pass the key to a
// member that was down when the key was installed.
func (m *Members) keyToShare(id string) []byte {
	for _, s := range m.ring.all() {
		if s.id == id {
			return bytes.Clone(s.key)
		}
	}
	return nil
}

// Stats holds the member counts, and counters since the start of this node.
type Stats struct {
	Alive, Suspect, Dead, Left int // number of members, including this node
	Health                     int // memberlist's health score: 0 is healthy; higher is slower to suspect others

	Rounds      uint64 // join rounds
	Joins       uint64 // join attempts (push/pull state exchanges) that this node has started
	JoinsFailed uint64
	Unresolved  uint64 // failed resolutions of seeds, counted in each round

	PacketsIn, PacketsOut uint64
	BytesIn, BytesOut     uint64

	RefusedKey         uint64 // packets and streams without a key of the ring, or with another label
	RefusedKind        uint64 // messages that are malformed or do not concern membership
	RefusedIncarnation uint64 // messages with an incarnation number close to overflow
	RefusedStreams     uint64 // streams beyond the limit of concurrent ones
	RefusedMembers     uint64 // announcements of nodes that were not admitted
	Conflicts          uint64 // announcements of a name at a second address

	// Sealed counts the messages that this node has encrypted with the primary key, across restarts. The key is safe
	// while the sum over all nodes is below 2^32.
	Sealed       uint64
	LinesLeftOut uint64 // dropped lines of memberlist's log
}

// Stats returns the current counters.
func (m *Members) Stats() Stats {
	s := Stats{
		Rounds:             m.joins.rounds.Load(),
		Joins:              m.joins.tried.Load(),
		JoinsFailed:        m.joins.failed.Load(),
		Unresolved:         m.joins.unresolved.Load(),
		RefusedKey:         m.refused.wrongKey.Load(),
		RefusedKind:        m.refused.badMessage.Load(),
		RefusedIncarnation: m.refused.highIncarnation.Load(),
		RefusedStreams:     m.refused.excessStreams.Load(),
		RefusedMembers:     m.table.refused.Load(),
		Conflicts:          m.table.conflicts.Load(),
		LinesLeftOut:       m.logLimiter.droppedLines(),
	}

	for _, member := range m.table.list() {
		switch member.Status {
		case Alive:
			s.Alive++
		case Suspect:
			s.Suspect++
		case Dead:
			s.Dead++
		case Left:
			s.Left++
		}
	}

	if keys := m.ring.all(); len(keys) > 0 {
		s.Sealed = keys[0].sealCount.Load()
	}

	// memberlist and the transport exist only after the start.
	select {
	case <-m.started:
		s.Health = m.memberlist.GetHealthScore()
		s.PacketsIn = m.transport.packetsIn.Load()
		s.PacketsOut = m.transport.packetsOut.Load()
		s.BytesIn = m.transport.bytesIn.Load()
		s.BytesOut = m.transport.bytesOut.Load()
	default:
	}
	return s
}

// peersByStatus returns the members that are alive (including this node), suspected, and have left. It omits dead
// members.
func (m *Members) peersByStatus() (live, suspect, left []peer) {
	for _, member := range m.table.list() {
		p := peer{member.Name, member.Addr}
		switch member.Status {
		case Alive:
			live = append(live, p)
		case Suspect:
			suspect = append(suspect, p)
		case Left:
			left = append(left, p)
		}
	}
	return live, suspect, left
}
