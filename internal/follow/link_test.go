package follow_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// Each transition of the package comment happens on its cause, and neither too early nor too late.
func TestTransitions(t *testing.T) {
	freezeAll := func(h *host) { h.setAll(frozen) }
	refuse := func(h *host) { h.session.fault = refusing }
	move := func(h *host) { h.step(Move{Addr: h.nodes[1].addr}) }
	wait := func(*host) {}
	reach := map[State]func(*host){Backoff: refuse, Dialing: move, Streaming: wait, Held: freezeAll}

	for _, tt := range []struct {
		name        string
		from, to    State
		cause       func(*host)
		least, most time.Duration
	}{
		{"Start", Idle, Dialing, func(h *host) { h.step(Start{}) }, 0, 0},
		{"the pause ends", Backoff, Dialing, wait, 50 * ms, 100 * ms},
		{"Opened", Dialing, Streaming, wait, 0, 10 * ms},
		{"the dial is refused", Dialing, Backoff, refuse, 0, 10 * ms},
		{"the dial gets no answer", Dialing, Backoff, freezeAll, IdleTimeout, IdleTimeout + tickEvery},
		{"the session ends", Streaming, Backoff, refuse, 0, 10 * ms},
		{"all are silent", Streaming, Held, freezeAll, IdleTimeout - probeEvery, IdleTimeout + tickEvery},
		{"one is silent, the others refuse", Streaming, Backoff, func(h *host) {
			h.setAll(refusing)
			h.session.fault = frozen
		}, IdleTimeout - probeEvery, IdleTimeout + tickEvery},
		{"Heard", Held, Streaming, func(h *host) { h.session.fault = none }, 0, 10 * ms},
		{"another node refuses", Held, Backoff, func(h *host) { h.nodes[1].fault = refusing }, 0, maxStaleness / 2},
		{"the silence lasts", Held, Backoff, wait, 24 * sec, 25*sec + tickEvery},
		{"Move in Backoff", Backoff, Dialing, move, 0, 0},
		{"Move in Streaming", Streaming, Dialing, move, 0, 0},
		{"Move in Held", Held, Dialing, move, 0, 0},
		{"its node is cut off", Streaming, Dialing, func(h *host) { h.session.fault = cutOff }, 3 * sec, 6 * sec},
		{"another node is back", Held, Dialing, func(h *host) { h.nodes[1].fault = none }, 0, 3 * sec},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newHost(t, 3, 0)
			if tt.from != Idle {
				h = following(t, 0)
				reach[tt.from](h)
				h.await(10*sec, "the first state", func() bool { return h.Session().State == tt.from })
			}
			h.states = []State{tt.from}
			tt.cause(h)
			took := h.await(tt.most, "another state", func() bool { return len(h.states) > 1 })
			if h.states[1] != tt.to || took < tt.least {
				t.Errorf("the state is %d after %s, want %d after at least %s", h.states[1], took, tt.to, tt.least)
			}
		})
	}
}

// A stale replica takes its most preferred healthy node, or else one that is much fresher than its own.
func TestFailoverPrefersHealthyNodes(t *testing.T) {
	for _, tt := range []struct {
		lags [3]time.Duration // the replica follows the last node
		want int
	}{
		{[3]time.Duration{2 * sec, 0, 20 * sec}, 0},
		{[3]time.Duration{6 * sec, sec, 20 * sec}, 1},
		{[3]time.Duration{0, 0, 2 * sec}, 2},
		{[3]time.Duration{19 * sec, 21 * sec, 20 * sec}, 2},
		{[3]time.Duration{Never, 20 * sec, Never}, 1},
		{[3]time.Duration{Never, Never, Never}, 2},
	} {
		h := following(t, 2)
		for i, n := range h.nodes {
			n.lag = tt.lags[i]
		}
		h.run(6 * sec)
		h.must(h.session == h.nodes[tt.want], fmt.Sprint("the node ", tt.want, " at the lags ", tt.lags))
	}
}

