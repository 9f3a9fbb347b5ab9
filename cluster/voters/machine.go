package voters

import (
	"errors"
	"slices"
)

// Intervals, in milliseconds of the caller's monotonic clock, and limits on the machine's memory.
const (
	helloInterval  = 1000 // how often this node announces its voter list, each time to one other node
	minRetryDelay  = 100  // first retry delay, doubled at each try
	maxRetryDelay  = 2000 // longest retry delay
	maxBallotTries = 6    // how often a Paxos request is sent before its ballot is abandoned
	takeoverDelay  = 1000 // how long an acceptor waits for a decision before it proposes the accepted list itself

	maxPeers          = 1024 // entries of Machine.peers, and of Machine.reports
	maxProposals      = 16
	maxCatchUpReports = 128 // entries of Machine.caughtUpWith
)

// Errors in the [Result] of a [Propose] or an [AcceptLoss].
var (
	ErrNoConfig = errors.New("voters: no configuration yet")
	ErrPresent  = errors.New("voters: name is in the list with another incarnation")
	ErrFull     = errors.New("voters: list is full")
	ErrLast     = errors.New("voters: the last voter cannot be removed")
	ErrUnknown  = errors.New("voters: name is not in the list")
	ErrNotVoter = errors.New("voters: this node would not be in the list")
	ErrBusy     = errors.New("voters: too many proposals are pending")
	ErrTimeout  = errors.New("voters: not decided in time")
)

// WaitError is an [ErrTimeout] that says which condition the change was still waiting for. The change may still take
// effect. The text contains node names only if this node has no voter list and waits for the voters of an earlier one.
type WaitError struct{ For string }

func (e *WaitError) Error() string { return ErrTimeout.Error() + ": it waits for " + e.For }

// Unwrap makes the error match [ErrTimeout].
func (e *WaitError) Unwrap() error { return ErrTimeout }

// Event is an input of [Machine.Step]: one of the types below.
type Event interface{ event() }

// Tick tells the machine the time in milliseconds, from a clock that never goes back. Without ticks nothing is retried.
type Tick struct{ Now int64 }

// Received is a message from a peer. The transport has authenticated the name of the peer.
type Received struct {
	From string
	Data []byte
}

// PeerSeen reports that a node is present with this incarnation.
type PeerSeen struct {
	Name        string
	Incarnation Incarnation
}

// Bootstrap forms the first voter list, once exactly Expect bootstrapping nodes are seen, including this one. The node
// with the lowest name proposes the list. If Expect is 1, this node forms the list alone, whatever other nodes are
// seen. Bootstrap is ignored while any known node has voters. The caller must send it again when Seen changes.
//
// A node whose directory was restored or repaired forms a list with only itself, and then adds the former voters.
type Bootstrap struct {
	Expect int
	Seen   []Voter
	// Named is true if the operator has chosen the first voters by name, and Seen contains only those. This node then
	// accepts only a first list that consists of itself and the nodes in Seen.
	Named bool
}

// CaughtUp reports that the node Name has caught up with each node in With: it has durably stored all records that this
// peer had on disk at some moment. At that moment, the peer must have had the listed incarnation, and the configuration
// that Hash identifies. Reports accumulate until the configuration changes. Reports for another hash are ignored.
//
// Each node reports about itself, preferably whenever it has caught up with a voter. The machine fetches the reports of
// the other nodes.
type CaughtUp struct {
	Name        string
	Incarnation Incarnation
	Hash        uint64
	With        []Voter
}

// Op is the kind of change that a [Propose] asks for.
type Op int

const (
	Add    Op = iota + 1 // adds a voter, once that node has caught up with a majority of the voters
	Remove               // removes the voter with the given name, whatever its incarnation
)

