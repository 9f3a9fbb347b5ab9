package follow_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// A silent session is given up after a time that depends on what a new one could achieve.
func TestSilentSessionIsDropped(t *testing.T) {
	for name, tt := range map[string]struct {
		addrs int
		now   func(*script)
		want  time.Duration
	}{
		"the only node":             {1, func(*script) {}, IdleTimeout + beat},
		"behind a balancer":         {1, func(s *script) { s.now.Balanced = true }, 3*sec + beat},
		"all nodes":                 {3, func(*script) {}, maxStaleness},
		"all nodes, during a start": {3, func(s *script) { s.now.Loading = true }, IdleTimeout + beat},
		"a long message of a start": {1, func(s *script) { s.now.Loading, s.reading = true, true }, Never},
		"a long message later":      {1, func(s *script) { s.reading = true }, IdleTimeout + beat},
		"a dial that reads": {1, func(s *script) {
			s.step(Move{Addr: "a"})
			s.now.Loading, s.reading = true, true
		}, IdleTimeout + beat},
	} {
		s := streaming(t, tt.addrs)
		tt.now(s)
		expect(t, name, s.next("Drop"), tt.want)
	}

	expect(t, "all nodes, with a short MaxStaleness", streaming(t, 3, staleAfter(10*sec)).next("Drop"), 10*sec)
	expect(t, "all nodes, with a long one", streaming(t, 3, staleAfter(time.Hour)).next("Drop"), 30*sec)
}

// A pause of the process is not the silence of its node, unless checks are about to fail.
func TestOwnPauseKeepsTheSession(t *testing.T) {
	for _, tt := range []struct {
		addrs   int
		loading bool
		pause   time.Duration
		want    State
	}{
		{1, false, 23 * sec, Streaming},
		{1, false, 24 * sec, Backoff},
		{1, true, time.Minute, Streaming},
		{3, false, 29 * sec, Held},
		{3, false, 30 * sec, Backoff},
	} {
		s := streaming(t, tt.addrs)
		s.now.Loading = tt.loading
		s.stall(tt.pause)
		expect(t, fmt.Sprintf("the state after %+v", tt), s.Session().State, tt.want)
	}
}

// A node is responsive until its next answer, or that to a dial, is overdue.
func TestResponsive(t *testing.T) {
	s := newScript(t, 3)
	lasts := func(state string, d time.Duration) {
		expect(t, state+", in time", s.Responsive(s.now.Mono+d), true)
		expect(t, state+", overdue", s.Responsive(s.now.Mono+d+1), false)
	}
	s.step(Start{})
	lasts("Dialing", grace)
	s.pass(sec)
	s.step(Opened{})
	lasts("Streaming", probeEvery+grace)
	s.step(Ended{Failure: Failed})
	expect(t, "Backoff", s.Responsive(s.now.Mono), false)

	s = newScript(t, 3, staleAfter(1600*ms))
	s.step(Start{})
	lasts("Dialing with a short MaxStaleness", 100*ms)
}

// The pause between dials doubles while the node keeps refusing, and begins anew after an attempt that has lasted.
func TestRedialsBackOff(t *testing.T) {
	for name, tt := range map[string]struct {
		attempt func(*script)
		want    time.Duration
	}{
		"another refusal":      {func(*script) {}, maxBackoff},
		"a late refusal":       {func(s *script) { s.pass(PromptTime) }, maxBackoff},
		"a timeout":            {func(s *script) { s.pass(PromptTime + beat) }, 100 * ms},
		"a very short session": {func(s *script) { s.open(); s.pass(500 * ms) }, maxBackoff},
		"a session":            {func(s *script) { s.open(); s.pass(500*ms + beat) }, 100 * ms},
		"a node that starts":   {func(s *script) { s.now.NodeStarting = true }, 100 * ms},
	} {
		s := newScript(t, 1)
		s.step(Start{})
		for i := range 7 {
			s.step(Ended{Failure: Failed})
			expect(t, fmt.Sprint("pause ", i), s.next("Dial"), min(100*ms<<i, maxBackoff))
		}
		tt.attempt(s)
		s.step(Ended{Failure: Failed})
		expect(t, "the pause after "+name, s.next("Dial"), tt.want)
	}
}

