package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// The link looks for another node early enough to find one before checks fail.
func TestFailoverAge(t *testing.T) {
	expect(t, "by default", newScript(t, 3).FailoverAge(), failoverAge)
	expect(t, "with a short MaxStaleness", newScript(t, 3, staleAfter(2*sec)).FailoverAge(), sec)
	expect(t, "of a brief link", newScript(t, 3, brief).FailoverAge(), 10*sec)
	expect(t, "with both", newScript(t, 3, brief, staleAfter(2*sec)).FailoverAge(), sec)
}

// A starting replica gives its first node a second to send the copy, and none if checks do not depend on that copy.
func TestFirstHealthCheck(t *testing.T) {
	starting := func() *script {
		s := newScript(t, 3)
		s.now.Loading, s.freshAt = true, 0
		s.step(Start{})
		return s
	}
	expect(t, "while it dials", starting().next("Probe"), PromptTime)

	s := starting()
	s.lagging = true
	s.open()
	s.step(Copied{})
	expect(t, "after a copy that has left it stale", s.next("Probe"), beat)

	s = starting()
	s.now.Covered = true
	expect(t, "while a fallback answers", s.next("Probe"), Never)
}

// A link that learns late how stale its replica is does not wait from the beginning.
func TestKnownStalenessCountsAsWaiting(t *testing.T) {
	s := streaming(t, 3)
	s.speaks = true
	s.pass(20 * sec)
	s.lagging, s.freshAt = true, s.now.Mono-14*sec
	expect(t, "the first probe", s.next("Probe"), sec)
}

// While the current node speaks, the others are asked only if it is not healthy, or does not say so in time.
func TestCurrentNodeIsAskedFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		then func(*script)
		want string
	}{
		"it is healthy":    {func(s *script) { s.answer(3*sec, "a") }, "CancelProbes"},
		"it is not":        {func(s *script) { s.answer(3*sec+1, "a") }, "Probe b, Probe c"},
		"it refuses":       {func(s *script) { s.fail(Failed, "a") }, "Probe b, Probe c"},
		"it takes a while": {func(s *script) { s.pass(sec - beat) }, ""},
		"it is late":       {func(s *script) { s.pass(sec) }, "Probe b, Probe c"},
	} {
		s := streaming(t, 3)
		s.speaks, s.now.Peer.Lag = true, time.Hour
		expect(t, "the first probe", s.next("Probe"), failoverAge+beat)
		expect(t, "the first actions", s.take(), "Probe a")
		expect(t, "the deadline", s.Deadline(), s.now.Mono+sec)
		tt.then(s)
		expect(t, name, s.take(), tt.want)
	}
}

// A replica that is behind a healthy node would be behind any node, so it waits as long as it can.
func TestMerelySlowNodeIsSuspectedLate(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{maxStaleness: 15 * sec, 20 * sec: 10 * sec} {
		s := streaming(t, 3, staleAfter(limit))
		s.speaks, s.lagging = true, true
		expect(t, fmt.Sprint("the first probe with a MaxStaleness of ", limit), s.next("Probe"), want)

		s.take()
		s.pass(sec)
		expect(t, "the actions while the node only speaks", s.take(), "Probe b, Probe c")
	}
}

// A check ends when its reason does, and that makes the link more patient.
func TestFalseAlarm(t *testing.T) {
	for name, tt := range map[string]struct {
		addrs   int
		lagging bool
		want    string
		wait    time.Duration
	}{
		"the replica is fresh":        {3, false, "CancelProbes", 500 * ms},
		"the node speaks":             {3, true, "CancelProbes", 500 * ms},
		"a balancer's node speaks":    {1, true, "", 0},
		"a balancer's node caught up": {1, false, "CancelProbes", 0},
	} {
		s := streaming(t, tt.addrs)
		s.next("Probe")
		s.take()
		s.speaks, s.lagging = true, tt.lagging
		s.pass(beat)
		expect(t, name, s.take("CancelProbes"), tt.want)
		expect(t, name+": the wait", s.extraWait(), tt.wait)
	}
}

