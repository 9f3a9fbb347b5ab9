package follow_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/internal/follow"
)

// What may be a sign of an overload makes the link wait longer. The plain failure of a node does not.
func TestWhatLengthensTheWait(t *testing.T) {
	roundTrip := func(rtt time.Duration) func(*script) {
		return func(s *script) {
			s.now.Peer.RTT = rtt
			s.pass(beat)
		}
	}
	dialFails := func(why Failure) func(*script) {
		return func(s *script) {
			s.step(Move{Addr: "b"})
			s.pass(PromptTime + beat)
			s.step(Ended{Failure: why})
		}
	}
	othersEnd := func(took time.Duration, why Failure) func(*script) {
		return func(s *script) {
			s.speaks, s.now.Peer.Lag = true, time.Hour
			s.next("Probe b")
			s.pass(took)
			s.fail(why, "b", "c")
			s.next("CancelProbes")
		}
	}

	for name, tt := range map[string]struct {
		event func(*script)
		want  time.Duration
	}{
		"an answer that is a little late": {roundTrip(201 * ms), 0},
		"a late answer":                   {roundTrip(301 * ms), 1200 * ms},
		"a far node": {func(s *script) {
			s.step(Move{Addr: "b"})
			s.open()
			roundTrip(900 * ms)(s)
		}, 0},
		"a round trip that is not measured": {func(s *script) { s.now.Peer.Timed = false; roundTrip(sec)(s) }, 0},
		"a tick that is a little late":      {func(s *script) { s.stall(200 * ms) }, 0},
		"a late tick":                       {func(s *script) { s.stall(300 * ms) }, 1200 * ms},
		"a rare tick of an idle process": {func(s *script) {
			s.now.Mono += IdleTick
			s.step(Tick{Waited: IdleTick})
		}, 0},
		"a late tick after a later one": {func(s *script) { s.stall(500 * ms); s.stall(300 * ms) }, 2 * sec},
		"a late tick during a start": {func(s *script) {
			s.now.Loading = true
			s.stall(300 * ms)
			s.now.Loading = false
		}, 0},

		"a slow dial":                {dialFails(Failed), 500 * ms},
		"two slow dials":             {func(s *script) { dialFails(Failed)(s); dialFails(Failed)(s) }, sec},
		"a dial that reaches nobody": {dialFails(Unreached), 0},
		"a session that ends":        {func(s *script) { s.pass(2 * sec); s.step(Ended{Failure: Failed}) }, 0},
		"a session that falls silent": {func(s *script) {
			s.now.Covered = true // so there is no health check
			s.next("Dial")
			s.open()
			s.now.Covered = false
		}, 500 * ms},

		"a failover": {func(s *script) { s.lag(); s.answer(0, "b", "c") }, 500 * ms},
		"a healthy node under suspicion": {func(s *script) {
			s.speaks, s.now.Peer.Lag = true, time.Hour
			s.next("Probe")
			s.answer(0, "a")
		}, 500 * ms},
		"probes that time out":     {othersEnd(PromptTime+beat, Failed), 500 * ms},
		"probes that are refused":  {othersEnd(PromptTime, Failed), 0},
		"probes that reach nobody": {othersEnd(PromptTime+beat, Unreached), 0},
	} {
		s := streaming(t, 3)
		s.pass(beat)
		tt.event(s)
		expect(t, "the wait after "+name, s.extraWait(), tt.want)
	}
}

// However long the wait has become, it leaves the time to find a node before checks fail.
func TestWaitIsLimited(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{
		time.Hour: 15 * sec, maxStaleness: 6700 * ms, 10 * sec: 0,
	} {
		s := streaming(t, 3, staleAfter(limit))
		s.speaks = true
		s.pass(beat)
		s.freshAt += 10 * sec // the pause does not make it stale
		s.stall(10 * sec)
		expect(t, fmt.Sprint("the wait with a MaxStaleness of ", limit), s.extraWait(), want)
	}
}

// When checks fail already, haste has not helped, and the link spares the nodes again.
func TestWaitAppliesAgainWhenChecksFail(t *testing.T) {
	for staleness, want := range map[time.Duration]time.Duration{25 * sec: 100 * ms, time.Minute: 100*ms + maxBackoff} {
		s := streaming(t, 2)
		s.pass(beat)
		s.stall(2 * sec) // the wait is 8 s
		s.freshAt = s.now.Mono - staleness
		s.lag()
		s.answer(10*sec, "b")
		expect(t, fmt.Sprint("the pause between checks at a staleness of ", staleness), s.next("Probe"), want)
	}
}

// The wait is halved after each ten seconds in which the replica has been fresh.
func TestWaitHalves(t *testing.T) {
	for _, tt := range []struct{ stale, fresh, want time.Duration }{
		{0, 5 * sec, 2 * sec},
		{0, 10 * sec, sec},
		{0, 20 * sec, 500 * ms},
		{0, 30 * sec, 0},
		{12 * sec, beat, 2 * sec},
	} {
		s := streaming(t, 3)
		s.speaks = true
		s.pass(beat)
		s.now.Peer.RTT += 500 * ms // one late answer, which stays the last that was measured
		s.pass(beat)
		s.lagging = true
		s.pass(tt.stale)
		s.lagging = false
		s.pass(tt.fresh)
		expect(t, fmt.Sprintf("the wait after %s stale and %s fresh", tt.stale, tt.fresh), s.extraWait(), tt.want)
	}
}

// A node that speaks gets the whole wait, as far as there is time to spare.
func TestSlowNodeGetsTheWholeWait(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{time.Hour: 19 * sec, maxStaleness: 15 * sec} {
		s := streaming(t, 3, staleAfter(limit))
		s.speaks = true
		s.pass(beat)
		s.now.Peer.RTT += 5 * sec
		s.lagging = true
		expect(t, fmt.Sprint("the first probe with a MaxStaleness of ", limit), s.next("Probe"), want)
	}
}
