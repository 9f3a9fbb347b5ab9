// Package sim is a deterministic simulator for clusters of [replication.Replica]. It runs in virtual time, on one
// goroutine and from one seed. It simulates hosts, disks, networks and clocks, injects faults into all of them, and
// checks the guarantees of package replication against what really happened.
//
// The simulator knows the ground truth: the record behind every dot, the content of every disk, and when each write was
// acknowledged. The replicas know only what they are sent. Voters are chosen by the real state machine of package
// voters, and records are joined by package revocation.
//
// A violated guarantee ends the run with a message that says when, where and what. The same [Options] give the same
// [Result], bit for bit.
//
// # Concurrency
//
// A [World] is not safe for concurrent use. The zero World is not usable: see [New].
package sim

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
)

// Options say what to simulate. Zero fields mean the defaults.
type Options struct {
	Seed    uint64
	Nodes   int           // default 3
	Clients int           // replicas that only read
	For     time.Duration // duration of faults and writes; default 1.5 s
	Rogue   bool          // add a Byzantine host: see rogue
	Gossip  bool          // nodes send records by gossip datagrams as well as over sessions
	Calm    bool          // no faults and no random writes
	Leases  bool          // writes wait for the holders of leases, and replicas probe at their default interval
	Mutant  string        // name of a bug to plant: see Mutants
	Config  func(*replication.Config)

	// large makes a run cheaper: it has no voters, no disk faults and no invariant checks. A run with more than
	// voters.MaxVoters nodes is always large.
	large bool
	// drifts makes clocks run at different rates.
	drifts bool
	// sharesCredentials gives most clients and libraries the same credential. Otherwise each has its own.
	sharesCredentials bool
}

// Result holds the counters and failures of a run.
type Result struct {
	Trace    uint64 // a hash over everything that happened
	Events   uint64
	Virtual  time.Duration
	Messages uint64
	Bytes    uint64
	Writes   int
	Quorum   int // writes that a majority acknowledged
	Crashes  int
	Wipes    int
	Rolls    int // restarts of a host with the other protocol version
	Cuts     int // links cut for a while, one way or both
	Pauses   int
	Steps    int // wall clock jumps
	Refusals int // batches of records that a disk refused
	Hangs    int // times that a disk hung
	Refused  int // writes that a node refused because of its disk
	Unsynced int // crashes of a writer between sending and fsync
	InPull   int // crashes of a writer while it fetched records that it had lost
	InScan   int // crashes triggered by a host sending or receiving a scan
	Upgraded int // origins rewritten on disk in the format of release 0.5
	Retries  int // writes repeated because no majority had acknowledged them
	Breaks   int // sessions that ended
	Scans    uint64
	Pulls    uint64
	Reissued uint64
	Repaired uint64
	Gossiped uint64 // records that a datagram delivered first
	Forged   int    // forged datagrams sent
	Checked  uint64 // acknowledged writes looked up on replicas that claimed to be fresh
	Approved int    // writes that no lease kept from returning any longer
	Delayed  int    // those of them that had waited for more than half a lease
	Short    int    // short leases of clients and libraries, counted at each approval
	Withheld int    // likewise
	Current  uint64 // approved writes looked up at the holder of a lease, or after a quorum read
	Reads    int    // quorum reads
	Resigns  int    // graceful stops
	Changes  int    // times that a node adopted other voters
	Failures []string
}

// mutantName is the name of a planted bug: see [Mutants].
type mutantName string