// Checks that find no better node become rarer, until the replica has been fresh.
func TestFruitlessChecksBackOff(t *testing.T) {
	s := streaming(t, 2)
	for range 2 {
		s.lag()
		var pauses []time.Duration
		for range 7 {
			s.answer(10*sec, "b")
			pauses = append(pauses, s.next("Probe a"))
			s.answer(10*sec, "a")
		}
		expect(t, "the pauses", fmt.Sprint(pauses), "[100ms 200ms 400ms 800ms 1.6s 2s 2s]")

		s.answer(10*sec, "b")
		s.now.Peer.Lag = 0
		s.pass(beat)
	}
}

// A link without a session tries the nodes in turn. It asks them all at once only if that would take too long.
func TestHealthCheckWithoutSession(t *testing.T) {
	for name, tt := range map[string]struct {
		addrs int
		why   Failure       // of each dial
		took  time.Duration // each dial
		want  time.Duration // the staleness at the first probe
	}{
		"few are silent":   {3, Unreached, 3 * sec, 24 * sec},
		"many are silent":  {4, Unreached, 3 * sec, 6100*ms + beat},
		"many are slow":    {4, Failed, 3 * sec, 6100*ms + beat},
		"many refuse":      {4, Failed, 0, 24 * sec},
		"another key":      {3, OtherKey, 0, failoverAge + beat},
		"a single address": {1, Failed, 0, failoverAge + beat},
	} {
		s := newScript(t, tt.addrs)
		s.step(Start{})
		got := s.when(func() bool {
			if s.Session().Active() && s.now.Mono-s.Session().Began >= tt.took {
				s.step(Ended{Failure: tt.why})
			}
			return s.take("Probe") != ""
		})
		expect(t, name, got, tt.want)
	}
}

// When time runs out, a link without a session asks all nodes. It does not repeat that if they may be overloaded, and
// waits while its own process is.
func TestLastHealthCheckSparesTheOverloaded(t *testing.T) {
	for name, tt := range map[string]struct {
		pause       time.Duration
		first, next time.Duration
	}{
		"a calm link":    {0, 0, 100 * ms},
		"a starved link": {300 * ms, IdleTimeout, Never},
	} {
		s := newScript(t, 3)
		s.step(Start{})
		refusing := func() bool {
			if s.Session().Active() {
				s.step(Ended{Failure: Failed})
			}
			return s.take("Probe") != ""
		}
		s.when(func() bool { return refusing() || s.now.Staleness == 24*sec-beat })
		if tt.pause > 0 {
			s.stall(tt.pause)
		} else {
			s.pass(beat)
		}
		expect(t, name+": the first check", s.when(refusing), tt.first)
		s.fail(Failed, "a", "b", "c")
		expect(t, name+": the next", s.when(refusing), tt.next)
	}
}

// While all nodes are silent, each has one probe waiting, and gets a new connection only every ten seconds. The silent
// session stands in for the first probe of its node.
func TestSilentNodesAreRarelyDialed(t *testing.T) {
	s := streaming(t, 3, staleAfter(time.Minute))
	s.next("Probe")
	expect(t, "the first check", s.take(), "Resolve, Probe b, Probe c")
	s.pass(PromptTime + beat)
	s.fail(Failed, "b")
	expect(t, "its end", s.next("CancelProbes"), 10*sec-PromptTime-beat)
	expect(t, "the pause after it", s.next("Probe"), beat)
	expect(t, "the second check", s.take("Probe"), "Probe a, Probe b, Probe c")
}

// A probe that has not reached its node has cost it nothing, so it is repeated to find the node when it is back.
func TestUnreachedNodeIsProbedAgain(t *testing.T) {
	s := streaming(t, 3)
	s.next("Probe")
	s.fail(Unreached, "b")
	expect(t, "after a quick failure", s.next("Probe b"), 100*ms)
	s.pass(3 * sec)
	s.take()
	s.fail(Unreached, "b")
	expect(t, "after a late one", s.take(), "Probe b")
}

// Once a healthy node has answered, the check waits only a moment for one that the link prefers.
func TestCheckWaitsBrieflyForBetterAnswers(t *testing.T) {
	s := streaming(t, 3)
	s.lag()
	expect(t, "the end of a check without more answers", s.next("CancelProbes"), 3*sec)

	s = streaming(t, 4)
	s.lag()
	s.answer(0, "d")
	expect(t, "the deadline", s.Deadline(), s.now.Mono+grace)
	s.pass(100 * ms)
	s.answer(0, "c")
	expect(t, "the move", s.next("Dial c"), grace-100*ms)

	s = streaming(t, 3)
	s.lag()
	s.answer(0, "c", "b")
	expect(t, "when all have answered", s.take("Dial"), "Dial b")
}

