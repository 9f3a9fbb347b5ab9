package follow_test

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/shared/backoff"
)

const (
	ms, sec = time.Millisecond, time.Second

	probeEvery, maxStaleness, maxBackoff = sec, 30 * sec, 5 * sec // the defaults of the client
	tickEvery, hurriedTick, dialTimeout  = 100 * ms, 20 * ms, 3 * sec
)

type fault int

const (
	none       fault = iota
	refusing         // ends sessions and calls at once
	frozen           // takes connections, and answers when it thaws
	blackholed       // lets dials time out
	cutOff           // answers, and gets ever staler
)

type node struct {
	addr, name string
	fault      fault
	rtt        time.Duration
	lag        time.Duration // its staleness
	outdated   bool          // its voter list is older than that of the replica
}

// A call is a dial, a probe of a health check, or a probe in the session, that has no answer yet.
type call struct {
	to      *node
	sent    time.Duration
	renewal bool // that of a Probe
}

// host plays a replica and its nodes in virtual time, and fails the test at any action that does not fit its state.
type host struct {
	*Link
	t     *testing.T
	rand  *rand.Rand
	nodes []*node // in the link's order of preference
	now   Now

	leases  bool // the replica needs one
	clients int  // of each node

	session         *node
	dialing, asking *call
	probes          []*call
	resolving       bool

	freshAt, askAt, tickedAt time.Duration
	leveledAt                time.Duration // when the last probe that has been answered was sent
	stalledUntil             time.Duration // the process of the replica does not run
	staleLimit               time.Duration

	states    []State         // each one that the link has entered
	dials     []time.Duration // the times of those in the last 30 s
	adopted   int
	searched  int // the probes for a node that renews the lease
	wasCutOff bool
	log       []string
}

// newHost returns an Idle link with n healthy nodes.
func newHost(t *testing.T, n int, seed uint64) *host {
	h := &host{t: t, rand: rand.New(rand.NewPCG(seed, 0)), freshAt: -Never, staleLimit: Never, states: []State{Idle}}
	h.Link = New(Config{
		ProbeEvery: probeEvery, MaxStaleness: maxStaleness, Seed: maphash.MakeSeed(),
		Backoff: backoff.Exponential{Min: 100 * ms, Max: maxBackoff},
		Jitter:  func(d time.Duration) time.Duration { return d - h.upTo(d/2) },
	})

	// A maphash.Seed cannot be chosen. Numbering the nodes by preference makes a run repeatable all the same.
	for i, addr := range h.Sorted(strings.Fields("a b c d e")[:n]) {
		h.nodes = append(h.nodes, &node{addr: addr, name: fmt.Sprint("n", i), rtt: ms})
		h.now.Addrs, h.now.Voters = append(h.now.Addrs, addr), append(h.now.Voters, h.nodes[i].name)
	}
	slices.Reverse(h.now.Addrs) // so that their order does not pass for a preference
	h.now.Mono, h.tickedAt, h.now.Loading = time.Hour, time.Hour, true
	return h
}

// following returns a link that has a session with the node i of three.
func following(t *testing.T, i int) *host {
	h := newHost(t, 3, 0)
	h.step(Prefer{Addr: h.nodes[i].addr})
	h.step(Start{})
	h.run(2 * sec)
	h.states = []State{h.Session().State}
	return h
}

func (h *host) upTo(d time.Duration) time.Duration {
	return time.Duration(h.rand.Int64N(int64(max(d, 0)) + 1))
}

func (h *host) node(addr string) *node {
	return h.nodes[slices.IndexFunc(h.nodes, func(n *node) bool { return n.addr == addr })]
}

func (h *host) setAll(f fault) {
	for _, n := range h.nodes {
		n.fault = f
	}
}

func (h *host) staleness() time.Duration {
	if h.freshAt == -Never {
		return Never
	}
	return h.now.Mono - h.freshAt
}

func (h *host) probeEvery() time.Duration { return cmp.Or(h.now.Term.RenewEvery, probeEvery) }

func (h *host) fresh() bool { return h.staleness() <= 2*probeEvery }

func (h *host) logf(format string, args ...any) {
	h.log = append(h.log, fmt.Sprint(h.now.Mono-time.Hour, " ", fmt.Sprintf(format, args...)))
}

func (h *host) must(ok bool, want string) {
	if !ok {
		h.t.Helper()
		h.logf("staleness %s, session %+v", h.staleness(), h.Session())
		h.t.Fatalf("want %s; the last steps:\n%s", want, strings.Join(h.log[max(len(h.log)-40, 0):], "\n"))
	}
}

func (h *host) step(e Event) {
	h.now.Staleness = h.staleness()
	if h.leases && !h.now.Loading {
		h.now.Unproven = h.now.Staleness
	}
	if h.now.Term.Limited { // without a lease, checks make reads all the time, which need a node with a quorum
		h.now.Unleveled = h.now.Mono - h.leveledAt
		h.now.Unread = max(0, h.now.Staleness-h.probeEvery()-2*h.now.Peer.RTT)
	}
	h.now.Balanced = len(h.now.Addrs) == 1 && len(h.now.Voters) > 1 && !h.now.Loading
	for _, a := range h.Step(h.now, e) {
		h.logf("%T%v: %T%v", e, e, a, a)
		h.do(a)
	}

	s := h.Session()
	h.wasCutOff = h.wasCutOff || h.CutOff()
	h.must(s.Active() == (h.session != nil), "a session exactly in the active states")
	h.must(!s.Active() || s.Addr == h.session.addr && s.Open() == (h.dialing == nil), "the session of the host")
	if s.State != h.states[len(h.states)-1] {
		h.states = append(h.states, s.State)
	}
}

