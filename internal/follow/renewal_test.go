package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

const leaseTime = 2500 * ms

// holding is following, for a replica that holds a lease.
func holding(t *testing.T) *host {
	h := following(t, 0)
	h.leases = true
	return h
}

// A replica finds another node before its lease runs out, and so is never cut off by the fault of one.
func TestRenewalMovesWithinLease(t *testing.T) {
	for _, f := range []fault{refusing, frozen, blackholed, cutOff} {
		for phase := time.Duration(0); phase < probeEvery; phase += 70 * ms {
			t.Run(fmt.Sprint(f, "/", phase), func(t *testing.T) {
				h := holding(t)
				h.run(phase)
				h.session.fault, h.staleLimit = f, leaseTime
				h.run(10 * sec)
				h.must(h.session != h.nodes[0] && !h.wasCutOff, "another node, without an outage")
			})
		}
	}
}

// However patient its setbacks and its node's crowd have made the link, it asks the other nodes before it is cut off.
func TestRenewalAsksBeforeItGivesUp(t *testing.T) {
	h := holding(t)
	h.clients = 250
	for range 10 {
		h.stalledUntil = h.now.Mono + 5*sec
		h.run(6 * sec)
		n := h.session
		n.fault = frozen
		h.await(6*sec, "another node", func() bool { return h.session != n && h.fresh() })
		n.fault = none
	}
	h.must(!h.wasCutOff, "no outage")
}

// A dial that hangs does not keep the link from asking the other nodes.
func TestRenewalAsksWhileItDials(t *testing.T) {
	for late := time.Duration(0); late < 2*sec; late += 100 * ms {
		h := holding(t)
		h.clients = 250
		h.run(2 * sec)
		h.session.fault, h.nodes[1].fault = frozen, blackholed
		h.run(late)
		h.step(Move{Addr: h.nodes[1].addr})
		h.await(5*sec, "the healthy node", func() bool { return h.session == h.nodes[2] && h.fresh() })
		h.must(!h.wasCutOff, "no outage")
	}
}

// A replica that every node refuses is cut off at once, because a stopping node has recalled its lease.
func TestRefusedReplicaIsCutOffAtOnce(t *testing.T) {
	h := holding(t)
	h.setAll(refusing)
	h.await(750*ms, "an outage", h.CutOff)
}

// Earlier setbacks do not prolong the wait of checks at the beginning of an outage.
func TestRepeatedOutageBeginsAsSoon(t *testing.T) {
	h := holding(t)
	for range 5 {
		h.setAll(frozen)
		h.await(2*leaseTime, "an outage", h.CutOff)
		h.must(h.staleness() < leaseTime+750*ms, "an outage soon after the lease's end")
		h.setAll(none)
		h.run(5 * sec)
	}
}

// The clients of a crowded node search only if it has been quick. Otherwise their handshakes would add to an overload.
func TestCrowdSearchesOnlyIfNodeWasQuick(t *testing.T) {
	for rtt, searches := range map[time.Duration]bool{ms: true, 400 * ms: false} {
		h := holding(t)
		h.clients, h.session.rtt = 1000, rtt
		h.run(3 * sec)
		h.session.fault = frozen
		h.await(maxStaleness/2, "another node", func() bool { return h.session != h.nodes[0] && h.fresh() })
		h.must(h.searched > 0 == searches, fmt.Sprint("a search: ", searches))
	}
}

// Without a node that has a quorum, the link stays where it is, and is cut off soon after the lease has run out.
func TestRenewalGivesUp(t *testing.T) {
	for _, f := range []fault{refusing, frozen, blackholed, cutOff} {
		h := holding(t)
		h.setAll(f)
		h.await(2*leaseTime, "an outage", h.CutOff)
		h.must(h.staleness() < leaseTime+sec, "an outage within a second of the lease's end")
		h.must(f == refusing || h.session == h.nodes[0], "the same node")

		for _, n := range h.nodes {
			n.heal()
		}
		h.await(2*sec, "the end of the outage", func() bool { return !h.CutOff() })
	}
}