// Propose asks to add or remove one voter. One [Result] with the same ID answers it, with a nil error once this node
// has adopted a configuration with the change. At Until the error is [ErrTimeout], but the change may still happen.
type Propose struct {
	ID          uint64
	Op          Op
	Name        string
	Incarnation Incarnation // if zero, Add uses the incarnation of the node's latest PeerSeen
	Until       int64       // deadline, in milliseconds on the clock of Tick
}

// AcceptLoss forces a new configuration without a quorum. The operator thereby declares the named voters gone, and
// accepts the loss of records that only they acknowledged. The caller must first consult all other nodes that hold the
// list, send the event on one node only, and write it to the audit log.
type AcceptLoss struct {
	ID    uint64
	Names []string
}

func (Tick) event()       {}
func (Received) event()   {}
func (PeerSeen) event()   {}
func (Bootstrap) event()  {}
func (CaughtUp) event()   {}
func (Propose) event()    {}
func (AcceptLoss) event() {}

// Output is a result of [Machine.Step]: one of the types below. The caller must carry out the outputs in order.
type Output interface{ output() }

// Persist asks the caller to store State and History, which [Open] needs at the next start. They must be durable before
// the caller carries out later outputs or calls Step again. If the write fails, the node must stop, because a restart
// would forget what the machine has promised.
type Persist struct{ State, History []byte }

// Adopted announces the configuration that this node now uses. Nothing may be acknowledged under an older one any more.
type Adopted struct{ Config Config }

// Send is a message to a peer. It may be lost, repeated or reordered.
type Send struct {
	To   string
	Data []byte
}

// Result answers a [Propose] or an [AcceptLoss].
type Result struct {
	ID  uint64
	Err error
}

func (Persist) output() {}
func (Adopted) output() {}
func (Send) output()    {}
func (Result) output()  {}

// Status describes a machine for an operator.
type Status struct {
	Config  Config
	Hash    uint64
	Votes   bool     // this node counts towards a quorum
	Settled bool     // enough voters have caught up since the last change to allow the next
	Fenced  bool     // this node does not vote, because another list with the same number names it too
	Changed []string // voters that now have another data directory (incarnation) than Config records
	TooFew  bool     // without the Changed voters there is no quorum; they must return, or AcceptLoss is needed
	Before  Config   // a list from a peer or a backup that is not adopted, because no majority is known to use it
	Waits   []string // the conditions that pending changes wait for
	Refused uint64   // number of malformed messages

	AwaitsBefore bool // this node has no list, and waits for a majority of Before's voters instead of bootstrapping

	// Strangers are the peers that last followed a list with no name in common with Config. They may be down by now.
	Strangers []string
}

// Machine is one node's state machine for agreeing on the voters. Create it with [New] or [Open].
type Machine struct {
	self Voter
	durable
	dirty        bool      // the durable state has changed in this step, which must therefore output a Persist
	out          []Output  // outputs of this step, except Persist and Adopted
	selfMessages []message // messages to this node itself; empty between steps
	adoptions    []Adopted // configurations that were adopted in this step
	rand         uint64    // state of the random generator for jitter

	// All times are in milliseconds on the clock of Tick.
	now            int64         // the latest Tick; never decreases
	acceptedAt     int64         // when this node last accepted a Paxos value, plus jitter; starts takeoverDelay
	nextHelloAt    int64         // when the adopted list is next announced
	nextHelloIndex int           // index in otherNodes of the node that gets the next announcement
	catchUpRetry   retrySchedule // paces requestCatchUpReports
	nextBallotAt   int64         // this node begins no ballot before this time
	failedBallots  int           // ballots abandoned since cur was adopted; sets the backoff

	peers              map[string]Incarnation // the latest PeerSeen of each other node
	bootstrap          Bootstrap              // the latest Bootstrap event; zero if there was none
	competingFirstList []Voter                // a peer's first list that may be decided, and so is proposed next
	caughtUpWith       map[nodeID]uint64      // the voters that each node has caught up with, as bits by index in cur
	proposals          []Propose              // proposals that have no Result yet, oldest first
	proposer           *proposer              // the ballot that this node leads; nil if there is none
	malformedMessages  uint64                 // number of malformed messages

	// These fields track voter lists that may belong to another cluster: see lineage.go.
	restoredList Config                // the list from before a restore or repair; cleared by adopt
	reportedList Config                // latest list that this node has heard of but not adopted
	formerVoters []string              // voters from before a restore, which this node will add back
	reports      map[string]peerReport // the list that each peer has last reported, by name
	nextPollAt   int64                 // pollVoters sends nothing before this time
	pollingSince int64                 // when pollVoters began to poll; pollTimeout counts from here

	pollUnanswered bool // pollVoters has polled, and no majority of cur has been heard since

	hash       uint64 // always cur.Hash()
	votingMask uint64 // voters of cur that are not silent, as bits by index
}