// The link does not leave a node that speaks before it has its answer, which may only have a long way.
func TestCheckWaitsForCurrentNodeThatSpeaks(t *testing.T) {
	for speaks, want := range map[bool]time.Duration{true: 3 * sec, false: probeEvery + 2*grace} {
		s := streaming(t, 3)
		s.speaks, s.now.Peer.Lag = true, time.Hour
		s.next("Probe b")
		s.speaks = speaks
		s.answer(0, "b")
		expect(t, fmt.Sprint("the move, if it goes on speaking: ", speaks), s.next("Dial b"), want)
	}
}

// held returns a link whose session is held, and whose first health check waits for the nodes b and c.
func held(t *testing.T) *script {
	s := streaming(t, 3)
	s.when(func() bool { return s.Session().State == Held })
	s.take()
	return s
}

// Nodes that resume together have many sessions to serve. So a held session gets time after another node's answer, and
// the replica gets time to catch up when its own node speaks.
func TestHeldSessionGetsTimeToResume(t *testing.T) {
	s := held(t)
	s.pass(8 * sec) // the check is about to time out
	s.answer(0, "b", "c")
	expect(t, "the actions when other nodes answer", s.take(), "Probe a")
	expect(t, "the deadline", s.Deadline(), s.now.Mono+2*sec)
	expect(t, "the move to a healthy node", s.next("Dial b"), 2*sec)

	s = held(t)
	s.answer(Never, "b")
	expect(t, "the end of the session, if no node is healthy", s.next("Drop"), 2*sec)

	s = held(t)
	s.answer(time.Minute, "b")
	s.speaks, s.now.Peer.Lag = true, time.Hour
	s.hear()
	expect(t, "the actions when its node speaks", s.take("CancelProbes"), "CancelProbes")
	expect(t, "the next check, with the wait after a setback", s.next("Probe"), probeEvery+2*sec+500*ms)
}

// A health check does not dial a node again that the search for a renewal is still waiting for.
func TestCheckTakesOverProbesOfRenewal(t *testing.T) {
	s := streaming(t, 3)
	s.leases = true
	s.pass(IdleTimeout + sec)
	expect(t, "the probes", s.take("Ask", "Probe"), "Ask b, Ask c")
	s.step(Probed{Addr: "c", Renewal: true})
	s.pass(2*sec + beat)
	expect(t, "the actions after an answer", s.take("Dial"), "Dial c")

	s = streaming(t, 3)
	s.leases = true
	s.next("CancelProbes")
	s.next("Probe")
	expect(t, "the second check, which suspects their connections", s.take("Probe"), "Probe a, Probe b, Probe c")
}

// measure answers the probes of a look for a nearer node with these round trips.
func (s *script) measure(rtts ...time.Duration) {
	for i, rtt := range rtts {
		s.step(Probed{Addr: s.now.Addrs[i], RTT: rtt})
	}
}

// A fresh replica looks for a nearer node ever more rarely, and then closes the connections that this has opened.
func TestRebalanceBecomesRare(t *testing.T) {
	s := streaming(t, 2)
	s.speaks, s.now.Peer.RTT = true, 30*ms
	var pauses []time.Duration
	for range 7 {
		pauses = append(pauses, s.next("Time"))
		expect(t, "the look", s.take(), "Resolve, Time a, Time b")
		s.measure(30*ms, 30*ms)
		expect(t, "its end", s.take(), "CancelProbes")
	}
	expect(t, "the pauses", fmt.Sprint(pauses), "[20s 40s 1m20s 2m40s 5m20s 10m0s 10m0s]")
	s.pass(sec)
	expect(t, "the actions afterwards", s.take(), "CloseIdle")
}

