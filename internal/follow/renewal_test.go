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