// nodeID identifies a node together with its data directory.
type nodeID struct {
	name string
	inc  Incarnation
}

// retrySchedule schedules retries with exponential backoff.
type retrySchedule struct {
	at    int64 // time of the next try; the zero retry is due at once
	tries int
}

// due reports whether it is time for a try, and if so schedules the next one.
func (r *retrySchedule) due(now int64) bool {
	if now < r.at {
		return false
	}
	r.at = now + backoff(r.tries)
	r.tries++
	return true
}

func backoff(tries int) int64 { return min(int64(minRetryDelay)<<min(tries, 8), maxRetryDelay) }

// New returns a machine that resumes from the last persisted state, which is empty for a new directory. If the state
// cannot be decoded, New returns an error, and the directory needs a new incarnation, because its Paxos promises are
// lost. seed is only for retry jitter.
func New(self Voter, state []byte, seed uint64) (*Machine, error) {
	if err := checkName(self.Name); err != nil {
		return nil, err
	}

	m := &Machine{
		self:         Voter{Name: self.Name, Incarnation: self.Incarnation},
		rand:         seed,
		peers:        map[string]Incarnation{},
		caughtUpWith: map[nodeID]uint64{},
		reports:      map[string]peerReport{},
		nextPollAt:   -2 * reportTTL, // long ago, so that the first call of pollVoters sets pollingSince
	}
	if len(state) > 0 {
		d, err := decodeState(self.Name, state)
		if err != nil {
			return nil, err
		}
		m.durable = d
	}
	m.updateDerived()
	return m, nil
}

// Step handles one event and returns what the caller must do, in order.
func (m *Machine) Step(e Event) []Output {
	switch e := e.(type) {
	case Tick:
		m.tick(e.Now)
	case Received:
		m.onReceived(e.From, e.Data)
	case PeerSeen:
		m.onPeerSeen(e)
	case Bootstrap:
		e.Seen = slices.Clone(e.Seen)
		m.bootstrap = e
	case CaughtUp:
		m.onCaughtUp(e)
	case Propose:
		m.propose(e)
	case AcceptLoss:
		m.emitResult(e.ID, m.acceptLoss(e.Names))
	}

	// Handle the messages that this node has sent to itself. Each may cause further ones.
	for len(m.selfMessages) > 0 {
		msg := m.selfMessages[0]
		m.selfMessages = m.selfMessages[1:]
		m.handle(m.self.Name, msg)
	}
	m.answerProposals()

	// Persist comes first, because no other node may learn of state that a crash could still undo.
	var outs []Output
	if m.dirty {
		past := restoreHistory{m.self.Incarnation, m.restoredList, m.formerVoters}
		outs = append(outs, Persist{m.durable.encode(m.self.Name), past.encode()})
	}
	for _, a := range m.adoptions {
		outs = append(outs, a)
	}
	outs = append(outs, m.out...)

	m.dirty = false
	m.adoptions = nil
	m.out = nil
	return outs
}

// Config returns the adopted configuration.
func (m *Machine) Config() Config { return m.cur }

// Hash returns the hash of the adopted configuration. Every reply that counts towards a quorum must carry it.
func (m *Machine) Hash() uint64 { return m.hash }

