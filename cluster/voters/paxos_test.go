package voters

import (
	"fmt"
	"slices"
	"testing"
)

// voterNamed returns the voter with this name and its conventional incarnation.
func voterNamed(name string) Voter { return Voter{Name: name, Incarnation: inc(name[0])} }

func ballotOf(round uint64, name string) ballot { return ballot{round, name, inc(name[0])} }

// scriptedNode is the node A with its disk. The test plays all of its peers, and so can arrange the orders of messages
// and crashes that a simulation seldom finds.
type scriptedNode struct {
	*Machine
	t    *testing.T
	disk Persist
}

// newScriptedNode starts A with the settled list c, or without a list if c is zero.
func newScriptedNode(t *testing.T, c Config) *scriptedNode {
	t.Helper()
	n := &scriptedNode{t: t, disk: Persist{State: durable{cur: c, settled: !c.IsZero()}.encode("A")}}
	n.open(voterNamed("A"))
	return n
}

// open starts the node as self, with only what it has persisted.
func (n *scriptedNode) open(self Voter) {
	n.t.Helper()
	m, err := Open(self, n.disk.State, n.disk.History, testSeed)
	if err != nil {
		n.t.Fatalf("Open() = %v, want nil", err)
	}
	n.Machine = m
}

func (n *scriptedNode) restart() { n.open(n.self) }

// outbox holds the last message of each kind that a node has sent.
type outbox map[messageKind]message

func (o outbox) has(kind messageKind) bool { return o[kind].kind == kind }

// step passes the events to the machine, and returns what it has sent.
func (n *scriptedNode) step(events ...Event) outbox {
	n.t.Helper()
	sent := outbox{}
	for _, e := range events {
		for i, o := range n.Step(e) {
			switch o := o.(type) {
			case Persist:
				if i != 0 {
					n.t.Fatalf("Step(%T) gave Persist as output %d, want it first", e, i)
				}
				n.disk = o
			case Send:
				msg, err := decodeMessage(o.Data)
				if err != nil {
					n.t.Fatalf("decodeMessage(the message to %s) = %v, want nil", o.To, err)
				}
				sent[msg.kind] = msg
			}
		}
	}
	return sent
}

// receive delivers msg from each letter of senders. Unless msg says otherwise, they have their conventional
// incarnations and the same list as n.
func (n *scriptedNode) receive(senders string, msg message) outbox {
	n.t.Helper()
	if msg.cur.IsZero() {
		msg.cur = n.Config()
	}

	var events []Event
	for _, v := range configOf(senders).Voters {
		msg := msg
		if msg.inc == (Incarnation{}) {
			msg.inc = v.Incarnation
		}
		events = append(events, Received{v.Name, msg.encode()})
	}
	return n.step(events...)
}

// hear lets each letter of senders announce that it follows c.
func (n *scriptedNode) hear(senders string, c Config) outbox {
	n.t.Helper()
	return n.receive(senders, message{kind: kindHello, cur: c})
}

// nextPrepare waits out any backoff, and returns the request with which n then begins a ballot.
func (n *scriptedNode) nextPrepare() message {
	n.t.Helper()
	sent := n.step(Tick{Now: n.now + 2*maxRetryDelay})
	if !sent.has(kindPrepare) {
		n.t.Fatalf("Step(Tick) sent %v, want a prepare request", sent)
	}
	return sent[kindPrepare]
}

// beginRemoval makes n propose to remove a voter, and returns its ballot.
func (n *scriptedNode) beginRemoval(name string) ballot {
	n.t.Helper()
	n.step(Propose{Op: Remove, Name: name, Until: n.now + 60_000})
	return n.nextPrepare().ballot
}

func checkList(t *testing.T, what string, got, want Config) {
	t.Helper()
	if got.Hash() != want.Hash() {
		t.Fatalf("%s = %q, want %q", what, got, want)
	}
}