// World is one simulated cluster.
type World struct {
	opts     Options
	mutant   mutantName // the planted bug, or ""
	rng      *rand.Rand
	now      time.Duration // virtual time
	eventSeq uint64        // number of events scheduled; orders those with equal times
	queue    eventQueue
	trace    uint64 // running hash for Result.Trace
	result   Result

	nodes      []*host // the honest nodes; hosts also has the clients and the rogue
	hosts      []*host
	rogue      *host // the host that forges messages, or nil without Options.Rogue
	byName     map[string]*host
	links      []*link
	lastPeerID replication.PeerID
	// Ground truth: each origin's records, by sequence number - 1.
	originRecords map[replication.OriginID][]replication.Record
	writes        []*write
	acked         []*write                      // writes that a majority has acknowledged, oldest first
	retryCursor   int                           // length of the prefix of writes that checkRetries has handled
	durableBlocks map[replication.Record]bool   // the blocks and unblocks that have ever been on a disk
	cut           map[[2]*host]bool             // pairs (from, to) between which no message passes
	faultsOff     bool                          // no random faults are injected
	reusedOrigins map[replication.OriginID]bool // origins whose dots a clone or a rogue may have reused
	forgotten     map[replication.OriginID]bool // origins that some replica has dropped after ForgetAfter
	bootstrapping bool                          // the first voters are still being agreed on

	libraries     []*library
	approved      []*write      // oldest first: see leases.go
	maxWait       time.Duration // the limit of a write's wait; 0: none
	checksOff     bool          // startChecks has ended
	changesVoters bool          // an operator adds and removes voters

	keyCount   uint64 // number of distinct keys that the workload writes
	shortLived bool   // half of the workload's records expire within seconds

	latency      [2]time.Duration      // minimum and maximum delay of a message
	cutTimeout   time.Duration         // time after which a connection over a cut link breaks
	fsyncLatency [2]time.Duration      // minimum and maximum duration of an fsync
	large        bool                  // the run has no voters, disk faults or invariant checks
	antiEntropy  bool                  // anti-entropy is on
	onNewKey     func(replication.Key) // called when a store gets a new key; may be nil
}

// event is a function that is scheduled for a virtual time.
type event struct {
	at  time.Duration
	seq uint64
	do  func()
}

// eventQueue is a priority queue with the earliest event first.
type eventQueue []event

func (a *event) before(b *event) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }

// push and pop maintain a 4-ary heap. container/heap would allocate on every call.
func (e *eventQueue) push(a event) {
	h := append(*e, a)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !a.before(&h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = a
	*e = h
}

func (e *eventQueue) pop() event {
	h := *e
	first, last := h[0], h[len(h)-1]
	h[len(h)-1] = event{}
	h = h[:len(h)-1]
	*e = h
	if len(h) == 0 {
		return first
	}

	// Sift the last element down from the root.
	i := 0
	for {
		least := 4*i + 1
		if least >= len(h) {
			break
		}
		for c := least + 1; c < min(4*i+5, len(h)); c++ {
			if h[c].before(&h[least]) {
				least = c
			}
		}
		if !h[least].before(&last) {
			break
		}
		h[i] = h[least]
		i = least
	}
	h[i] = last
	return first
}

func (w *World) after(d time.Duration, do func()) { w.scheduleAt(w.now+d, do) }

func (w *World) scheduleAt(t time.Duration, do func()) {
	w.eventSeq++
	w.queue.push(event{max(t, w.now), w.eventSeq, do})
}

// run processes events until the given virtual time or the first failure.
func (w *World) run(until time.Duration) {
	for len(w.queue) > 0 && w.queue[0].at <= until && len(w.result.Failures) == 0 {
		a := w.queue.pop()
		w.now = a.at
		w.result.Events++
		a.do()
	}
	w.now = max(w.now, until)
}

// skipTime lets d pass in which nothing happens, as if all machines were suspended. Sessions time out meanwhile.
func (w *World) skipTime(d time.Duration) {
	w.now += d
	for i := range w.queue {
		w.queue[i].at += d
	}
	for _, h := range w.hosts {
		h.wipedAt += d
	}
	for _, l := range w.links {
		if l.conn != nil {
			l.conn.close(true)
		}
	}
}

func (w *World) failf(format string, args ...any) {
	if w.rogue != nil {
		format += " (with a rogue)"
	}
	if len(w.result.Failures) < 5 {
		w.result.Failures = append(w.result.Failures, fmt.Sprintf("%v: ", w.now)+fmt.Sprintf(format, args...))
	}
}

// addToTrace mixes the time and values into the trace hash. The first value identifies the kind of event.
func (w *World) addToTrace(values ...uint64) {
	h := mix(w.trace, uint64(w.now))
	for _, v := range values {
		h = mix(h, v)
	}
	w.trace = h
}

// randomDuration returns a random duration in [a, b), or a if that range is empty.
func (w *World) randomDuration(a, b time.Duration) time.Duration {
	if b <= a {
		return a
	}
	return a + time.Duration(w.rng.Int64N(int64(b-a)))
}

func (w *World) chance(p float64) bool { return w.rng.Float64() < p }

// New returns a cluster whose hosts have started. They have yet to agree on the voters.
func New(o Options) *World {
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.For == 0 {
		o.For = 1500 * time.Millisecond
	}

	w := &World{
		opts:          o,
		mutant:        mutantName(o.Mutant),
		rng:           rand.New(rand.NewPCG(o.Seed, 1)),
		byName:        make(map[string]*host),
		originRecords: make(map[replication.OriginID][]replication.Record),
		durableBlocks: make(map[replication.Record]bool),
		forgotten:     make(map[replication.OriginID]bool),
		cut:           make(map[[2]*host]bool),
		reusedOrigins: make(map[replication.OriginID]bool),
		latency:       [2]time.Duration{100 * time.Microsecond, 500 * time.Microsecond},
		cutTimeout:    300 * time.Millisecond,
		fsyncLatency:  [2]time.Duration{100 * time.Microsecond, 3 * time.Millisecond},
		faultsOff:     true,
		bootstrapping: true,
		large:         o.large || o.Nodes > voters.MaxVoters,
	}

	for i := range o.Nodes {
		w.nodes = append(w.nodes, w.addHost(fmt.Sprintf("n%d", i+1), uint64(i+1), false))
	}
	for i := range o.Clients {
		w.addHost(fmt.Sprintf("c%d", i+1), uint64(o.Nodes+i+1), true)
	}
	w.connectAll()
	if o.Rogue {
		w.addRogue()
	}

	for _, h := range w.hosts {
		h.start()
	}
	return w
}

func (w *World) addHost(name string, id uint64, client bool) *host {
	h := &host{
		w: w, name: name, id: id, client: client, disk: newDisk(),
		rng: rand.New(rand.NewPCG(w.opts.Seed, id+99)),
	}
	h.incarnationID = h.newIncarnation()
	h.clock.drift = w.randomDrift()
	if client {
		h.credential = w.randomCredential(name)
	}
	w.hosts = append(w.hosts, h)
	w.byName[name] = h
	return h
}

// connectAll creates the links between the nodes, and from each client to a random node.
func (w *World) connectAll() {
	n := len(w.nodes)
	for i := range n {
		for j := i + 1; j < n; j++ {
			if replication.Near(i, j, n) {
				w.links = append(w.links, &link{w: w, ends: [2]*host{w.nodes[i], w.nodes[j]}})
			}
		}
	}
	for _, c := range w.hosts[n:] {
		w.links = append(w.links, &link{w: w, ends: [2]*host{c, w.nodes[w.rng.IntN(n)]}})
	}

	for _, l := range w.links {
		l.ends[0].links = append(l.ends[0].links, l)
		if l.ends[0].client {
			continue
		}
		l.ends[1].links = append(l.ends[1].links, l)
	}
}

// link is a pair of hosts that should be connected, and that reconnect whenever their connection breaks. A client's
// link can move to another node.
type link struct {
	w       *World
	ends    [2]*host
	dead    bool // the link is down for the whole run
	conn    *conn
	dialing bool // a dial is under way
}

// conn is a simulated TCP connection: two ends, with ordered delivery in both directions.
type conn struct {
	link         *link
	ends         [2]*session
	lastArrival  [2]time.Duration // by end: arrival time of the last message
	queue        [2][]packet      // by end: messages in flight
	timerRunning [2]bool          // by end: a timeout is running because the link is cut
	closed       bool
}

type packet struct {
	at      time.Duration
	message []byte
}

// session is one end of a conn.
type session struct {
	id          replication.PeerID
	conn        *conn
	side        int // index in conn.ends
	host        *host
	remote      *host
	filling     bool
	open        bool
	sent        bool // this end has sent a message
	established bool // this end has received a message too long to be just a hello (over 100 bytes)
}

func (w *World) isCut(from, to *host) bool { return w.cut[[2]*host{from, to}] }

// dial opens a session over the link after a delay, and retries while the other end is unreachable.
func (l *link) dial(after time.Duration) {
	if l.dialing || l.dead {
		return
	}
	l.dialing = true
	l.w.after(after, func() {
		l.dialing = false
		a, b := l.ends[0], l.ends[1]
		if l.conn != nil || !a.up {
			return
		}
		if !b.up || l.w.isCut(a, b) || l.w.isCut(b, a) {
			if a.client && l.w.chance(0.3) {
				l.switchNode()
			}
			l.dial(l.w.randomDuration(5*time.Millisecond, 40*time.Millisecond))
			return
		}

		c := &conn{link: l}
		l.conn = c
		for i, h := range l.ends {
			l.w.lastPeerID++
			c.ends[i] = &session{id: l.w.lastPeerID, conn: c, side: i, host: h, remote: l.ends[1-i]}
		}
		for _, s := range c.ends {
			s.host.openSession(s)
		}
	})
}

// switchNode reconnects a client to a random node.
func (l *link) switchNode() {
	c := l.ends[0]
	old := l.ends[1]
	next := l.w.nodes[l.w.rng.IntN(len(l.w.nodes))]
	if l.conn != nil {
		l.conn.close(true)
	}
	l.ends[1] = next
	l.w.addToTrace(4, c.id, old.id, next.id)
}

// close ends the connection. If hard is set, messages in flight are lost; otherwise one end notices only later.
func (c *conn) close(hard bool) {
	if c.closed {
		return
	}
	c.closed = true
	w := c.link.w
	w.result.Breaks++
	c.link.conn = nil

	first := w.rng.IntN(2)
	c.ends[first].closeEnd()
	other := c.ends[1-first]
	if hard || !other.open {
		other.closeEnd()
	} else { // the other end still receives the messages in flight, then the close
		w.scheduleAt(max(c.lastArrival[1-first], w.now)+w.randomDuration(0, w.latency[1]), other.closeEnd)
	}
	c.link.dial(w.randomDuration(1*time.Millisecond, 30*time.Millisecond))
}

// closeUnnoticed closes one end, as a proxy may. The other end notices only after d.
func (c *conn) closeUnnoticed(side int, d time.Duration) {
	c.ends[side].closeEnd()
	c.link.w.after(d, func() { c.close(true) })
}

// closeEnd closes this end and tells its replica.
func (s *session) closeEnd() {
	if !s.open {
		return
	}
	s.open = false
	h := s.host
	delete(h.sessions, s.id)
	if h.up {
		h.step(replication.Disconnected{Peer: s.id})
	}
}

// send queues a message for the other end, with a random latency.
func (s *session) send(message []byte) {
	w := s.host.w
	s.sent = true
	s.host.captureMessage(message)
	s.remote.captureMessage(message)
	w.result.Messages++
	w.result.Bytes += uint64(len(message))

	c := s.conn
	side := 1 - s.side
	t := max(w.now+w.randomDuration(w.latency[0], w.latency[1]), c.lastArrival[side]+1)
	c.lastArrival[side] = t
	c.queue[side] = append(c.queue[side], packet{t, message})
	w.scheduleAt(t, func() { c.deliverDue(side) })
}

// deliverDue delivers the messages that have arrived at one end, in order. It holds them back while the link is cut or
// the host is paused.
func (c *conn) deliverDue(side int) {
	w := c.link.w
	s := c.ends[side]
	for s.open && s.host.up && len(c.queue[side]) > 0 && c.queue[side][0].at <= w.now {
		switch {
		case w.isCut(s.remote, s.host):
			if !c.timerRunning[side] {
				c.timerRunning[side] = true
				first := c.queue[side][0].at
				w.after(w.cutTimeout, func() { // like TCP, give up if the link is still cut after a timeout
					c.timerRunning[side] = false
					if len(c.queue[side]) > 0 && c.queue[side][0].at == first && w.isCut(s.remote, s.host) {
						c.close(true)
					}
				})
			}
			return
		case w.now < s.host.pausedUntil:
			w.scheduleAt(s.host.pausedUntil, func() { c.deliverDue(side) })
			return
		}

		message := c.queue[side][0].message
		s.established = s.established || len(message) > 100
		c.queue[side] = c.queue[side][1:]
		w.addToTrace(1, s.remote.id, s.host.id, uint64(len(message)), uint64(crc32.Checksum(message, castagnoli)))
		s.host.step(replication.Received{Peer: s.id, Message: message})
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// resumeDelivery delivers the messages that a partition held back.
func (w *World) resumeDelivery() {
	for _, l := range w.links {
		c := l.conn
		if c == nil {
			continue
		}
		for side := range 2 {
			w.after(w.randomDuration(w.latency[0], w.latency[1]), func() { c.deliverDue(side) })
		}
	}
}

// recordDot notes in originRecords that r was written under this origin and sequence number. It fails the run if the
// number leaves a gap, or was already used for another record.
func (w *World) recordDot(id replication.OriginID, number uint64, r *replication.Record) {
	list := w.originRecords[id]
	switch {
	case number <= uint64(len(list)):
		if list[number-1] != *r && w.mutant == "" && !w.reusedOrigins[id] {
			w.failf("number %d of origin %x stands for two contents", number, uint64(id))
		}
	case number == uint64(len(list))+1:
		w.originRecords[id] = append(list, *r)
	default:
		w.failf("origin %x jumps from %d to %d", uint64(id), len(list), number)
	}
}

// makeRecord returns a record with the given value and expiry (in Unix seconds). Its 16-byte key, its class and its
// definition id are all derived from key.
func makeRecord(key uint64, value int64, expires uint32) replication.Record {
	var r replication.Record
	h := mix(1, key)
	binary.BigEndian.PutUint64(r[:], h)
	binary.BigEndian.PutUint64(r[8:], mix(h, 2))
	binary.BigEndian.PutUint64(r[16:], uint64(value))
	binary.BigEndian.PutUint64(r[24:], 1+key%3)
	binary.BigEndian.PutUint32(r[32:], expires)
	r[36] = byte([]int{2, 2, 4}[key%3])
	if r[36] == 4 {
		// Classes 4 and 5 are blocks and unblocks. When two are merged, the later one wins and keeps its own expiry.
		// All get the same expiry here, because the loser could otherwise reappear after the winner has expired.
		binary.BigEndian.PutUint32(r[32:], uint32(epoch/1000)+36_000)
		r[36] += byte(value % 2)
	}
	return r
}

// nextVersionRecord returns r as a hypothetical later release would write it. It sets an unknown flag. If key is a
// multiple of 4, it also gives the record an unknown class, and another key so that it is not merged with known
// classes.
func nextVersionRecord(r replication.Record, key uint64) replication.Record {
	if key%4 == 0 {
		binary.BigEndian.PutUint64(r[8:], mix(key, 9))
		r[36] = 200
		binary.BigEndian.PutUint64(r[24:], 9)
	}
	r[39] |= 1
	return r
}

func sortedKeys(records map[replication.Key]*dottedRecord) []replication.Key {
	keys := make([]replication.Key, 0, len(records))
	for k := range records {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, compareKeys)
	return keys
}