func (h *host) do(a Action) {
	switch a := a.(type) {
	case Dial:
		h.must(h.session == nil, "no Dial during a session")
		h.session = h.node(a.Addr)
		h.dialing = &call{to: h.session, sent: h.now.Mono}
		h.dials = slices.DeleteFunc(h.dials, func(at time.Duration) bool { return h.now.Mono-at > 30*sec })
		h.dials = append(h.dials, h.now.Mono)
		h.must(len(h.dials) <= 30, "at most 30 dials in 30 s")
	case Hangup:
		h.must(h.session != nil, "no Hangup without a session")
		h.hangup()
	case Resolve:
		h.must(!h.resolving, "one Resolve at a time")
		h.resolving = true
	case Probe:
		pending := slices.ContainsFunc(h.probes, func(c *call) bool {
			return c.to.addr == a.Addr && c.renewal == a.Renewal
		})
		if a.Renewal {
			h.searched++
		}
		h.must(!pending, "one Probe of an address at a time")
		h.probes = append(h.probes, &call{h.node(a.Addr), h.now.Mono, a.Renewal})
	case CancelProbes:
		h.probes = slices.DeleteFunc(h.probes, func(c *call) bool { return c.renewal == a.Renewal })
	case AdoptVoters:
		h.must(h.session != nil && h.dialing == nil, "no AdoptVoters without an open session")
		h.adopted, h.now.Peer.Outdated = h.adopted+1, false
		for _, n := range h.nodes {
			n.outdated = false
		}
	}
}

func (h *host) hangup() { h.session, h.dialing, h.asking, h.now.Peer = nil, nil, nil, Peer{} }

// outcome reports whether c ends now, and how.
func (h *host) outcome(c *call) (_ Failure, ends bool) {
	switch took := h.now.Mono - c.sent; c.to.fault {
	case refusing:
		return Failed, true
	case blackholed:
		return Unreached, took >= dialTimeout
	default:
		return 0, took >= c.to.rtt && c.to.fault != frozen
	}
}

// playSession opens the session, and probes its node as a replica does.
func (h *host) playSession() {
	switch n, mono := h.session, h.now.Mono; {
	case n == nil:
	case n.fault == refusing:
		h.hangup()
		h.step(Ended{Failure: Failed})
	case h.dialing != nil:
		if failure, ends := h.outcome(h.dialing); ends && failure != 0 {
			h.hangup()
			h.step(Ended{Failure: failure})
		} else if ends {
			h.dialing, h.asking = nil, &call{to: n, sent: mono}
			h.step(Opened{})
		}
	case h.asking != nil:
		if failure, ends := h.outcome(h.asking); ends && failure == 0 {
			sent := h.asking.sent
			h.asking, h.askAt, h.leveledAt, h.now.Loading = nil, sent+h.probeEvery(), sent, false
			h.now.Peer = Peer{Name: n.name, RTT: mono - sent, Timed: true, Lag: Never, Outdated: n.outdated}
			h.now.Peer.Clients = h.clients
			if !n.outdated && n.lag != Never {
				h.freshAt = max(h.freshAt, sent-n.lag)
				h.now.Peer.Lag = sent - h.freshAt
			}
			h.step(Heard{})
		}
	case mono >= h.askAt:
		h.asking = &call{to: n, sent: mono}
	}
}

// advance lets a moment pass.
func (h *host) advance() {
	const moment = 10 * ms
	h.now.Mono += moment
	for _, n := range h.nodes {
		if n.fault == cutOff && n.lag != Never {
			n.lag += moment
		}
	}
	if h.now.Mono < h.stalledUntil {
		return
	}

	pause := tickEvery
	if h.now.Term.Limited && h.Searching() {
		pause = hurriedTick
	}
	if waited := h.now.Mono - h.tickedAt; waited >= pause || h.now.Mono >= h.Deadline() {
		h.tickedAt = h.now.Mono
		h.step(Tick{Waited: min(waited, pause), Woken: waited > pause+sec})
		h.must(h.Deadline() > h.now.Mono, "a deadline in the future after a Tick")
	}
	if h.resolving {
		h.resolving = false
		h.step(Resolved{})
	}
	h.playSession()
	for _, c := range slices.Clone(h.probes) {
		if failure, ends := h.outcome(c); ends && slices.Contains(h.probes, c) {
			h.probes = slices.DeleteFunc(h.probes, func(other *call) bool { return other == c })
			if failure != 0 {
				h.step(Probed{Addr: c.to.addr, Staleness: Never, Failure: failure, Renewal: c.renewal})
			} else {
				h.step(Probed{Addr: c.to.addr, Staleness: c.to.lag, RTT: c.to.rtt, Renewal: c.renewal})
			}
		}
	}
	h.must(h.staleness() <= h.staleLimit, "a replica that is not too stale")
}

func (h *host) run(d time.Duration) {
	for end := h.now.Mono + d; h.now.Mono < end; {
		h.advance()
	}
}

// await runs until ok is true, for at most limit, and returns how long that took.
func (h *host) await(limit time.Duration, want string, ok func() bool) time.Duration {
	h.t.Helper()
	began := h.now.Mono
	for !ok() && h.now.Mono-began < limit {
		h.advance()
	}
	h.must(ok(), fmt.Sprint(want, " within ", limit))
	return h.now.Mono - began
}