// refuse lets the next n attempts fail at once, and returns their addresses.
func (s *script) refuse(n int) string {
	var addrs []string
	for range n {
		if !s.Session().Active() {
			s.next("Dial")
		}
		addrs = append(addrs, s.Session().Addr)
		s.step(Ended{Failure: Failed})
	}
	return strings.Join(addrs, " ")
}

// A round tries each address once, and the node that has just failed last. A session that has worked ends it.
func TestRounds(t *testing.T) {
	s := newScript(t, 3)
	s.step(Prefer{Addr: "b"})
	s.step(Start{})
	expect(t, "two rounds", s.refuse(6), "b a c a b c")

	s = newScript(t, 3)
	s.step(Start{})
	s.refuse(1)
	s.next("Dial")
	s.open()
	s.pass(2 * sec)
	expect(t, "a session, and the round after it", s.refuse(4), "b a c b")

	s = streaming(t, 3)
	s.pass(2 * sec)
	expect(t, "a session with the best node, and the round after it", s.refuse(4), "a b c a")
}

// A new round waits for fresh DNS answers, without a timer that would fire again and again.
func TestRoundWaitsForItsAddresses(t *testing.T) {
	s := newScript(t, 2)
	s.slowDNS = true
	s.step(Start{})
	s.refuse(1)
	expect(t, "the deadline within the round", s.Deadline(), s.now.Mono+100*ms)
	s.refuse(1)
	s.pass(2 * sec)
	expect(t, "the actions of the round's end", s.take(), "Dial b, Resolve")
	expect(t, "the deadline meanwhile", s.Deadline(), Never)

	s.now.Addrs = []string{"new"}
	s.step(Resolved{})
	expect(t, "the actions after the answer", s.take(), "Dial new")
}

// Within a round, the link does not wait for DNS.
func TestRoundGoesOnWithoutDNS(t *testing.T) {
	s := streaming(t, 3)
	s.slowDNS, s.speaks = true, true
	s.next("Resolve")
	s.step(Move{Addr: "b"})
	expect(t, "the actions of a move", s.take(), "Resolve, Hangup, CancelProbes, Dial b")
	s.step(Ended{Failure: Failed})
	expect(t, "the next dial", s.next("Dial c"), 100*ms)
}

// The holder of a lease hurries back only to nodes that all refuse it, which may be restarting. One that serves it and
// then sheds it gets the full pause.
func TestOnlyRefusedHolderHurriesBack(t *testing.T) {
	for served, hurries := range map[bool]bool{false: true, true: false} {
		s := newScript(t, 1)
		s.leases, s.lagging = true, true
		s.step(Start{})
		s.refuse(7)
		s.next("Dial")
		if served {
			s.open()
		}
		s.refuse(1)
		expect(t, fmt.Sprint("a short pause, if it was served: ", served), s.next("Dial") < maxBackoff, hurries)
	}
}

// After a round in which the nodes were slow or kept failing, a link that has had setbacks leaves them alone for its
// wait.
func TestPauseBetweenRounds(t *testing.T) {
	for name, tt := range map[string]struct {
		took time.Duration
		why  Failure
		want string // the pauses
	}{
		"refusals":       {0, Failed, "[100ms 200ms 400ms 2s 1.6s]"},
		"slow nodes":     {1100 * ms, Failed, "[100ms 5s 100ms 5s 100ms]"},
		"dials time out": {1100 * ms, Unreached, "[100ms 100ms 100ms 100ms 100ms]"},
	} {
		s := newScript(t, 2, staleAfter(time.Hour))
		s.step(Start{})
		s.stall(0)
		s.stall(500 * ms) // the wait is 2 s
		s.step(Move{Addr: "a"})

		var pauses []time.Duration
		for range 5 {
			s.pass(tt.took)
			s.step(Ended{Failure: tt.why})
			pauses = append(pauses, s.next("Dial"))
		}
		expect(t, name, fmt.Sprint(pauses), tt.want)
	}
}

// Before Start the link does nothing.
func TestIdleLinkIsQuiet(t *testing.T) {
	s := newScript(t, 3)
	s.step(Move{Addr: "b"})
	s.pass(time.Minute)
	expect(t, "the actions", s.take(), "")
}
