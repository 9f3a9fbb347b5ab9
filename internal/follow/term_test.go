package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

var (
	short    = Term{Limited: true, Length: 600 * ms, RenewEvery: 200 * ms}
	withheld = Term{Limited: true, RenewEvery: probeEvery}
	terms    = []Term{{}, short, {Limited: true, Length: 1500 * ms, RenewEvery: 500 * ms}, withheld}
)

// holdingFor is holding with a term, at a node with this many clients.
func holdingFor(t *testing.T, term Term, clients int) *host {
	h := holding(t)
	h.now.Term, h.clients = term, clients
	h.run(2 * sec)
	return h
}

// Beside a node that has frozen or died, a short lease is renewed elsewhere by about the time that it ends.
func TestShortLeaseMovesInTime(t *testing.T) {
	for _, f := range []fault{refusing, frozen, blackholed} {
		for _, clients := range []int{0, 200} {
			for phase := time.Duration(0); phase < short.RenewEvery; phase += 30 * ms {
				t.Run(fmt.Sprint(f, "/", clients, "/", phase), func(t *testing.T) {
					h := holdingFor(t, short, clients)
					h.run(phase)
					h.session.fault, h.staleLimit = f, short.Length+80*ms
					h.run(10 * sec)
					h.must(h.session != h.nodes[0] && !h.wasCutOff, "another node, without an outage")
				})
			}
		}
	}
}

func TestLargeCrowdDoesNotHurry(t *testing.T) {
	for clients, want := range map[int]bool{255: true, 256: false} {
		if got := holdingFor(t, short, clients).MayHurry(); got != want {
			t.Errorf("with %d clients, MayHurry() = %v, want %v", clients, got, want)
		}
	}
}

// A short hiccup of its node, or any pause of its own, makes the holder of a short lease ask nobody.
func TestShortLeaseSitsOutHiccup(t *testing.T) {
	for phase := time.Duration(0); phase < short.RenewEvery; phase += 10 * ms {
		h := holdingFor(t, short, 0)
		h.run(phase)
		h.session.fault = frozen
		h.run(270 * ms)
		h.session.fault, h.session.rtt = none, 150*ms
		for _, pause := range []time.Duration{0, 400 * ms, 900 * ms, 3 * sec} {
			h.stalledUntil = h.now.Mono + pause
			h.run(5 * sec)
		}
		h.must(h.searched == 0 && h.session == h.nodes[0], "no search")
	}
}

// Whatever the term, checks answer from memory only after as long a silence as with a full lease.
func TestEvidenceIgnoresTerm(t *testing.T) {
	for _, addrs := range []int{1, 3} {
		for _, clients := range []int{0, 100, 300} {
			var fullCutOff time.Duration
			for _, term := range terms {
				s := leased(t, addrs)
				s.now.Term, s.now.Peer.Clients, s.now.Balanced = term, clients, addrs == 1
				silence := func(ok func() bool) time.Duration {
					s.when(func() bool {
						s.now.Unleveled, s.now.Unread = s.now.Unproven+beat, s.now.Unproven+beat
						return ok()
					})
					return s.now.Unproven
				}

				name := fmt.Sprint(addrs, " addresses, ", clients, " clients, ", term)
				unanswered, cutOff := silence(s.Unanswered), silence(s.CutOff)
				if !term.Limited {
					fullCutOff = cutOff
					continue
				}
				expect(t, name+": the silence before Unanswered", unanswered, leaseTime)
				expect(t, name+": the silence before CutOff", cutOff, fullCutOff)
			}
		}
	}
}

// The probes of a hurried search are no evidence: a dial that has lost its first packets may wait for seconds.
func TestHurriedProbesAreRepeated(t *testing.T) {
	s := leased(t, 3)
	s.now.Term, s.now.Unread = withheld, beat
	expect(t, "the time until the first probes", s.next("Ask"), 300*ms)
	expect(t, "the time until those of a full lease", s.next("Ask"), 1300*ms)
	expect(t, "the actions", s.take(), "CancelProbes, Ask b, Ask c")
}

// A node that speaks is only slow, and gets the time that it would get with a full lease.
func TestLinkHurriesOnlyFromSilence(t *testing.T) {
	s := leased(t, 3)
	s.now.Term, s.now.Unread, s.speaks, s.lagging = withheld, beat, true, true
	expect(t, "the time until the search", s.next("Ask"), 1600*ms)
}

// After a long pause, the only node has given the session up. Its silence is no outage.
func TestSilenceOfDeadSessionIsNoEvidence(t *testing.T) {
	s := leased(t, 1)
	s.pass(beat)
	s.now.Mono += 10 * sec
	s.step(Tick{Woken: true})
	expect(t, "the time until a new session", s.next("Dial"), 300*ms)
	expect(t, "evidence", s.hasEvidence(), false)
}

// A full lease would outlast a short refusal, as by a proxy that restarts. Only a recall shows that the node has gone.
func TestRefusalsCountWhenFullLeaseWouldEnd(t *testing.T) {
	recalled := short
	recalled.Recalled = true
	for term, want := range map[Term]time.Duration{short: leaseTime, withheld: leaseTime, recalled: 2 * beat} {
		s := leased(t, 1)
		s.now.Term = term
		s.pass(2 * beat)
		s.step(Move{Addr: "a"})
		s.step(Ended{Failure: Failed})
		s.when(s.hasEvidence)
		expect(t, fmt.Sprint(term, ": the time until there is evidence"), s.now.Unproven, want)
	}
}