// Votes reports whether this node counts towards a quorum.
func (m *Machine) Votes() bool {
	return m.Counts(m.self.Name, m.self.Incarnation, m.hash)
}

// Counts reports whether a reply from node name, to a write or a freshness probe, counts towards a quorum now. inc and
// hash are the node's incarnation and configuration hash when it replied. If the configuration has changed since, the
// reply does not count and must be requested again. Counts does not allocate.
func (m *Machine) Counts(name string, inc Incarnation, hash uint64) bool {
	if m.fenced || hash != m.hash {
		return false
	}
	return m.cur.Votes(name, inc)
}

// Status returns the state of the machine.
func (m *Machine) Status() Status {
	s := Status{
		Config:  m.cur,
		Hash:    m.hash,
		Votes:   m.Votes(),
		Settled: m.settled,
		Fenced:  m.fenced,
		Refused: m.malformedMessages,
		Before:  m.unadoptedList(),
	}

	left := 0
	for _, v := range m.cur.Voters {
		if m.hasNewIncarnation(v) {
			s.Changed = append(s.Changed, v.Name)
		} else if !v.Silent {
			left++
		}
	}
	s.TooFew = !m.cur.IsZero() && left < m.cur.Majority()

	_, s.Waits = m.nextConfig()
	s.AwaitsBefore = m.awaitsUnadoptedList()
	s.Strangers = m.strangers()
	return s
}

// hasNewIncarnation reports whether the node of voter v was last seen with another incarnation than v has.
func (m *Machine) hasNewIncarnation(v Voter) bool {
	if v.Name == m.self.Name {
		return v.Incarnation != m.self.Incarnation
	}
	inc, seen := m.peers[v.Name]
	return seen && inc != v.Incarnation
}

// updateDerived sets the fields that are computed from cur.
func (m *Machine) updateDerived() {
	m.hash = m.cur.Hash()
	m.votingMask = 0
	for i, v := range m.cur.Voters {
		if !v.Silent {
			m.votingMask |= 1 << i
		}
	}
}

func (m *Machine) tick(now int64) {
	m.now = max(m.now, now)
	m.expireProposals()
	m.sendHello()
	if !m.fenced {
		m.requestCatchUpReports()
		m.driveBallot()
	}
}

// sendHello announces the adopted configuration to the next node, round-robin. A node with an older configuration
// adopts this one, and a node with a newer one replies with its own.
func (m *Machine) sendHello() {
	if m.now < m.nextHelloAt {
		return
	}

	m.nextHelloAt = m.now + helloInterval
	if names := m.otherNodes(); len(names) > 0 {
		m.nextHelloIndex %= len(names)
		m.send(names[m.nextHelloIndex], message{kind: kindHello})
		m.nextHelloIndex++
	}
}

// otherNodes returns the other nodes that this node knows, sorted.
func (m *Machine) otherNodes() []string {
	names := make([]string, 0, len(m.peers)+len(m.cur.Voters))
	for name := range m.peers {
		names = append(names, name)
	}
	for _, v := range m.cur.Voters {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(n string) bool { return n == m.self.Name })
}

// onPeerSeen records a new peer or a peer's new incarnation, and tells that peer the adopted configuration.
func (m *Machine) onPeerSeen(e PeerSeen) {
	inc, known := m.peers[e.Name]
	if checkName(e.Name) != nil || e.Name == m.self.Name ||
		(known && inc == e.Incarnation) || (!known && len(m.peers) >= maxPeers) {
		return
	}
	m.peers[e.Name] = e.Incarnation
	m.send(e.Name, message{kind: kindHello})
}

// send adds the adopted configuration to a message and queues it. A message to this node itself is handled at the end
// of the step.
func (m *Machine) send(to string, msg message) {
	msg.inc = m.self.Incarnation
	msg.cur = m.cur
	msg.settled = m.settled
	if to == m.self.Name {
		m.selfMessages = append(m.selfMessages, msg)
		return
	}
	m.out = append(m.out, Send{To: to, Data: msg.encode()})
}