// The link opens no connections to look for a nearer node if it could not find one, or could not trust the result.
func TestNeedlessRebalanceIsLeftOut(t *testing.T) {
	for name, tt := range map[string]struct {
		addrs   int
		changes []func(*Config)
		before  func(*script)
		want    time.Duration
	}{
		"a brief link":     {2, []func(*Config){brief}, func(*script) {}, Never},
		"a single address": {1, nil, func(s *script) { s.now.Peer.RTT = 30 * ms }, Never},
		"the best node is near": {2, nil, func(s *script) {
			s.now.Peer.RTT = 5 * ms
			s.next("Time")
			s.measure(5*ms, ms)
		}, Never},
		"the round trip is unknown": {2, nil, func(s *script) {
			s.next("Time")
			s.measure(ms, ms)
			s.now.Peer.Timed = false
		}, 40 * sec},
		"a better node was far": {2, nil, func(s *script) {
			s.next("Time")
			s.measure(30*ms, ms)
			s.open()
		}, 40 * sec},
		"the process was starved": {2, nil, func(s *script) {
			s.pass(15 * sec)
			s.stall(300 * ms)
		}, 44700 * ms},
	} {
		s := streaming(t, tt.addrs, tt.changes...)
		s.speaks = true
		tt.before(s)
		expect(t, name, s.next("Time"), tt.want)
	}
}

// A look for a nearer node ends without a move if its round trips can no longer be trusted, or come too late.
func TestRebalanceIsAbandoned(t *testing.T) {
	for name, tt := range map[string]struct {
		then func(*script)
		want string
	}{
		"nothing happens":        {func(s *script) { s.pass(3*sec - beat) }, ""},
		"the time is up":         {func(s *script) { s.pass(3 * sec) }, "CancelProbes, Hangup, Dial b"},
		"the process is starved": {func(s *script) { s.stall(300 * ms) }, "CancelProbes"},
		"the link moves":         {func(s *script) { s.step(Move{Addr: "c"}) }, "Hangup, CancelProbes, Dial c"},
		"the replica is stale": {func(s *script) {
			s.freshAt, s.lagging = s.now.Mono-failoverAge, true
			s.pass(beat)
		}, "CancelProbes"},
	} {
		s := streaming(t, 3)
		s.speaks = true
		s.next("Time")
		s.take()
		s.measure(30*ms, ms)
		tt.then(s)
		expect(t, name, s.take("CancelProbes", "Hangup", "Dial"), tt.want)
	}
}

// Nodes that have moved are found by the running check, as soon as DNS names them.
func TestCheckAsksNewAddresses(t *testing.T) {
	s := streaming(t, 2)
	s.slowDNS = true
	s.next("Resolve")
	s.take()
	s.now.Addrs = []string{"b", "new"}
	s.step(Resolved{})
	expect(t, "the actions after the answer of DNS", s.take(), "Probe new")
	s.answer(0, "new")
	expect(t, "the move", s.next("Dial new"), grace)

	s = streaming(t, 2)
	s.speaks = true
	s.next("Time")
	s.measure(ms, ms)
	s.next("Resolve") // this look is needless
	s.now.Addrs = []string{"a", "b", "new"}
	expect(t, "the next look for a nearer node", s.next("Time new"), 80*sec)
}

// Thousands of replicas must not keep connections to nodes that they do not follow.
func TestUnusedConnectionsAreClosed(t *testing.T) {
	s := streaming(t, 3)
	s.step(Move{Addr: "b"})
	s.open()
	expect(t, "after a move", s.take("CloseIdle"), "CloseIdle")

	for asked, want := range map[string]string{"Probe a": "", "Probe b": "CloseIdle"} {
		s := streaming(t, 2)
		s.speaks, s.now.Peer.Lag = true, time.Hour
		s.next(asked)
		s.now.Peer.Lag = 0
		s.pass(sec)
		expect(t, "after a check that has got as far as "+asked, s.take("CloseIdle"), want)
	}
}

// A message shows that the nodes are there, whatever earlier dials have suggested.
func TestMessageEndsSuspicion(t *testing.T) {
	s := newScript(t, 4)
	s.step(Start{})
	for range 2 {
		s.pass(PromptTime + beat)
		s.step(Ended{Failure: Unreached})
		s.next("Dial")
	}
	s.open()
	s.step(Ended{Failure: Failed})
	s.pass(IdleTimeout)
	expect(t, "the probes while it dials the next node", s.take("Probe"), "")
}