// A fresh replica moves to its most preferred node among those that are healthy and near.
func TestRebalancePrefersNearNodes(t *testing.T) {
	for _, tt := range []struct {
		rtts     [3]time.Duration // the replica follows the last node
		firstLag time.Duration
		want     int
	}{
		{[3]time.Duration{2 * ms, ms, ms / 10}, 0, 0},
		{[3]time.Duration{30 * ms, 80 * ms, ms}, 0, 2},
		{[3]time.Duration{30 * ms, ms, 80 * ms}, 0, 1},
		{[3]time.Duration{100 * ms, 90 * ms, 80 * ms}, 0, 0},
		{[3]time.Duration{ms, 80 * ms, 30 * ms}, time.Minute, 2},
	} {
		h := following(t, 2)
		for i, n := range h.nodes {
			n.rtt = tt.rtts[i]
		}
		h.nodes[0].lag = tt.firstLag
		h.run(time.Minute)
		h.must(h.session == h.nodes[tt.want], fmt.Sprint("the node ", tt.want, " at the round trips ", tt.rtts))
	}
}

// A starting service fails open in an outage. A node without a quorum is one only if no other node is better.
func TestOneNodeWithoutQuorumIsNoOutage(t *testing.T) {
	h := newHost(t, 3, 0)
	h.nodes[0].lag, h.nodes[1].fault, h.nodes[2].rtt = Never, frozen, 500*ms
	h.step(Start{})
	h.await(5*sec, "a fresh replica", func() bool {
		h.must(!h.Outage() && !h.NoBetterNode(), "no outage")
		return h.fresh()
	})

	h = newHost(t, 3, 0)
	h.nodes[0].lag, h.nodes[1].fault, h.nodes[2].lag = Never, refusing, Never
	h.step(Start{})
	h.await(2*sec, "an outage", h.Outage)
	h.nodes[2].lag = 0
	h.await(5*sec, "its end", func() bool { return h.fresh() && !h.Outage() })
}

// A replica adopts an older voter list only if a majority of its voters, or of its addresses, has one. A minority may
// be leftover nodes that lack confirmed writes.
func TestRecoveredClusterNeedsMajority(t *testing.T) {
	three := []string{"n0", "n1", "n2"}
	for name, tt := range map[string]struct {
		voters   []string // the list that the replica follows
		outdated []string // the names of the nodes that are up
		want     int
	}{
		"one of three voters":                    {three, three[:1], 0},
		"two of three voters":                    {three, three[:2], 1},
		"the only voter":                         {three[:1], three[:1], 1},
		"a node that is no voter":                {three[:1], three[1:2], 0},
		"one of two voters":                      {three[:2], three[:1], 0},
		"two of three addresses, with new names": {three, []string{"m0", "m1"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := following(t, 0)
			h.now.Voters = tt.voters
			h.setAll(refusing)
			for i, name := range tt.outdated {
				h.nodes[i].fault, h.nodes[i].name, h.nodes[i].outdated = none, name, true
			}
			h.run(maxStaleness - 5*sec)
			h.must(h.fresh() == (tt.want > 0), "a fresh replica exactly after AdoptVoters")
			h.run(5 * time.Minute)
			h.must(h.adopted == tt.want, fmt.Sprint(tt.want, " AdoptVoters"))
		})
	}
}

// The link gets more patient with setbacks and slow answers, and is as quick as before after a healthy while.
func TestWaitGrowsAndDecays(t *testing.T) {
	// patience returns how stale the replica gets before it leaves a node that freezes.
	patience := func(h *host) time.Duration {
		n := h.session
		n.fault = frozen
		h.await(maxStaleness, "the end of the session", func() bool { return h.session != n })
		n.fault = none
		stale := h.staleness()
		h.await(maxStaleness-stale, "a fresh replica", h.fresh)
		return stale
	}
	usual := patience(following(t, 0))

	for name, disturb := range map[string]func(*host){
		"setbacks": func(h *host) {
			for range 4 {
				patience(h)
			}
		},
		"slow answers": func(h *host) {
			h.session.rtt = 1500 * ms
			h.run(4 * sec)
			h.session.rtt = ms
			h.run(2 * sec)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := following(t, 0)
			disturb(h)
			if got := patience(h); got <= usual+tickEvery {
				t.Errorf("the link leaves a frozen node after %s, want more than the usual %s", got, usual)
			}
			h.run(10 * time.Minute)
			if got := patience(h); got > usual+tickEvery {
				t.Errorf("after a healthy while it leaves after %s, want the usual %s", got, usual)
			}
		})
	}
}

