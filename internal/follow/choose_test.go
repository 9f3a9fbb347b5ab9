package follow_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// outdating returns a link that has left the healthy node a for b, because the voter list of a is outdated.
func outdating(t *testing.T) *script {
	s := streaming(t, 3)
	s.speaks, s.now.Peer.Outdated = true, true
	s.next("Probe")
	s.answer(0, "a", "b", "c")
	if got := s.take("Dial"); got != "Dial b" {
		t.Fatalf("the link leaves an outdated node with %q, want Dial b", got)
	}
	s.open()
	return s
}

// A node with an outdated voter list calls itself healthy, but may lack confirmed writes. No health check leads back
// to it for a minute, after which it may have caught up.
func TestHealthCheckAvoidsOutdatedNode(t *testing.T) {
	s := outdating(t)
	s.lag()
	s.answer(0, "a", "c")
	expect(t, "a failover", s.take("Dial"), "Dial c")

	s = outdating(t)
	s.lag()
	s.answer(0, "a")
	s.fail(Failed, "c")
	expect(t, "a failover without another node", s.take("Dial"), "")

	s = outdating(t)
	for _, want := range []string{"", "Dial a"} { // after 20 s, and 40 s later
		s.next("Time")
		s.measure(ms, ms, ms)
		expect(t, "a look for a nearer node", s.take("Dial"), want)
	}

	s = outdating(t)
	s.pass(time.Minute - failoverAge)
	s.lag()
	s.answer(0, "a", "c")
	expect(t, "a failover after a minute", s.take("Dial"), "Dial a")
}

// Nor does the search for a renewal lead back to it.
func TestRenewalAvoidsOutdatedNode(t *testing.T) {
	s := outdating(t)
	s.leases, s.speaks = true, false
	s.next("Ask a")
	s.step(Probed{Addr: "a", Renewal: true})
	s.pass(2 * beat)
	expect(t, "after the answer of the outdated node", s.take("Dial"), "")
	s.step(Probed{Addr: "c", Renewal: true})
	s.pass(2 * beat)
	expect(t, "after that of another", s.take("Dial"), "Dial c")
}

// An outdated node is left only for a healthy one, and that is no sign of an overload.
func TestOutdatedNodeIsLeftForHealthyOne(t *testing.T) {
	expect(t, "the wait after the move", outdating(t).extraWait(), 0)

	s := streaming(t, 3)
	s.speaks, s.now.Peer.Outdated = true, true
	s.next("Probe")
	s.answer(3*sec, "a")
	s.answer(3*sec+1, "b", "c")
	expect(t, "without a healthy node", s.take("Dial", "AdoptVoters"), "")
	expect(t, "NoBetterNode", s.NoBetterNode(), true)
}

// Without a healthy node, only one that is less than half as stale is worth a move.
func TestMoveNeedsMuchFresherNode(t *testing.T) {
	for staleness, want := range map[time.Duration]string{5 * sec: "", 5*sec - 1: "Dial b"} {
		s := streaming(t, 2)
		s.lag()
		s.answer(staleness, "b")
		expect(t, fmt.Sprint("from 10s to ", staleness), s.take("Dial"), want)
	}

	s := streaming(t, 3)
	s.lag()
	s.answer(4*sec, "b")
	s.answer(0, "c")
	expect(t, "beside a healthy node", s.take("Dial"), "Dial c")
}

// A held session whose node is healthy must be dead, so the link opens another.
func TestDeadSessionIsReplaced(t *testing.T) {
	s := held(t)
	s.next("Probe a")
	s.answer(0, "a")
	expect(t, "the new session", s.next("Dial a"), 2*sec)
}

// Calls go to the node of the session first. A node that has refused the link's move comes last for a minute.
func TestSorted(t *testing.T) {
	order := func(s *script) string { return strings.Join(s.Sorted(s.now.Addrs), " ") }
	for name, tt := range map[string]struct {
		attempt func(*script)
		want    string
	}{
		"a refused move":       {func(*script) {}, "c b a"},
		"a session cut short":  {func(s *script) { s.open() }, "c b a"},
		"a move that was slow": {func(s *script) { s.pass(PromptTime + beat) }, "c a b"},
	} {
		s := streaming(t, 3, brief)
		s.step(Move{Addr: "a"})
		tt.attempt(s)
		s.step(Ended{Failure: Failed})
		s.step(Move{Addr: "c"})
		s.open()
		s.speaks = true
		s.pass(time.Minute - beat)
		expect(t, "after "+name, order(s), tt.want)
		s.pass(beat)
		expect(t, "a minute after "+name, order(s), "c a b")
	}

	s := newScript(t, 3)
	s.step(Prefer{Addr: "c"})
	s.step(Start{})
	for range 2 {
		s.refuse(1)
		expect(t, "after the refusal of a node whose turn it was", order(s), "a b c")
	}
}

// A look for a nearer node does not move to one that has just refused the link, and starts no session by itself.
func TestRebalanceMovesOnlyWhereItCan(t *testing.T) {
	s := streaming(t, 2)
	s.step(Move{Addr: "a"})
	s.refuse(1)
	s.next("Dial b")
	s.open()
	s.speaks = true
	s.next("Time")
	s.measure(ms)
	s.fail(Failed, "b")
	expect(t, "with a node that has refused", s.take("Dial"), "")

	s = streaming(t, 2)
	s.speaks = true
	s.next("Time")
	s.step(Ended{Failure: Failed})
	s.measure(30*ms, ms)
	expect(t, "in Backoff", s.take("Dial"), "")
}

// When the replica has adopted the older voter list, the nodes that have it are candidates again.
func TestAdoptedVotersAreNoLongerAvoided(t *testing.T) {
	s := outdating(t)
	s.now.Peer.Outdated = true
	s.next("Probe")
	s.answer(0, "a", "b")
	s.fail(Failed, "c")
	expect(t, "with two of three voters", s.take("AdoptVoters", "Dial"), "AdoptVoters")

	s.now.Peer.Outdated = false
	s.pass(beat)
	s.lag()
	s.answer(0, "a", "c")
	expect(t, "the next failover", s.take("Dial"), "Dial a")
}

// A link in Backoff goes to a healthy node at once, also if that is the one that has just failed.
func TestHealthyNodeEndsBackoff(t *testing.T) {
	s := streaming(t, 1)
	s.next("Probe")
	s.step(Ended{Failure: Failed})
	s.answer(0, "a")
	expect(t, "the actions", s.take("Dial"), "Dial a")
}

// If the link leaves an outdated node in the tick in which a health check ends, the new node does not get the blame.
func TestNewNodeIsNotTakenForOutdated(t *testing.T) {
	s := streaming(t, 3)
	s.speaks, s.now.Peer.Outdated = true, true
	s.next("Probe")
	s.leases = true
	s.next("Ask b")

	s.answer(0, "a", "b")
	s.pass(grace - beat)
	s.step(Probed{Addr: "b", Renewal: true})
	s.pass(beat)
	expect(t, "the actions", s.take("Dial", "AdoptVoters"), "Dial b")
}