// Of two different ballots one must be the lower, or an acceptor would serve both proposers.
func TestBallotsAreOrderedByRoundNameAndIncarnation(t *testing.T) {
	ascending := []ballot{{}, {1, "A", inc(8)}, {1, "A", inc(9)}, {1, "B", inc(1)}, {1, "C", inc(1)}, {2, "A", inc(0)}}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := a.less(b), i < j; got != want {
				t.Errorf("%v.less(%v) = %t, want %t", a, b, got, want)
			}
		}
	}
}

// An acceptor that has answered either request of a ballot refuses both requests of a lower one, even after a crash.
func TestPromiseSurvivesARestart(t *testing.T) {
	c := configOf("ABC")
	high, low := ballotOf(2, "B"), ballotOf(1, "C")
	requests := map[string]messageKind{"prepare": kindPrepare, "accept": kindAccept}
	for first, firstKind := range requests {
		for second, secondKind := range requests {
			n := newScriptedNode(t, c)
			n.receive("B", message{kind: firstKind, ballot: high, value: c.without("C")})
			n.restart()

			sent := n.receive("C", message{kind: secondKind, ballot: low, value: c.without("B")})
			if len(sent) != 1 || sent[kindNack].priorBallot != high {
				t.Errorf("answer to %s 1 after %s 2 = %v, want only a nack that names ballot 2", second, first, sent)
			}
		}
	}
}

// An accepted list may be decided, so each later proposer must learn of it, until the next list is adopted.
func TestPromiseReportsTheAcceptedList(t *testing.T) {
	c := configOf("ABCD")
	next, accepted := c.without("D"), ballotOf(5, "B")
	n := newScriptedNode(t, c)
	n.receive("B", message{kind: kindAccept, ballot: accepted, value: next})
	n.restart()

	promise := n.receive("C", message{kind: kindPrepare, ballot: ballotOf(6, "C")})[kindPromise]
	if promise.priorBallot != accepted || promise.value.Hash() != next.Hash() {
		t.Errorf("promise = %q of ballot %v, want %q of %v", promise.value, promise.priorBallot, next, accepted)
	}

	sent := n.receive("C", message{kind: kindPrepare, cur: next, ballot: ballotOf(1, "C")})
	if p, ok := sent[kindPromise]; !ok || p.priorBallot != (ballot{}) || !p.value.IsZero() {
		t.Errorf("answer to a prepare under the next list = %v, want a promise that reports nothing", sent)
	}
}

// A reused ballot could carry two values. A is no voter here, so no promise of its own records the round.
func TestProposerReusesNoBallotAfterARestart(t *testing.T) {
	n := newScriptedNode(t, configOf("BCD"))
	first := n.beginRemoval("D")
	n.restart()
	if second := n.beginRemoval("C"); !first.less(second) {
		t.Errorf("ballot after a restart = %v, want one above %v", second, first)
	}
}

// A refused proposer leaves its rival time to finish, and then begins a ballot that the acceptor can promise.
func TestRefusedProposerOutbidsThePromise(t *testing.T) {
	n := newScriptedNode(t, configOf("ABC"))
	promised := ballotOf(100, "C")
	n.receive("B", message{kind: kindNack, ballot: n.beginRemoval("C"), priorBallot: promised})
	if sent := n.step(Tick{Now: n.now + 1}); sent.has(kindPrepare) {
		t.Errorf("Step(Tick) right after a nack sent %v, want no prepare request", sent)
	}
	if got := n.nextPrepare().ballot; !promised.less(got) {
		t.Errorf("ballot after a nack = %v, want one above %v", got, promised)
	}
}

// Each phase needs the answers of a majority: to this ballot, from distinct voters, with their listed incarnations.
func TestEachPhaseNeedsAMajority(t *testing.T) {
	c := configOf("ABCDE")
	n := newScriptedNode(t, c)
	earlier := n.beginRemoval("D")
	n.restart()
	b := n.beginRemoval("E")

	// A answers itself, so with B it is one short.
	tooFew := func(kind messageKind) []outbox {
		return []outbox{
			n.receive("BBX", message{kind: kind, ballot: b}),
			n.receive("C", message{kind: kind, ballot: b, inc: inc(9)}),
			n.receive("D", message{kind: kind, ballot: earlier}),
		}
	}

	if sent := tooFew(kindPromise); slices.ContainsFunc(sent, func(o outbox) bool { return o.has(kindAccept) }) {
		t.Fatalf("messages after two valid promises = %v, want no accept request", sent)
	}
	sent := n.receive("C", message{kind: kindPromise, ballot: b})
	checkList(t, "proposal after three promises", sent[kindAccept].value, c.without("E"))

	tooFew(kindAccepted)
	checkList(t, "Config() after two valid acceptances", n.Config(), c)
	n.receive("C", message{kind: kindAccepted, ballot: b})
	checkList(t, "Config() after three acceptances", n.Config(), c.without("E"))
}

