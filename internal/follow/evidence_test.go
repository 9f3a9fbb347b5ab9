package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// leased returns a link whose replica has just renewed its lease, at a node that then stays silent.
func leased(t *testing.T, n int) *script {
	s := streaming(t, n)
	s.leases = true
	return s
}

// inOutage returns a link that is cut off.
func inOutage(t *testing.T, n int) *script {
	s := leased(t, n)
	s.when(s.CutOff)
	return s
}

func (s *script) hasEvidence() bool { return s.Unanswered() || s.CutOff() }

// answerSearch answers the search for a renewal.
func (s *script) answerSearch(addr string, staleness, took time.Duration) {
	s.step(Probed{Addr: addr, Staleness: staleness, RTT: took, Renewal: true})
}

// download lets the node send bytes, and answers that renew nothing.
func (s *script) download(d time.Duration) {
	s.speaks, s.lagging = true, true
	for range d / beat {
		s.now.Unleveled += beat
		s.pass(beat)
	}
}

// The invariant of the leases: while one node is healthy, no fault of the others or of the process is an outage.
func TestNoEvidenceBesideHealthyNode(t *testing.T) {
	for seed := range uint64(240) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHost(t, 1+int(seed%5), seed)
			h.leases, h.clients = true, h.rand.IntN(256)
			h.now.Term = terms[int(seed)%len(terms)]
			healthy := h.nodes[h.rand.IntN(len(h.nodes))]
			healthy.rtt += h.upTo(300 * ms)
			h.step(Start{})
			h.run(2 * sec)
			for range 20 {
				if n := h.nodes[h.rand.IntN(len(h.nodes))]; n == healthy {
					h.stalledUntil = h.now.Mono + h.upTo(10*sec)
				} else if h.rand.IntN(3) == 0 {
					n.heal()
				} else {
					h.disturb(n)
				}
				for end := h.now.Mono + h.upTo(10*sec); h.now.Mono < end; h.advance() {
					leased := !h.now.Term.Limited && h.staleness() < leaseTime
					h.must(!h.CutOff() && (leased || !h.Unanswered()), "no evidence of an outage")
				}
			}
		})
	}
}

// A running replica has asked all addresses, and given them time, when its lease ends.
func TestEvidenceIsThereWhenLeaseEnds(t *testing.T) {
	for _, clients := range []int{0, 100, 255} {
		s := leased(t, 3)
		s.now.Peer.Clients = clients
		asked := s.next("Ask")
		expect(t, "the probes", s.take("Ask"), "Ask b, Ask c")
		unanswered := s.when(s.Unanswered)
		expect(t, "the time that the others get", unanswered, 300*ms)
		expect(t, "evidence before the lease's end", asked+unanswered < leaseTime, true)
		expect(t, "the time until checks stop waiting", unanswered+s.when(s.CutOff), 1500*ms)
	}
}

// Distant nodes get the time for the handshakes of a new connection.
func TestEvidenceTakesLongerFromAfar(t *testing.T) {
	s := leased(t, 3)
	s.now.Peer.RTT = 200 * ms
	s.next("Ask")
	expect(t, "the time that the others get", s.when(s.Unanswered), 850*ms)
}

// The exception: a large crowd takes the silence of its own node for an outage before it has asked the others.
func TestLargeCrowdHasEvidenceBeforeItAsks(t *testing.T) {
	s := leased(t, 3)
	s.now.Peer.Clients = 256
	expect(t, "the time until there is evidence", s.when(s.Unanswered), 1900*ms)
	expect(t, "the probes until then", s.take("Ask"), "")

	s.when(s.CutOff)
	s.answerSearch("b", 0, ms)
	expect(t, "CutOff after another node's answer", s.CutOff(), true)
}

// A process that has stood still or is starved needs the whole search, and forgets what it has found before.
func TestPauseVoidsEvidence(t *testing.T) {
	for name, s := range map[string]*script{"healthy": leased(t, 3), "in an outage": inOutage(t, 3)} {
		s.now.Unproven, s.freshAt = time.Hour, s.freshAt-2*sec // as after a suspend, which Mono does not show
		s.step(Tick{Woken: true})
		expect(t, name+": the time until there is evidence", s.when(s.hasEvidence), 1800*ms)
	}

	s := leased(t, 3)
	s.pass(beat)
	s.stall(500 * ms)
	s.next("Ask")
	expect(t, "starved: the time that the others get", s.when(s.hasEvidence), 1500*ms)
}

// Refusals are evidence at once, but not those from before a pause.
func TestPauseVoidsRefusals(t *testing.T) {
	s := leased(t, 1)
	s.pass(2 * sec)
	s.step(Ended{Failure: Failed})
	s.next("Dial")
	s.step(Ended{Failure: Failed})
	expect(t, "CutOff after a refusal", s.CutOff(), true)
	s.step(Tick{Woken: true})
	expect(t, "evidence after a pause", s.hasEvidence(), false)
}

// A node that sends a backlog is not silent, whether or not its answer has got through. The replica has no use for
// another node once it knows that it is behind.
func TestBacklogIsNoEvidence(t *testing.T) {
	for _, named := range []bool{false, true} {
		s := leased(t, 3)
		s.now.Behind, s.now.Peer.Lag = named, Never
		for range 60 {
			s.download(beat)
			expect(t, "evidence during a download", s.hasEvidence(), false)
		}
		expect(t, "CatchingUp", s.CatchingUp(), true)
		expect(t, "the others are asked", s.take("Ask") != "", !named)

		s.speaks = false
		expect(t, "the silence that ends CatchingUp", s.when(func() bool { return !s.CatchingUp() }), 1300*ms)
	}
}