func (m *Machine) emitResult(id uint64, err error) { m.out = append(m.out, Result{id, err}) }

// onReceived handles a message from a peer. Every message carries the sender's configuration, which this node may
// adopt. The rest of the message is processed only if both nodes then have the same configuration.
func (m *Machine) onReceived(from string, data []byte) {
	msg, err := decodeMessage(data)
	if err != nil || checkName(from) != nil || from == m.self.Name {
		m.malformedMessages++
		return
	}

	hash := msg.cur.Hash()
	m.recordReport(from, msg, hash)
	switch c := msg.cur.Compare(m.cur); {
	case hash == m.hash:
		if msg.settled && !m.settled {
			m.settled = true
			m.dirty = true
		}
	case m.shouldAdopt(msg.cur):
		m.adopt(msg.cur, msg.settled)
	case c > 0: // the sender's list is newer, but may belong to another cluster
		m.pollVoters(msg.cur)
		return
	case c < 0: // the sender lags, and learns this node's list from the reply
		m.send(from, message{kind: kindHello})
		return
	default:
		m.onConflict(msg.cur)
		return
	}
	m.handle(from, msg)
}

// onConflict handles a peer's list that differs from this node's but has the same number. Such a list comes from
// another cluster, or from two concurrent uses of [AcceptLoss]. If this node is in that list too, it stops voting, so
// that it cannot count towards two independent majorities. Otherwise it ignores the list.
func (m *Machine) onConflict(other Config) {
	if other.Contains(m.self.Name, m.self.Incarnation) && !m.fenced {
		m.fenced = true
		m.dirty = true
		m.proposer = nil
	}
}

// handle processes a message whose sender has adopted the same configuration as this node.
func (m *Machine) handle(from string, msg message) {
	if m.fenced || msg.cur.Compare(m.cur) != 0 {
		return
	}

	switch msg.kind {
	case kindCatchUpQuery:
		m.send(from,
			message{kind: kindCatchUpReport, caughtUpWith: m.caughtUpWith[nodeID{m.self.Name, m.self.Incarnation}]})
	case kindCatchUpReport:
		m.recordCatchUp(nodeID{from, msg.inc}, msg.caughtUpWith)
	case kindPrepare:
		m.onPrepare(from, msg)
	case kindAccept:
		m.onAccept(from, msg)
	case kindPromise:
		m.onPromise(from, msg)
	case kindAccepted:
		m.onAccepted(from, msg)
	case kindNack:
		m.onNack(msg)
	}
}

// adopt makes c the configuration of this node. It resets the Paxos acceptor, whose ballots were for the successor of
// the old configuration.
func (m *Machine) adopt(c Config, settled bool) {
	old := m.otherNodes()
	m.cur = c
	m.settled = settled
	m.fenced = false
	m.dirty = true
	m.promised = ballot{}
	m.accepted = ballot{}
	m.value = Config{}
	m.updateDerived()

	// Drop everything else that belonged to the old configuration.
	m.proposer = nil
	m.competingFirstList = nil
	m.failedBallots = 0
	m.nextBallotAt = 0
	m.catchUpRetry = retrySchedule{}
	m.restoredList = Config{}
	m.reportedList = Config{}
	m.pollUnanswered = false
	m.formerVoters = slices.DeleteFunc(m.formerVoters, func(name string) bool {
		_, there := c.find(name)
		return there || !c.Contains(m.self.Name, m.self.Incarnation)
	})
	m.caughtUpWith = map[nodeID]uint64{}

	// Tell the caller and all known nodes, including a voter that c has removed.
	m.adoptions = append(m.adoptions, Adopted{c})
	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(old, m.otherNodes()...)))) {
		m.send(name, message{kind: kindHello})
	}
	m.settleIfCaughtUp()
}