// Of the lists that acceptors report, only that of the highest ballot may be decided. It replaces the proposer's own.
func TestProposerContinuesTheHighestAcceptedBallot(t *testing.T) {
	c := configOf("ABCDE")
	for _, order := range [][]string{{"B", "C"}, {"C", "B"}} {
		n := newScriptedNode(t, c)
		n.receive("D", message{kind: kindPrepare, ballot: ballotOf(1, "D")})
		b := n.beginRemoval("E")

		// B, C and D have each accepted their own removal. D's promise comes too late: a ballot has only one value.
		for _, name := range append(order, "D") {
			n.receive(name,
				message{kind: kindPromise, ballot: b, priorBallot: ballotOf(1, name), value: c.without(name)})
		}
		n.receive("BC", message{kind: kindAccepted, ballot: b})
		checkList(t, fmt.Sprint("Config() after the promises of ", order), n.Config(), c.without("C"))
	}
}

// The proposer may have adopted the list before it died, so an acceptor completes the change.
func TestAcceptorTakesOverFromADeadProposer(t *testing.T) {
	c := configOf("ABC")
	n := newScriptedNode(t, c)
	n.receive("B", message{kind: kindAccept, ballot: ballotOf(1, "B"), value: c.without("B")})
	if sent := n.step(Tick{Now: takeoverDelay - 1}); sent.has(kindPrepare) {
		t.Fatalf("Step(Tick) before takeoverDelay sent %v, want no prepare request", sent)
	}

	b := n.nextPrepare().ballot
	n.receive("C", message{kind: kindPromise, ballot: b})
	n.receive("C", message{kind: kindAccepted, ballot: b})
	checkList(t, "Config()", n.Config(), c.without("B"))
}

// A node answers only as a voter, or for a first list that it expects and is part of.
func TestOnlyAcceptorsAnswer(t *testing.T) {
	for name, test := range map[string]struct{ cur, heardOf, value Config }{
		"no voter":                      {cur: configOf("BCD"), value: configOf("BCD").without("D")},
		"first list of others":          {value: configOf("BCD")},
		"first list of another size":    {value: configOf("AB")},
		"first list beside a known one": {heardOf: configOf("XYZ"), value: configOf("ABC")},
	} {
		n := newScriptedNode(t, test.cur)
		n.step(Bootstrap{Expect: 3})
		n.hear("X", test.heardOf)
		for _, kind := range []messageKind{kindPrepare, kindAccept} {
			if sent := n.receive("B", message{kind: kind, ballot: ballotOf(1, "B"), value: test.value}); len(sent) > 0 {
				t.Errorf("%s: answer to a request of kind %d = %v, want none", name, kind, sent)
			}
		}
	}
}

// beginFirstList returns A and its ballot, after it has begun to propose the first list of A, B and C.
func beginFirstList(t *testing.T) (*scriptedNode, ballot) {
	t.Helper()
	n := newScriptedNode(t, Config{})
	n.step(Bootstrap{Expect: 3, Seen: configOf("ABC").Voters})
	n.receive("B", message{kind: kindPrepare, ballot: ballotOf(1, "B"), value: configOf("ABC")}) // uses up round 1
	n.hear("C", Config{})
	return n, n.nextPrepare().ballot
}

// The majorities of two first lists need not overlap, so a majority is not enough.
func TestFirstListNeedsAllOfItsNodes(t *testing.T) {
	n, b := beginFirstList(t)
	n.receive("BC", message{kind: kindPromise, ballot: b})
	n.receive("B", message{kind: kindAccepted, ballot: b})
	checkList(t, "Config() before C accepts", n.Config(), Config{})

	n.receive("C", message{kind: kindAccepted, ballot: b})
	checkList(t, "Config() after C accepts", n.Config(), configOf("ABC"))
}