// Nor is one that takes long for a single message. Another node would have to send it again.
func TestPartOfMessageIsNoSilence(t *testing.T) {
	s := leased(t, 3)
	s.reading = true
	s.pass(20 * sec)
	expect(t, "evidence", s.hasEvidence(), false)
	expect(t, "CatchingUp", s.CatchingUp(), true)
	expect(t, "the search, and the end of the session", s.take("Ask", "Drop"), "")

	s.reading, s.lagging = false, true
	s.hear()
	expect(t, "CatchingUp after the message", s.CatchingUp(), false)
}

// An outage ends with any sign of a quorum, even before the replica has its lease back.
func TestSignOfQuorumEndsOutage(t *testing.T) {
	for name, sign := range map[string]func(*script){
		"another node has one":   func(s *script) { s.answerSearch("b", sec, ms) },
		"its node has one":       func(s *script) { s.lagging, s.now.Peer.Lag = true, sec; s.hear() },
		"its node names records": func(s *script) { s.now.Peer.Lag, s.now.Behind = Never, true; s.download(beat) },
		"a lookup succeeds":      func(s *script) { s.step(Reached{}) },
		"its node sends bytes":   func(s *script) { s.now.Peer.Lag, s.now.Unleveled = Never, 3*sec; s.download(beat) },
	} {
		s := inOutage(t, 3)
		sign(s)
		expect(t, name+": evidence", s.hasEvidence(), false)
	}

	for name, noSign := range map[string]func(*script){
		"another node has none": func(s *script) { s.answerSearch("b", sec+ms, ms) },
		"its node has none":     func(s *script) { s.now.Peer.Lag = sec + ms; s.download(sec) },
		"its node is outdated": func(s *script) {
			s.now.Peer.Outdated, s.now.Unleveled = true, 3*sec
			s.download(beat)
		},
		"a new session": func(s *script) {
			s.step(Move{Addr: "b"})
			s.now.Unleveled = time.Hour
			s.step(Opened{})
			s.download(sec)
		},
	} {
		s := inOutage(t, 3)
		noSign(s)
		expect(t, name+": CutOff", s.CutOff(), true)
	}
}

// A node that has answered with a quorum gets the time to renew the lease, and more if it is far away.
func TestFoundNodeGetsItsTime(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{ms: 600 * ms, sec: 2 * sec} {
		s := leased(t, 3)
		s.when(s.Unanswered)
		s.answerSearch("c", 0, took)
		s.answerSearch("b", 0, took)
		expect(t, "evidence after the answers", s.hasEvidence(), false)
		s.next("Dial")
		expect(t, "the move", s.take("Dial"), "Dial b")
		expect(t, "the time until the next search", s.next("Ask"), want)
		expect(t, "the time until there is evidence", s.when(s.Unanswered), 300*ms)
	}
}

// Checks ask a node only if the renewal is overdue, and the node of the session is what they would wait for.
func TestCatchingUpNeedsBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		overdue, behind bool
		unleveled       time.Duration
		want            bool
	}{
		"behind":             {overdue: true, behind: true, want: true},
		"behind, with lease": {behind: true},
		"a late answer":      {overdue: true, unleveled: 2 * sec, want: true},
		"answers in time":    {overdue: true, unleveled: sec},
	} {
		s := leased(t, 1)
		s.speaks, s.lagging, s.now.Behind, s.now.Unleveled = true, test.overdue, test.behind, test.unleveled
		s.pass(1750 * ms)
		expect(t, name+": CatchingUp after a short download", s.CatchingUp(), false)
		s.pass(beat)
		expect(t, name+": CatchingUp", s.CatchingUp(), test.want)
	}
}

// The late answers of an overloaded node neither end its crowd's outage nor make it open connections for lookups.
func TestCrowdTakesLateAnswersForOverload(t *testing.T) {
	s := leased(t, 3)
	s.now.Peer.Clients = 256
	s.when(s.CutOff)
	s.now.Peer.RTT, s.now.Unleveled = 4*sec, 4*sec
	s.download(sec)
	expect(t, "CutOff", s.CutOff(), true)
	expect(t, "CatchingUp", s.CatchingUp(), false)
}

// A late answer alone is silence, and so is a session in which nothing has arrived.
func TestLateAnswerWithoutBytesIsSilence(t *testing.T) {
	s := leased(t, 3)
	s.now.Unleveled = time.Hour
	expect(t, "the time until an outage", s.when(s.CutOff), 3100*ms)
	s.step(Move{Addr: "b"})
	s.pass(2 * sec)
	s.step(Opened{})
	s.pass(beat)
	expect(t, "CutOff in an empty session", s.CutOff(), true)
}

// Refusals count as a search, so a node that comes back without a quorum does not interrupt the outage.
func TestOutageOutlastsRefusals(t *testing.T) {
	s := leased(t, 1)
	s.pass(2 * sec)
	s.step(Ended{Failure: Failed})
	for range 5 {
		s.next("Dial")
		s.step(Ended{Failure: Failed})
	}
	s.next("Dial")
	s.step(Opened{})
	s.step(Heard{})
	expect(t, "CutOff before the first answer", s.CutOff(), true)
}