// Time in which the process has not run is no evidence of an outage, and no reason to ask other nodes.
func TestRenewalIgnoresOwnPause(t *testing.T) {
	h := holding(t)
	h.stalledUntil = h.now.Mono + 3*sec
	h.run(10 * sec)
	h.must(!h.wasCutOff && h.searched == 0, "neither an outage nor a search")
}

// A replica whose nodes all refuse it is back before a restarted node lets a write return.
func TestRefusedReplicaComesBackWithinLease(t *testing.T) {
	for down := 10 * sec; down < 20*sec; down += 700 * ms {
		h := holding(t)
		h.setAll(refusing)
		h.run(down)
		h.setAll(none)
		h.await(leaseTime, "a fresh replica", h.fresh)
	}
}

// Behind a balancer only a new session can find another node. The link leaves a node without a quorum at once, but only
// a few times in an outage. Any other gets the time for its handshakes.
func TestSearchRedialsBalancer(t *testing.T) {
	s := leased(t, 1)
	s.now.Balanced, s.lagging = true, true
	s.next("Dial")
	expect(t, "the time that a silent node gets", s.next("Dial"), 350*ms)

	var got []time.Duration
	for range 7 {
		s.open()
		s.now.Peer.Lag = sec + ms
		got = append(got, s.next("Dial"))
	}
	expect(t, "the times that nodes without a quorum get", fmt.Sprint(got), "[50ms 50ms 50ms 50ms 50ms 50ms 350ms]")
}

// The search repeats the probes that have been answered, and asks the node of the session only while that is down.
func TestSearchRepeatsAnsweredProbes(t *testing.T) {
	s := leased(t, 3)
	expect(t, "Searching with a lease", s.Searching(), false)
	s.next("Ask")
	s.answerSearch("c", Never, ms)
	expect(t, "the pause between two probes", s.next("Ask"), 300*ms)
	expect(t, "the second probes", s.take("Ask"), "Ask c")
	expect(t, "Searching", s.Searching(), true)
	s.when(s.CutOff)
	expect(t, "Searching in an outage", s.Searching(), false)

	s = leased(t, 1)
	s.now.Balanced, s.slowDNS = true, true
	s.pass(sec + beat)
	s.step(Ended{Failure: Failed})
	s.next("Ask")
	expect(t, "the probes without a session", s.take("Ask"), "Ask a")
}

// A renewal ends the probes, and closes their connections. If some were under way, the link is more patient afterwards.
func TestRenewalEndsSearch(t *testing.T) {
	for answered, want := range map[bool]string{false: "CancelProbes, CloseIdle", true: "CloseIdle"} {
		s := leased(t, 2)
		s.next("Ask")
		if answered {
			s.answerSearch("b", Never, ms)
		}
		s.take()
		s.hear()
		s.pass(beat)
		expect(t, "the actions", s.take(), want)
		s.leases, s.now.Unproven = false, 0
		expect(t, "a setback", s.extraWait() > 0, !answered)
	}
}

// A search that cannot ask the other nodes ends too: behind a balancer, and in a crowd whose node is slow or gone.
func TestSearchWithoutProbesEnds(t *testing.T) {
	balanced := leased(t, 1)
	balanced.now.Balanced = true
	expect(t, "behind a balancer: the time until an outage", balanced.when(balanced.CutOff), 3100*ms)

	for name, trouble := range map[string]func(*script){
		"slow": func(s *script) { s.now.Peer.RTT = 2 * sec },
		"gone": func(s *script) { s.step(Move{Addr: "b"}) },
	} {
		s := leased(t, 3)
		s.now.Peer.Clients = 256
		s.pass(beat)
		trouble(s)
		s.when(s.CutOff)
		expect(t, name+": CutOff", s.CutOff(), true)
		expect(t, name+": the probes", s.take("Ask"), "")
	}
}