// A competing first list may be decided unless one of its nodes has not accepted it, and so takes precedence.
func TestFirstListYieldsToOneThatMayBeDecided(t *testing.T) {
	own, rival := configOf("ABC"), configOf("BCD")
	for name, test := range map[string]struct {
		acceptedByB, acceptedByC Config
		yields                   bool
	}{
		"both have accepted the rival": {rival, rival, true},
		"C has accepted nothing":       {rival, Config{}, false},
		"C has accepted the own list":  {rival, own, false},
		"C is not in the rival":        {configOf("BDE"), Config{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			n, b := beginFirstList(t)
			promise := func(from string, accepted Config) outbox {
				msg := message{kind: kindPromise, ballot: b, value: accepted}
				if !accepted.IsZero() {
					msg.priorBallot = ballotOf(1, accepted.Voters[0].Name)
				}
				return n.receive(from, msg)
			}
			promise("B", test.acceptedByB)
			proposed := promise("C", test.acceptedByC)[kindAccept].value

			if !test.yields {
				checkList(t, "proposal", proposed, own)
				return
			}
			checkList(t, "proposal", proposed, Config{})
			checkList(t, "list of the next ballot", n.nextPrepare().value, test.acceptedByB)
		})
	}
}

// A node that is in two lists of one number takes part in nothing, even after a crash, until a later list arrives.
func TestFenceHoldsUntilTheNextList(t *testing.T) {
	c := configOf("ABC")
	n := newScriptedNode(t, c)
	n.hear("D", configOf("ADE"))
	n.restart()

	if n.Votes() {
		t.Error("Votes() after a conflict and a restart = true, want false")
	}
	if sent := n.receive("B", message{kind: kindPrepare, ballot: ballotOf(1, "B")}); len(sent) > 0 {
		t.Errorf("answer to a prepare request = %v, want none", sent)
	}
	if sent := n.step(Propose{Op: Remove, Name: "C", Until: 9000}, Tick{}); sent.has(kindPrepare) {
		t.Errorf("Step(Tick) with a proposal sent %v, want no prepare request", sent)
	}

	n.hear("B", c.without("C"))
	if !n.Votes() {
		t.Error("Votes() under the next list = false, want true")
	}
}

// The ballots and reports of another cluster mean nothing here, even if its list has the same number.
func TestRequestUnderAnotherListGetsNoAnswer(t *testing.T) {
	n := newScriptedNode(t, configOf("ABC"))
	sent := n.receive("X", message{kind: kindPrepare, cur: configOf("XY"), ballot: ballotOf(1, "X")})
	if len(sent) > 0 {
		t.Errorf("answer to a prepare request = %v, want none", sent)
	}
}

// A competing first list cannot be completed if one of its nodes is gone, so the proposer tries its own again.
func TestUnansweredBallotIsAbandoned(t *testing.T) {
	n, b := beginFirstList(t)
	rival := configOf("BCD")
	n.receive("BC", message{kind: kindPromise, ballot: b, priorBallot: ballotOf(1, "B"), value: rival})
	for range maxBallotTries {
		checkList(t, "list of the repeated request", n.nextPrepare().value, rival)
	}

	n.step(Tick{Now: n.now + maxRetryDelay})
	checkList(t, "list of the next ballot", n.nextPrepare().value, configOf("ABC"))
}

// The first list needs every named voter, whatever its place in the list and the order in which it has seen the others.
func TestNamedBootstrapIgnoresTheOrderOfNames(t *testing.T) {
	n := newScriptedNode(t, Config{})
	n.step(Bootstrap{Expect: 3, Seen: configOf("CAB").Voters, Named: true})
	sent := n.receive("B", message{kind: kindPrepare, ballot: ballotOf(1, "B"), value: configOf("ABC")})
	if !sent.has(kindPromise) {
		t.Errorf("answer to a prepare request = %v, want a promise", sent)
	}
}