// A link without a session finds the only healthy node, however many others are silent.
func TestEveryAddressGetsItsTurn(t *testing.T) {
	for _, silence := range []fault{frozen, blackholed} {
		for _, n := range []int{3, 5} {
			h := newHost(t, n, 0)
			h.step(Start{})
			h.run(2 * sec)
			h.setAll(refusing)
			h.run(2 * maxStaleness)

			h.setAll(silence)
			h.nodes[n-1].heal()
			h.await(2*IdleTimeout+2*maxBackoff, "a fresh replica", h.fresh)
		}
	}
}

// A node that is healthy, but whose answers keep coming too late, is left for a fast one.
func TestSlowNodeIsLeft(t *testing.T) {
	h := following(t, 0)
	slow := h.session
	h.staleLimit = maxStaleness
	for slow.rtt < 8*sec { // so gradually that it never falls silent
		slow.rtt += sec / 2
		h.run(sec)
	}
	h.await(maxStaleness/2, "another node", func() bool { return h.session != slow && h.fresh() })
}

// A link leaves a node that DNS no longer names, even if the answers are never calm enough to look for a nearer one.
func TestUnnamedNodeIsLeftDespiteDelays(t *testing.T) {
	h := following(t, 0)
	unnamed := h.session
	h.now.Addrs = slices.DeleteFunc(slices.Clone(h.now.Addrs), func(a string) bool { return a == unnamed.addr })
	for i := range 30 {
		unnamed.rtt = ms + time.Duration(i%2)*500*ms
		h.run(2 * sec)
	}
	h.must(h.session != unnamed, "another node")
}

// While its process is short of CPU time, the link neither gives up a dial nor adds others.
func TestStarvedLinkKeepsItsDial(t *testing.T) {
	h := following(t, 0)
	h.setAll(frozen)
	h.step(Move{Addr: h.nodes[1].addr})
	for range 14 {
		h.now.Mono += 2 * sec
		h.step(Tick{Waited: tickEvery})
	}
	h.must(h.session == h.nodes[1] && len(h.probes) == 0, "the same dial, and no health check")
}

// disturb gives n a random fault, or makes it slow.
func (h *host) disturb(n *node) {
	n.fault, n.lag, n.rtt = fault(h.rand.IntN(int(cutOff)+1)), 0, ms
	if n.fault == none {
		n.rtt += h.upTo(8 * sec)
	}
	h.logf("%+v", *n)
}

func (n *node) heal() { *n = node{addr: n.addr, name: n.name, rtt: ms} }

// Whatever happens, the link keeps the rules that the host checks at each step. When the faults end, it recovers. And
// however patient they have made it, the replica outlives the fault of one node.
func TestRandomFaults(t *testing.T) {
	// The longest wait of the link, and then the longest pause between two dials.
	const recovery = maxStaleness/2 + maxBackoff

	for seed := range uint64(1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHost(t, 1+int(seed%5), seed)
			h.leases = seed%3 > 0
			all, shunned := h.now.Addrs, time.Duration(0)
			h.step(Start{})
			for range 30 {
				switch n := h.nodes[h.rand.IntN(len(h.nodes))]; h.rand.IntN(10) {
				case 0:
					n.heal()
					h.logf("%+v", *n)
				case 1:
					h.setAll(fault(h.rand.IntN(int(cutOff) + 1)))
					h.logf("all have the fault %d", n.fault)
				case 2:
					h.stalledUntil = h.now.Mono + h.upTo(10*sec)
					h.logf("a stall until %s", h.stalledUntil-time.Hour)
				case 3:
					h.now.Addrs = all[h.rand.IntN(len(all)):]
					h.logf("the addresses are %s", h.now.Addrs)
				case 4:
					h.step(Move{Addr: n.addr})
				case 5:
					if seed%2 == 1 { // the link shuns such a node for a while, even after it has caught up
						n.outdated, shunned = true, time.Minute
						h.logf("%+v", *n)
					}
				default:
					h.disturb(n)
				}
				h.run(h.upTo(10 * sec))
			}

			h.logf("all faults end")
			h.now.Addrs, h.stalledUntil = all, 0
			for _, n := range h.nodes {
				n.heal()
			}
			h.await(recovery, "a fresh replica", func() bool { return h.fresh() && h.Session().Open() })

			if len(h.nodes) > 1 {
				h.run(shunned)
				h.staleLimit = maxStaleness
				h.disturb(h.session)
				h.run(2 * maxStaleness)
			}
		})
	}
}
